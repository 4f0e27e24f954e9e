// Package load drives workers in a closed loop, each with one request or pipeline in flight. With a
// rate it is an open loop: requests are due at fixed or random times and their latency counts from then,
// which avoids coordinated omission.
package load

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/tests/bench/hist"
)

// Worker performs operations sequentially on its own connection.
type Worker interface {
	// Do performs one operation or pipeline, checks the replies and counts them in t. An error
	// means that the connection is unusable, and fails the run.
	Do(t *Tally) error
	// Close releases the connection. It may be called while Do waits, which then must return soon.
	Close() error
}

// Tally counts the operations of one call of Do.
type Tally struct {
	right, wrong uint64
	conflicts    uint64
	firstWrong   string
	latencies    []time.Duration
}

// Right counts one operation with the right reply.
func (t *Tally) Right() { t.right++ }

// Conflict counts one transaction that the server has aborted. That is neither an operation nor an error.
func (t *Tally) Conflict() { t.conflicts++ }

// Took counts one right operation that has a latency of its own, rather than that of the call.
func (t *Tally) Took(latency time.Duration) { t.latencies = append(t.latencies, latency) }

// Wrong counts one operation with an error or a wrong reply; the text of the first is kept.
func (t *Tally) Wrong(format string, args ...any) {
	t.wrong++
	if t.firstWrong == "" {
		t.firstWrong = fmt.Sprintf(format, args...)
	}
}

// Plan sets the duration of a run. Run returns within Warmup + Measure + 2*Grace.
type Plan struct {
	Warmup  time.Duration // not counted
	Measure time.Duration // counted
	Grace   time.Duration // wait for operations in flight before closing their connections
	Rate    float64       // total calls of Do per second; 0 for a closed loop
	// Interval, if set, divides Measure into the intervals of Result.Series.
	Interval time.Duration
}

// pace schedules one worker's calls. The zero value calls without a pause.
type pace struct{ first, every time.Duration }

func (p Plan) pace(worker, workers int) pace {
	if p.Rate <= 0 {
		return pace{}
	}
	gap := float64(time.Second) / p.Rate
	return pace{first: time.Duration(float64(worker) * gap), every: time.Duration(float64(workers) * gap)}
}

// Window is notified at the start and end of the measured time.
type Window struct {
	Begin, End func()
}

// ErrNoReply means that an operation was still in flight after the grace period.
var ErrNoReply = errors.New("load: still no reply")

// Result is what was counted in the measured time. The latency of an operation in a pipeline is
// that of the pipeline.
type Result struct {
	Right, Wrong uint64
	Conflicts    uint64
	All          uint64 // the right operations, including those before and after the measured time
	Elapsed      time.Duration
	Latency      *hist.Histogram
	FirstWrong   string // the first wrong reply, also of the warm-up
	Broken       error  // why a worker ended early; nil if none did
	// Series has the right operations that completed in each whole Plan.Interval.
	Series []uint64
}

const (
	warming int32 = iota
	measuring
	stopping
)

// schedule is the state of a run that all workers share.
type schedule struct {
	phase    atomic.Int32
	began    time.Time // the start of the measured time; set before phase becomes measuring
	interval time.Duration
}

// count adds n operations to the interval that contains now.
func (s *schedule) count(series []uint64, now time.Time, n uint64) {
	if len(series) == 0 {
		return
	}
	if at := int(max(0, now.Sub(s.began)) / s.interval); at < len(series) {
		series[at] += n
	}
}

func (p Plan) newSeries() []uint64 {
	if p.Interval <= 0 {
		return nil
	}
	return make([]uint64, p.Measure/p.Interval)
}

// Run drives the workers through the plan, closes them, and returns when all have ended. A
// cancelled ctx ends it early and is reported as Broken.
func Run(ctx context.Context, plan Plan, workers []Worker, window Window) Result {
	s := &schedule{interval: plan.Interval}
	parts := make([]part, len(workers))
	var running sync.WaitGroup
	for i, w := range workers {
		parts[i].result.Series = plan.newSeries()
		running.Go(func() { parts[i].run(w, s, plan.pace(i, len(workers))) })
	}
	clock.Pause(ctx, plan.Warmup)
	window.Begin()
	s.began = time.Now()
	s.phase.Store(measuring)
	clock.Pause(ctx, plan.Measure)
	s.phase.Store(stopping)
	elapsed := time.Since(s.began)
	window.End()
	return finish(ctx, plan, &running, workers, parts, elapsed)
}

// finish waits for the workers, closes them and sums what they have counted.
func finish(ctx context.Context, plan Plan, running *sync.WaitGroup, workers []Worker, parts []part, elapsed time.Duration) Result {
	late, stuck := join(running, workers, plan.Grace)
	counted := parts
	if stuck { // reading the counters of running workers would race
		counted = nil
	}
	total := sum(counted, elapsed, plan.newSeries())
	switch {
	case ctx.Err() != nil:
		total.Broken = ctx.Err()
	case late:
		total.Broken = fmt.Errorf("%w %v after the end", ErrNoReply, plan.Grace)
	}
	return total
}

// part is what one worker counted.
type part struct {
	result  Result
	latency hist.Histogram
}

func (p *part) run(w Worker, s *schedule, pace pace) {
	began, due := time.Now().Add(pace.first), 0
	before := began
	for s.phase.Load() != stopping {
		if pace.every > 0 {
			time.Sleep(time.Until(before))
		}
		var t Tally
		err := w.Do(&t)
		now := time.Now()
		if p.result.FirstWrong == "" {
			p.result.FirstWrong = t.firstWrong
		}
		if err != nil {
			if s.phase.Load() != stopping {
				p.result.Broken = err
			}
			return
		}
		p.result.All += t.right + uint64(len(t.latencies))
		if s.phase.Load() == measuring {
			for _, latency := range t.latencies {
				p.latency.Record(latency, 1)
			}
			p.result.Right += t.right + uint64(len(t.latencies))
			p.result.Wrong += t.wrong
			p.result.Conflicts += t.conflicts
			p.latency.Record(now.Sub(before), t.right)
			s.count(p.result.Series, now, t.right)
		}
		if before = now; pace.every > 0 {
			due++
			before = began.Add(time.Duration(due) * pace.every)
		}
	}
}

// join waits for the workers and closes them. late means that some had to be closed after the grace
// period. stuck means that even that did not stop them.
func join(running *sync.WaitGroup, workers []Worker, grace time.Duration) (late, stuck bool) {
	done := make(chan struct{})
	go func() { running.Wait(); close(done) }()
	late = !wait(done, grace)
	for _, w := range workers {
		_ = w.Close() // the run is over
	}
	return late, late && !wait(done, grace)
}

func wait(done <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

func sum(parts []part, elapsed time.Duration, series []uint64) Result {
	total := Result{Elapsed: elapsed, Latency: &hist.Histogram{}, Series: series}
	for i := range parts {
		r := &parts[i].result
		total.Right += r.Right
		total.All += r.All
		total.Wrong += r.Wrong
		total.Conflicts += r.Conflicts
		for at, n := range r.Series {
			total.Series[at] += n
		}
		total.Latency.Merge(&parts[i].latency)
		if total.FirstWrong == "" {
			total.FirstWrong = r.FirstWrong
		}
		if total.Broken == nil {
			total.Broken = r.Broken
		}
	}
	return total
}
