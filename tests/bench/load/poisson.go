package load

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"kahuna/tests/bench/delay"
)

// FailedLatency is the latency that RunPoisson records for a request that failed or got no reply.
const FailedLatency = time.Minute

// RunPoisson is like Run, but requests arrive at random times with a mean of plan.Rate per second, and the next free
// worker sends each. A latency counts from the planned arrival, so it includes the wait for a worker. Every request
// that is planned for the measured time is in the result, as Right or as Wrong, and in its histogram.
// Each call of Do must perform one operation.
func RunPoisson(ctx context.Context, plan Plan, workers []Worker, window Window) Result {
	return runPoisson(ctx, plan, workers, window, delay.Sleep)
}

// request is one planned call of Do.
type request struct {
	due      time.Time
	measured bool
}

// arrivals returns the times of a Poisson process within d. The seed is fixed, so all systems get the same bursts.
func arrivals(rate float64, d time.Duration) (times []time.Duration) {
	rng := rand.New(rand.NewPCG(1, 1))
	for at := rng.ExpFloat64() / rate; at < d.Seconds(); at += rng.ExpFloat64() / rate {
		times = append(times, time.Duration(at*float64(time.Second)))
	}
	return times
}

func runPoisson(ctx context.Context, plan Plan, workers []Worker, window Window, sleep func(time.Duration)) Result {
	warmup, measured := arrivals(plan.Rate, plan.Warmup), arrivals(plan.Rate, plan.Measure)
	// The queue has room for all requests, so a stalled server delays no arrival.
	queue := make(chan request, len(warmup)+len(measured))
	parts := make([]part, len(workers))
	var running sync.WaitGroup
	for i, w := range workers {
		running.Go(func() { parts[i].serve(w, queue) })
	}
	dispatch := func(times []time.Duration, measured bool) {
		began := time.Now()
		for i := 0; i < len(times) && ctx.Err() == nil; i++ {
			due := began.Add(times[i])
			sleep(time.Until(due))
			queue <- request{due, measured}
		}
	}
	dispatch(warmup, false)
	window.Begin()
	dispatch(measured, true)
	close(queue)
	window.End()

	total := finish(ctx, plan, &running, workers, parts, plan.Measure)
	total.Wrong = uint64(len(measured)) - total.Right
	total.Latency.Record(FailedLatency, total.Wrong)
	return total
}

// serve sends requests until the queue ends or the connection fails. It counts only those that succeed.
func (p *part) serve(w Worker, queue <-chan request) {
	for r := range queue {
		var t Tally
		if err := w.Do(&t); err != nil {
			p.result.Broken = err
			return
		}
		p.result.FirstWrong = cmp.Or(p.result.FirstWrong, t.firstWrong)
		p.result.All += t.right
		if r.measured {
			p.result.Right += t.right
			p.latency.Record(time.Since(r.due), t.right)
		}
	}
}
