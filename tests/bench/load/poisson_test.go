package load

import (
	"context"
	"errors"
	"io"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestArrivalsHaveExponentialGaps(t *testing.T) {
	times := arrivals(1000, 100*time.Second)
	long := 0.0
	for i := 1; i < len(times); i++ {
		if times[i]-times[i-1] > time.Millisecond {
			long++
		}
	}
	n := float64(len(times))
	if math.Abs(n-100_000) > 1500 || math.Abs(long/n-1/math.E) > 0.01 {
		t.Errorf("got %v arrivals and %v gaps above the mean, want about 100,000 and 36,800", n, long)
	}
}

// faultyWorker succeeds at once, except that its 500th call runs fault. Close cancels ctx.
type faultyWorker struct {
	ctx    context.Context
	cancel context.CancelFunc
	calls  int
	fault  func(context.Context, *Tally) error
}

func (w *faultyWorker) Do(t *Tally) error {
	w.calls++
	if w.calls == 500 {
		return w.fault(w.ctx, t)
	}
	t.Right()
	return nil
}

func (w *faultyWorker) Close() error {
	w.cancel()
	return nil
}

func TestPoissonCountsEveryRequest(t *testing.T) {
	plan := Plan{Warmup: time.Second, Measure: 10 * time.Second, Grace: 5 * time.Second, Rate: 100}
	planned := uint64(len(arrivals(plan.Rate, plan.Measure)))
	fromFault := planned + uint64(len(arrivals(plan.Rate, plan.Warmup))) - 499
	stall := func(d time.Duration) func(context.Context, *Tally) error {
		return func(ctx context.Context, t *Tally) error {
			select {
			case <-time.After(d):
				t.Right()
			case <-ctx.Done():
			}
			return ctx.Err()
		}
	}
	refuse := func(_ context.Context, t *Tally) error {
		t.Wrong("refused")
		return nil
	}
	for name, test := range map[string]struct {
		fault    func(context.Context, *Tally) error
		wrong    uint64
		p99, max time.Duration
		broken   error
	}{
		"a stall delays later arrivals": {stall(2 * time.Second), 0, 2 * time.Second, 2 * time.Second, nil},
		"replies after the end":         {stall(8 * time.Second), 0, 8 * time.Second, 8 * time.Second, nil},
		"an error reply":                {refuse, 1, 0, FailedLatency, nil},
		"no reply":                      {stall(time.Hour), fromFault, FailedLatency, FailedLatency, ErrNoReply},
		"a lost connection":             {func(context.Context, *Tally) error { return io.EOF }, fromFault, FailedLatency, FailedLatency, io.EOF},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &faultyWorker{fault: test.fault}
			w.ctx, w.cancel = context.WithCancel(t.Context())
			r := runPoisson(t.Context(), plan, []Worker{w}, Window{Begin: func() {}, End: func() {}}, time.Sleep)
			if r.Latency.Count() != planned || r.Wrong != test.wrong || !errors.Is(r.Broken, test.broken) {
				t.Errorf("%s: got %d latencies, %d failures and %v, want %d, %d and %v", name, r.Latency.Count(), r.Wrong, r.Broken, planned, test.wrong, test.broken)
			}
			if p99 := r.Latency.Quantile(0.99); p99.Round(time.Second) != test.p99 || r.Latency.Max() != test.max {
				t.Errorf("%s: got p99 %v and maximum %v, want about %v and %v", name, p99, r.Latency.Max(), test.p99, test.max)
			}
		})
	}
}
