package router

import (
	"context"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/op"
	"kahuna/locks"
)

// This file is the sender's side of the barriers of package locks.

// errGivenUp is the outcome of a barred operation whose client has disconnected.
var errGivenUp = fmt.Errorf("%w: the client closed its connection, and its owner has sent UNLOCK for the lock"+Unchanged, ErrTryAgain)

// Since returns the op.LockAcquire.Since for a command that has just arrived, or 0 before cluster version 6.
// Any timestamp that the node has seen is correct. An older one only makes a retry more likely.
func (r *Router) Since() op.Timestamp {
	if r.version.Get() < op.V6 {
		return 0
	}
	return op.Timestamp(max(r.since.Load(), 1))
}

func (r *Router) raiseSince(ts op.Timestamp) {
	for old := r.since.Load(); old < uint64(ts) && !r.since.CompareAndSwap(old, uint64(ts)); {
		old = r.since.Load()
	}
}

// RefreshSince keeps Since recent enough for the log, until ctx ends.
func (r *Router) RefreshSince(ctx context.Context) {
	for pause := time.Duration(0); clock.Pause(ctx, pause); {
		now, err := r.Now(ctx, 1)
		r.raiseSince(now)
		pause = locks.SinceAgeMax / 5
		if err != nil {
			pause = BackoffMax
		}
	}
}

// noteBarriers raises Since past the barriers that a request has raised, so that they refuse no later command.
func (q *request) noteBarriers() {
	for i, o := range q.ops {
		if o.Kind() == op.KindUnlock {
			q.r.raiseSince(q.out[i].TS)
		}
	}
}

// passBarrier handles an operation that was barred at a timestamp. If the client still waits,
// it prepares the operations for another attempt and returns true.
func (t *task) passBarrier(at op.Timestamp) bool {
	t.r.raiseSince(at)
	if cpugate.ClientOf(t.ctx).Gone() {
		return false
	}
	t.ops, _ = op.RewriteAcquires(t.ops, func(o *op.LockAcquire) op.Op {
		again := *o
		again.Since = at
		return &again
	})
	t.freed = true
	return true
}
