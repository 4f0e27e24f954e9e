package router

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/op"
	"kahuna/locks"
)

// This file is the sender's side of the barriers of package locks.

// errGivenUp is the outcome of a barred operation whose client has disconnected.
var errGivenUp = fmt.Errorf("%w: the client closed its connection, and its owner has sent UNLOCK for the lock"+Unchanged, ErrTryAgain)

// Since returns the op.LockAcquire.Since for a command on a lock that has just arrived.
// Any timestamp that the node has seen is safe. An older one can be barred by an earlier UNLOCK,
// which costs a retry, or fails the command of a client that has closed its sending half.
func (r *Router) Since(lock []byte) op.Timestamp {
	since := op.Timestamp(max(r.since.Load(), 1))
	if replica := r.replica(r.Partition(op.Lock(lock))); replica != nil {
		since = max(since, replica.Machine().Newest())
	}
	return since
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
		q.r.noteBarrier(o, &q.out[i].Result)
	}
}

func (r *Router) noteBarrier(o op.Op, res *op.Result) {
	switch o := o.(type) {
	case *op.LockRelease:
		r.raiseSince(res.TS)
	case *op.Multi: // UNLOCK with HOLDER
		for i := range min(len(o.Ops), len(res.Sub)) {
			r.noteBarrier(o.Ops[i], &res.Sub[i])
		}
	}
}

// passBarrier handles the operation with index i, which was barred at a timestamp. If its client is known to
// wait still, it prepares the operations for another attempt and returns true. A commit of several clients'
// pipelines has no client, so it fails, and each of them continues alone.
func (t *task) passBarrier(i int, at op.Timestamp) bool {
	t.r.raiseSince(at)
	if client := cpugate.ClientOf(t.ctx); client == nil || client.Gone() {
		return false
	}
	t.ops, _ = op.RewriteAcquires(slices.Clone(t.ops), func(o *op.LockAcquire) op.Op {
		again := *o
		again.Since = at
		return &again
	})
	if renew, ok := t.ops[i].(*op.LockRenew); ok { // See fulldisk.go.
		again := *renew
		again.Since = at
		t.ops[i] = &again
	}
	t.freed = true
	return true
}
