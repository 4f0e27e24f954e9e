package wait

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/op"
)

// This file serves cluster version 5, at which the other node may run release 1.4.0. Such a node knows
// only waiters without a request ID, to which the leader grants the lock by itself. Nothing can cancel an
// attempt that got no answer, so it ends the wait as uncertain.

const (
	// interimTTL is how long a hold lasts that the leader grants to a waiter with a lease, unless the
	// waiter's node attaches it.
	interimTTL = 5 * time.Second
	// answerGrace is how long an attempt still waits for the answer of a leader that was replaced.
	answerGrace = 500 * time.Millisecond
)

// errFinalized ends the request of a grantCondition once the cluster has version 6.
var errFinalized = errors.New("the upgrade was finalized")

// awaitGrant waits until the leader grants the lock.
func (w *lockWait) awaitGrant() {
	o := *w.Acquire
	if o.Lease != 0 {
		o.TTLMilli = interimTTL.Milliseconds()
	}
	r := w.s.newRequest(w.ctx, grantCondition{turnCondition{acquire: &o, keep: w.Keep}}, func(out op.Outcome) {
		w.s.running.Go(func() { w.granted(out) })
	})
	r.earlier = w.Waited
	r.enqueue(w.Waited == 0) // A direct call does not carry the time waited.
}

// granted continues after awaitGrant.
func (w *lockWait) granted(out op.Outcome) {
	switch {
	case out.Err == errFinalized:
		w.watch()
	case out.Err == errCancelled:
		w.write()
	case out.Done && w.Acquire.Lease != 0 && !cancelled(w.ctx):
		w.finish(w.renew(&out.Result)) // This attaches the interim hold.
	default:
		w.finish(out)
	}
}

// grantCondition is met when the leader has granted a lock.
type grantCondition struct{ turnCondition }

// grants reports whether a request is for a grantCondition. No other request changes anything.
func (r *request) grants() bool {
	_, ok := r.condition.(grantCondition)
	return ok
}

// endOfGrant returns the error that ends the request of a grantCondition after a failed attempt, or nil.
func (r *request) endOfGrant(a *attempt) error {
	switch {
	case !r.grants():
	case errors.Is(a.err, partition.ErrUncertain):
		return errMayHold
	case r.s.router.Version().Get() >= op.V6:
		return errFinalized
	}
	return nil
}

// enter refuses the waiter from version 6 on, because it may be a late one.
func (c grantCondition) enter(ctx context.Context, s *Service, at *partition.Replica, waited time.Duration, then func(op.Result, error)) {
	if at.Machine().Version() >= op.V6 {
		then(op.Result{Status: op.Again}, nil)
		return
	}
	at.Locks().Wait(ctx, locktable.Call{Acquire: c.acquire, Waited: waited}, func(res op.Result, err error) {
		if res.Done && context.Cause(ctx) == context.Canceled {
			c.release(s, &res)
			res, err = op.Result{}, partition.ErrUncertain
		}
		then(res, err)
	})
}

func (c grantCondition) release(s *Service, res *op.Result) { s.releaseGrant(c.acquire, res) }
