// Package yield is the only caller of runtime.Gosched in the server. A goroutine that batches work
// yields so that others that are about to submit can join the same batch. On three nodes
// that saves 10 to 20% of the CPU time of concurrent reads and writes.
//
// A yield is cheap while goroutines run for microseconds. But Go preempts a CPU-bound goroutine,
// such as a Badger compaction, only after 10 ms, and a write that yields a few times would then
// take 100 ms. So one slow yield disables yielding for a number of calls.
package yield

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	slowYield = 4 * time.Millisecond // a yield this slow disables yielding
	skipCalls = 256                  // for this many calls
)

var skipping atomic.Int64

// Once yields unconditionally. It is for a loop that waits for another goroutine.
func Once() { runtime.Gosched() }

// Times yields up to n times.
func Times(n int) { TimesWithin(n, slowYield) }

// TimesWithin is like Times, but does not yield again after limit has passed.
func TimesWithin(n int, limit time.Duration) {
	if skipping.Load() > 0 {
		skipping.Add(-1)
		return
	}
	began := time.Now()
	for took := time.Duration(0); n > 0 && took < limit; n-- {
		runtime.Gosched()
		before := took
		took = time.Since(began)
		if took-before >= slowYield {
			skipping.Store(skipCalls)
			return
		}
	}
}

// Batcher yields only while recent batches had concurrent submitters. With a single submitter,
// yielding to other goroutines, such as the state machine, only adds latency.
type Batcher struct{ alone int }

const aloneMax = 16 // consecutive single-item batches that disable yielding

// Yield calls Times if a recent batch had more than one item.
func (c *Batcher) Yield(n int) {
	if c.alone < aloneMax {
		Times(n)
	}
}

// Record records the number of items in a batch.
func (c *Batcher) Record(from int) {
	if from > 1 {
		c.alone = 0
	} else if c.alone < aloneMax {
		c.alone++
	}
}
