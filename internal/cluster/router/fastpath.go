package router

import (
	"context"
	"errors"
	"sync"
	"time"

	"kahuna/internal/base/yield"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// nextOwnerYields is how many times a caller yields after releasing a contended lock. This lets the
// next owner, for which all waiters are waiting, run first.
const nextOwnerYields = 3

// tryFastPath runs the only one of ops without the bookkeeping of a task. It handles the common case
// in which the leader is known and nothing blocks the operation. If it returns false, the operation
// is in no log and the caller must run it as a task. out then has the status of a rejection, if there was one.
//
// The caller may reuse ops. A queue may keep a batch after its deadline, so it gets a copy.
func (q *request) tryFastPath(ctx context.Context, until time.Time, ops []op.Op, out *op.Outcome) (ended bool) {
	r, at, o := q.r, q.at, ops[0]
	size := op.Size(o)
	if op.Is(o, op.FanOut) || size > BatchBytesMax {
		return false
	}
	id := r.routes.Load().Find(o)
	replica := r.replica(id)
	var s PendingBatch
	switch {
	case replica == nil || !replica.Leads() || needsRequestID(id, o.ReadOnly()):
		if o.ReadOnly() && !op.Is(o, op.PointRead) {
			return false
		}
		s = r.queue(id, queueKindFor(ops, o.ReadOnly(), at)).put(at, []op.Op{o}, until)
	case o.ReadOnly():
		return q.tryLocalRead(ctx, replica, ops, out)
	default:
		pending, err := replica.Submit([]op.Op{o})
		if err != nil {
			return false
		}
		s = pending
	}
	results, err := r.Await(ctx, s, size)
	if release, is := o.(*op.LockRelease); is && replica != nil && replica.Locks().WaitersFor(release.Name) > 0 {
		yield.Times(nextOwnerYields)
	}
	switch {
	case errors.Is(err, partition.ErrUncertain) && !o.ReadOnly():
		out.Err = outcomeUnknown(err)
		return true
	case err != nil:
		return false
	case mustResend(results[0].Status):
		out.Status, q.locked = results[0].Status, results[0].Contention().Locked
		return false
	}
	*out = op.Outcome{Result: results[0]}
	return true
}

func (q *request) tryLocalRead(ctx context.Context, replica *partition.Replica, ops []op.Op, out *op.Outcome) (ended bool) {
	within := newLazyTimeout(ctx, q.r.timeout)
	results, err := replica.ReadFor(within, q.confirmer, q.at, ops)
	if op.Is(ops[0], op.PointRead) { // It leaves nothing behind that could use the context.
		within.recycle()
	} else {
		within.end()
	}
	if err != nil {
		return false
	}
	if mustResend(results[0].Status) {
		out.Status = results[0].Status
		return false
	}
	*out = op.Outcome{Result: results[0]}
	return true
}

// mustResend reports whether a rejected operation must be sent to its partition again.
func mustResend(s op.Status) bool { return s.Retryable() && s != op.Oversized }

// timerPool reuses timers, because almost every write needs one and almost none fires.
type timerPool struct{ pool sync.Pool }

func (t *timerPool) get(d time.Duration) *time.Timer {
	if timer, ok := t.pool.Get().(*time.Timer); ok {
		timer.Reset(d)
		return timer
	}
	return time.NewTimer(d)
}

func (t *timerPool) put(timer *time.Timer) {
	timer.Stop()
	t.pool.Put(timer)
}

// Await waits for the result of a batch of the given size, until the request timeout.
func (r *Router) Await(ctx context.Context, s PendingBatch, bytes int) ([]op.Result, error) {
	timer := r.timers.get(r.timeout)
	defer r.timers.put(timer)
	select {
	case <-s.Done():
		return s.Result()
	case <-timer.C:
	case <-ctx.Done():
	}
	return r.afterDeadline(ctx, s, bytes)
}
