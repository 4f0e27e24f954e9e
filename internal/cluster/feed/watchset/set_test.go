package watchset

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// read is a call of AwaitChanges, which the test answers.
type read struct {
	ctx      context.Context
	since    op.Timestamp
	probe    bool
	resumes  bool
	progress func(op.Timestamp)
	done     func(op.Outcome)
}

func (r read) page(bytes int) {
	r.done(op.Outcome{TS: r.since + 1, Items: []op.Item{{Value: make([]byte, bytes)}}})
}

type fixture struct {
	*Set[int]
	t     *testing.T
	pool  *memory.Pool
	lock  sync.Mutex
	begun []read
}

func (f *fixture) AwaitChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), done func(op.Outcome)) {
	f.note(read{ctx, o.Since, o.KeysOnly, false, progress, done})
}

func (f *fixture) ResumeChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), done func(op.Outcome)) {
	f.note(read{ctx, o.Since, o.KeysOnly, true, progress, done})
}

func (f *fixture) note(r read) {
	f.lock.Lock()
	defer f.lock.Unlock()
	f.begun = append(f.begun, r)
}

// reads returns the reads that have begun since its last call.
func (f *fixture) reads() []read {
	synctest.Wait()
	f.lock.Lock()
	defer f.lock.Unlock()
	begun := f.begun
	f.begun = nil
	return begun
}

func (f *fixture) wantReads(n int) []read {
	f.t.Helper()
	reads := f.reads()
	if len(reads) != n {
		f.t.Fatalf("%d reads have begun, want %d", len(reads), n)
	}
	return reads
}

// confirmAll moves all watches to position 20.
func (f *fixture) confirmAll() (all []read) {
	for len(all) < f.Len() {
		for _, r := range f.reads() {
			r.progress(20)
			if !r.probe {
				all = append(all, r)
			}
		}
	}
	f.Take(1 << 30)
	return all
}

// withSet runs a test on watches at position 10, and checks that Close releases everything.
func withSet(t *testing.T, poolBytes int64, watches int, test func(f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))) // Timestamps begin after the virtual clock does.
		f := &fixture{t: t, pool: memory.NewPool(memory.PoolConfig{Bytes: poolBytes, AccountBytes: poolBytes})}
		var total atomic.Int64
		f.Set = New[int](f, f.pool.NewAccount(), &total, false)
		for i := range watches {
			f.Add(fmt.Sprint(i), op.Changes{Since: 10}, i)
		}
		test(f)
		f.Close()
		if used := f.pool.Stats().UsedBytes; used != 0 || total.Load() != 0 {
			t.Errorf("a closed set has %d bytes and %d watches", used, total.Load())
		}
	})
}

func TestOnlyAnEndWakesTheReader(t *testing.T) {
	withSet(t, 1<<30, 1, func(f *fixture) {
		woken := 0
		f.Await(f.t.Context(), func(op.Outcome) { woken++ })
		r := f.wantReads(1)[0]
		r.progress(20)
		if e := f.Take(0); woken != 0 || len(e) != 1 || e[0].Outcome.TS != 20 || f.Len() != 1 {
			f.t.Fatalf("after progress: %d wake-ups, events %v", woken, e)
		}
		r.page(1)
		if e := f.Take(0); woken != 1 || len(e) != 1 || len(e[0].Outcome.Items) != 1 || f.Len() != 0 {
			f.t.Fatalf("after a page: %d wake-ups, events %v", woken, e)
		}
	})
}

func TestCancelledAwaitFails(t *testing.T) {
	withSet(t, 1<<30, 0, func(f *fixture) {
		ctx, cancel := context.WithCancel(f.t.Context())
		got := make(chan error, 1)
		f.Await(ctx, func(out op.Outcome) { got <- out.Err })
		cancel()
		if err := <-got; !errors.Is(err, router.ErrTryAgain) {
			f.t.Errorf("got %v", err)
		}
	})
}

func TestLateAnswerDoesNotReachAReusedTag(t *testing.T) {
	withSet(t, 1<<30, 1, func(f *fixture) {
		old := f.wantReads(1)[0]
		f.Cancel("0")
		f.Add("0", op.Changes{Since: 5}, 0)
		old.progress(20)
		old.page(1)
		if e := f.Take(1 << 30); len(e) > 0 || old.ctx.Err() == nil {
			f.t.Errorf("events %v, and the old read has the error %v", e, old.ctx.Err())
		}
	})
}

func TestPagesWaitWithinTheBudget(t *testing.T) {
	const watches, pageBytes = 12, 1 << 20
	for _, poolBytes := range []int64{1 << 30, 3 << 20, 1 << 10} {
		withSet(t, poolBytes, watches, func(f *fixture) {
			for _, r := range f.confirmAll() {
				r.page(pageBytes)
			}
			f.mu.Lock()
			held := f.heldBytes
			f.mu.Unlock()
			if int64(held) > min(poolBytes, heldBytesMax+pageBytes) {
				f.t.Fatalf("the set holds %d bytes of a pool of %d", held, poolBytes)
			}
			time.Sleep(holdTime + time.Second)
			f.Cancel("0")
			f.wantReads(0)
			if used := f.pool.Stats().UsedBytes; used != 0 {
				f.t.Fatalf("a client that does not read keeps %d bytes", used)
			}
			pages := 0
			for range watches - 1 {
				f.Await(f.t.Context(), func(op.Outcome) {})
				for _, r := range f.reads() {
					r.page(pageBytes)
				}
				for _, e := range f.Take(0) {
					if e.Outcome.TS == 21 {
						pages++
					}
				}
			}
			if pages != watches-1 || f.Len() != 0 {
				f.t.Errorf("with a pool of %d bytes, %d pages have arrived and %d watches remain", poolBytes, pages, f.Len())
			}
		})
	}
}

func TestSlowReaderKeepsItsPages(t *testing.T) {
	withSet(t, 1<<30, 3, func(f *fixture) {
		for _, r := range f.confirmAll() {
			r.page(1000)
		}
		for range 3 {
			time.Sleep(holdTime - time.Millisecond)
			if n := len(f.Take(2000)); n != 1 {
				f.t.Fatalf("got %d events, want one", n)
			}
		}
	})
}

// findBacklogs answers all probes with a change, and returns the other reads.
func (f *fixture) findBacklogs() (others []read) {
	for _, r := range f.reads() {
		if r.probe {
			r.page(0)
		} else {
			others = append(others, r)
		}
	}
	if events := f.Take(0); len(events) > 0 {
		f.t.Fatalf("the client got the page of a probe: %v", events)
	}
	return append(others, f.reads()...)
}

func TestWindowFollowsThePages(t *testing.T) {
	withSet(t, 16*poolBytesPerRead, 100, func(f *fixture) {
		reads := f.findBacklogs()
		for _, size := range []int{4, 8, 16, 16} {
			for _, r := range reads {
				r.page(10)
			}
			reads = f.wantReads(size)
		}
		for _, r := range reads {
			r.page(1 << 20)
			f.Take(1 << 30)
		}
		f.wantReads(3)
	})
}

func TestWatchesWithoutABacklogPassTheQueue(t *testing.T) {
	withSet(t, 32*poolBytesPerRead, 100, func(f *fixture) {
		f.findBacklogs()[0].page(heldBytesMax)
		now := op.FromUnixMilli(time.Now().UnixMilli())
		f.Add("recent", op.Changes{Since: now.Add(-recentMilli)}, 0)
		f.wantReads(1)[0].page(10)
		f.Add("idle", op.Changes{Since: now.Add(-recentMilli - 1)}, 0)
		probe := f.wantReads(1)[0]
		probe.progress(now)
		f.wantReads(1)[0].page(10)
		f.pool.SetPressure(true)
		f.Add("under pressure", op.Changes{Since: now}, 0)
		if !f.wantReads(1)[0].probe || probe.ctx.Err() == nil {
			f.t.Error("a watch under pressure has no probe, or an answered probe still runs")
		}
		if e := f.Take(1 << 30); len(e) != 3 || e[1].Tag != "recent" || e[2].Outcome.TS != now+1 {
			f.t.Errorf("got %d events, want a large page and two small ones", len(e))
		}
	})
}

func TestUnansweredReadsDoNotFillTheWindow(t *testing.T) {
	withSet(t, 1<<20, 100, func(f *fixture) {
		f.wantReads(100)
		f.Add("healthy", op.Changes{Since: 10}, 0)
		f.wantReads(1)[0].page(0)
		f.wantReads(1)[0].page(10)
		if e := f.Take(0); len(e) != 1 || e[0].Tag != "healthy" {
			f.t.Errorf("got the events %v", e)
		}
	})
}

func TestKeptWatchWaitsOnceTheClientAsksAgain(t *testing.T) {
	withSet(t, 1<<30, 0, func(f *fixture) {
		f.keeps = true
		now := op.FromUnixMilli(time.Now().UnixMilli())
		f.Add("a", op.Changes{Since: now}, 0)
		for i := range op.Timestamp(3) {
			r := f.wantReads(1)[0]
			if r.since != now+i || r.resumes != (i > 0) {
				f.t.Fatalf("wait %d begins at %d, and resumes is %t", i, r.since-now, r.resumes)
			}
			r.page(100)
			f.wantReads(0)
			if e := f.Take(0); len(e) != 1 || f.heldBytes != 0 {
				f.t.Fatalf("the events are %v, and %d bytes remain", e, f.heldBytes)
			}
			f.wantReads(0)
			if i == 0 {
				f.Take(0)
			} else {
				f.Await(f.t.Context(), func(op.Outcome) {})
			}
		}
		f.wantReads(1)[0].done(op.Outcome{Err: router.ErrTryAgain})
		if e := f.Take(0); len(e) != 1 || e[0].Position != now+3 || f.Len() != 0 {
			f.t.Errorf("after an error, the events are %v, and %d watches remain", e, f.Len())
		}
	})
}

func TestKeptWatchesWithABacklogStayInTheWindow(t *testing.T) {
	withSet(t, 1<<30, 1, func(f *fixture) {
		f.keeps = true
		f.wantReads(1)[0].page(100)
		f.Take(0)
		f.Take(0)
		if r := f.wantReads(1)[0]; r.resumes || r.since != 11 || f.window.used != 1 {
			f.t.Errorf("the next read is %+v, and the window has %d", r, f.window.used)
		}
	})
}
