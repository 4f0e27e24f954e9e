package busypoll

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fake is a machine in virtual time.
type fake struct {
	t        *testing.T
	own      atomic.Int64 // nanoseconds that goroutines take in each turn
	others   atomic.Int64 // and other processes
	slow     atomic.Bool  // garbage collections
	narrowed func()       // may be nil
	one      atomic.Bool
	times    atomic.Int64 // that it was narrowed
}

func (f *fake) fits() bool { return !f.slow.Load() }

func (f *fake) narrow() {
	if f.one.Swap(true) {
		f.t.Error("narrowed twice")
	}
	if f.times.Add(1); f.narrowed != nil {
		f.narrowed()
	}
}

func (f *fake) widen() {
	if !f.one.Swap(false) {
		f.t.Error("widened twice")
	}
}

func (f *fake) poll()  { time.Sleep(emptyPoll + time.Duration(f.own.Load())) }
func (f *fake) yield() { time.Sleep(time.Duration(f.others.Load())) }

type rig struct {
	*poller
	*fake
}

// inRig runs a test beside a poller, which has to leave all processors behind.
func inRig(t *testing.T, test func(*testing.T, rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := rig{newPoller(), &fake{t: t}}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { r.run(ctx, r.fake); close(ended) }()
		defer func() {
			cancel()
			if <-ended; r.one.Load() {
				t.Error("left with one processor")
			}
		}()
		synctest.Wait()
		test(t, r)
	})
}

// write writes for some time, and tells for what share of it the poller has polled.
func (r rig) write(ops int64, gap, d time.Duration) float64 {
	before := r.total.Load()
	for range d / gap {
		time.Sleep(gap)
		r.ops.Add(ops)
		r.wrote()
	}
	return float64(r.total.Load()-before) / float64(d)
}

// stream writes as a lock that is passed on.
func (r rig) stream(d time.Duration) float64 { return r.write(2, gapMax/4, d) }

func TestItPollsWhileSmallWritesAreClose(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		r.others.Store(int64(emptyYield + time.Microsecond)) // the kernel has its part in each write
		if share := r.stream(time.Second); share < 0.95 || r.times.Load() != 1 {
			t.Errorf("polled for %.2f of the time, in %d pieces", share, r.times.Load())
		}
		if time.Sleep(2 * period); r.one.Load() {
			t.Error("it goes on without writes")
		}
		if r.stream(3 * streak * gapMax / 4); !r.one.Load() {
			t.Error("it has not begun again")
		}
	})
}

func TestWhatItDoesNotPollFor(t *testing.T) {
	for name, load := range map[string]func(rig){
		"large writes":     func(r rig) { r.write(smallOps+1, gapMax/4, time.Second) },
		"seldom writes":    func(r rig) { r.write(2, 3*gapMax, time.Second) },
		"suspended":        func(r rig) { r.suspend(); r.stream(time.Second) },
		"slow collections": func(r rig) { r.slow.Store(true); r.stream(time.Second) },
	} {
		inRig(t, func(t *testing.T, r rig) {
			if load(r); r.times.Load() != 0 {
				t.Errorf("%s: it has begun", name)
			}
		})
		inRig(t, func(t *testing.T, r rig) {
			r.stream(100 * time.Millisecond)
			if load(r); r.times.Load() != 1 || r.one.Load() {
				t.Errorf("%s: it has not polled before, or goes on", name)
			}
		})
	}
}

func TestItGivesWayToOtherWork(t *testing.T) {
	for name, work := range map[string]func(rig) *atomic.Int64{
		"of this process": func(r rig) *atomic.Int64 { return &r.own },
		"of others":       func(r rig) *atomic.Int64 { return &r.others },
	} {
		inRig(t, func(t *testing.T, r rig) {
			r.stream(100 * time.Millisecond)
			work(r).Store(int64(3 * time.Millisecond))
			if r.stream(3*period + 6*time.Millisecond); r.times.Load() == 1 && r.one.Load() {
				t.Errorf("work %s: it goes on", name)
			}
			if share := r.stream(time.Minute); share > 0.01 {
				t.Errorf("work %s: polled for %.3f of the time", name, share)
			}
			work(r).Store(0)
			for began := time.Now(); !r.one.Load(); r.stream(period) {
				if time.Since(began) > pauseMax+period {
					t.Fatalf("work %s has ended, and it has not begun again", name)
				}
			}
		})
	}
}

func TestOneHiccupDoesNotEndIt(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		for range 3 {
			r.stream(100 * time.Millisecond)
			r.others.Store(int64(period))
			r.stream(time.Millisecond)
			r.others.Store(0)
		}
		if r.stream(100 * time.Millisecond); r.times.Load() != 1 || !r.one.Load() {
			t.Errorf("begun %d times", r.times.Load())
		}
	})
}

func TestSuspendGivesAllProcessorsAtOnce(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		r.stream(100 * time.Millisecond)
		r.suspend()
		if r.suspend(); r.times.Load() != 1 || r.one.Load() {
			t.Fatal("it has not polled, or goes on")
		}
		r.resume()
		if r.stream(100 * time.Millisecond); r.times.Load() != 1 {
			t.Error("it has polled before the last resume")
		}
		r.resume()
		if r.stream(100 * time.Millisecond); !r.one.Load() {
			t.Error("it has not begun again")
		}
	})
}

func TestSuspendWhileItBegins(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		r.fake.narrowed = r.suspend
		if share := r.stream(100 * time.Millisecond); r.times.Load() != 1 || share > 0 || r.one.Load() {
			t.Errorf("begun %d times, polled for %.2f of the time", r.times.Load(), share)
		}
	})
}

func TestItRunsOnce(t *testing.T) {
	inRig(t, func(t *testing.T, r rig) {
		r.run(t.Context(), r.fake) // returns
		if r.stream(100*time.Millisecond) == 0 {
			t.Error("the second one has ended the first")
		}
	})
}
