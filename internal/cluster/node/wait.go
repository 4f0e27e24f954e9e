package node

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/taskgroup"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// LockWaits runs the LOCK ... WAIT requests of this node's clients.
type LockWaits struct {
	*router.Router
	ctx       context.Context
	self      string
	hub       *rpc.Endpoint
	replica   func(id uint32) *partition.Replica
	mono      func() time.Duration
	writable  func() error
	running   taskgroup.Group
	waits     waitLinks
	waitCalls atomic.Int64 // waits that are calls of their own
}

// Wait runs a LockAcquire that waits for its turn, first come first served, until the time of ctx is over; then the owner does not
// get the lock, unless it is free. A change of leader does not end the wait: it goes on at the new one. When ctx is cancelled
// nobody waits any more: the owner leaves the line at once, and what it was granted meanwhile is given back.
//
// An owner that asks again soon after it left gets its old place.
func (r *LockWaits) Wait(ctx context.Context, o *op.LockAcquire) op.Outcome {
	got := make(chan op.Outcome, 1)
	r.WaitThen(ctx, o, func(out op.Outcome) { got <- out })
	return <-got
}

// WaitThen is Wait for who does not wait himself: then is told the outcome, once, from any goroutine, and must not wait.
func (r *LockWaits) WaitThen(ctx context.Context, o *op.LockAcquire, then func(op.Outcome)) {
	if err := r.writable(); err != nil {
		then(op.Outcome{Err: err})
		return
	}
	w := &waiting{r: r, ctx: ctx, ask: o, then: then, began: r.mono(), fresh: true, pause: router.BackoffMin}
	w.stand()
}

// waiting is a Wait on its way.
type waiting struct {
	r         *LockWaits
	ctx       context.Context
	ask       *op.LockAcquire
	then      func(op.Outcome)
	began     time.Duration // on the monotonic clock
	fresh     bool          // it has not stood anywhere yet
	sliced    bool          // the next attempt is a call of its own, as the other node may know nothing else
	pause     time.Duration // before the next attempt
	met       router.IntentResolver
	uncertain bool     // a grant was proposed whose end was not seen
	place     *attempt // the last one that left a place in a line, which may get the lock for a moment still; nil: none did
}

const (
	// waitCallsMax is how many waits may be calls of their own, which is the soonest way to get a lock that is passed on quickly. Those that
	// are more, and those that have lasted, share a session (waitlinks.go).
	waitCallsMax = 256
	// waitAtOnce is for how long a wait without a deadline is asked for at a time.
	waitAtOnce = time.Hour
	// lateMax is for how long after its time a wait may still ask whether the lock is free. Clients listen little longer (lockrun 3 s).
	lateMax = 2500 * time.Millisecond
)

// waited is how long the owner has waited.
func (w *waiting) waited() time.Duration { return w.r.mono() - w.began }

// left is how long it may still wait.
func (w *waiting) left() time.Duration {
	if until, ok := w.ctx.Deadline(); ok {
		return time.Until(until)
	}
	return waitAtOnce
}

// attempt is how a wait at one leader ended.
type attempt struct {
	res   op.Result
	err   error
	more  bool   // it was for a part of the time, and that is over; the place in the line is kept
	leave func() // takes the owner out of the line there
}

// stand waits at the present leader. It does not wait itself, save in goroutines of its own.
func (w *waiting) stand() {
	id := w.r.Routes().Find(w.ask)
	if replica := w.r.replica(id); replica != nil && replica.Leads() {
		w.standHere(replica)
		return
	}
	fresh := w.fresh
	w.fresh = false
	switch node := w.r.RemoteLeader(id); {
	case node == "":
		w.r.running.Go(func() { w.ended(&attempt{err: partition.ErrNotLeader, leave: func() {}}) })
	case w.sliced || fresh && w.r.waitCalls.Load() < waitCallsMax:
		w.sliced = false
		w.r.running.Go(func() { w.call(node, id) })
	default:
		w.r.waits.stand(node, id, w)
	}
}

// standHere waits at a partition that this node leads.
func (w *waiting) standHere(replica *partition.Replica) {
	w.fresh = false
	replica.WaitThen(w.ctx, w.ask, w.waited(), func(res op.Result, err error) {
		if err == nil && res.Done && !res.Status.Bounce() {
			w.then(op.Outcome{Result: res})
			return
		}
		w.r.running.Go(func() {
			w.ended(&attempt{res: res, err: err, leave: func() { replica.Leave(w.ask.Name, w.ask.Owner) }})
		})
	})
}

// call waits at another node for a slice of the time, by a call of its own.
func (w *waiting) call(node string, id uint32) {
	w.r.waitCalls.Add(1)
	res, ended, err := w.r.waitAt(w.ctx, node, id, w.ask)
	w.r.waitCalls.Add(-1)
	w.ended(&attempt{res: res, err: err, more: err == nil && !ended, leave: func() { w.r.leaveAt(node, id, w.ask) }})
}

// ended goes on from the end of an attempt: the wait has ended, or stands again.
func (w *waiting) ended(a *attempt) {
	if out, ended := w.judge(a); ended {
		w.then(out)
		return
	}
	if a.more {
		w.place = a
	}
	if !clock.Pause(w.ctx, w.pause) || w.ctx.Err() != nil {
		a.leave()
		if w.place != nil && w.place != a {
			w.place.leave()
		}
		w.then(w.late(a))
		return
	}
	w.pause = min(2*w.pause, router.BackoffMax)
	w.stand()
}

// judge tells whether an attempt has ended the wait. Without an end, it is to be done again.
func (w *waiting) judge(a *attempt) (out op.Outcome, ended bool) {
	if a.err == nil && !a.res.Status.Bounce() {
		if !a.more && !a.res.Done && !a.res.Found {
			a.leave()
		}
		return op.Outcome{Result: a.res}, !a.more
	}
	if replica := w.r.replica(w.r.Routes().Find(w.ask)); a.err == nil && a.res.Status == op.Moved && replica != nil {
		w.r.Learn(replica)
	}
	switch {
	case a.err == nil && a.res.Status == op.Blocked:
		_, _ = w.met.Resolve(w.ctx, w.r.Router, a.res.Intent) // what is not settled is met again
	case errors.Is(a.err, partition.ErrUncertain):
		w.uncertain = true
	case errors.Is(a.err, partition.ErrWaiters):
		return w.fail(fmt.Errorf("%w: too many owners wait for the lock, or for all locks of its leader (lock-waiters-max, waiters-max)", router.ErrTryAgain)), true
	}
	if errors.Is(a.err, partition.ErrStopped) || w.r.ctx.Err() != nil {
		return w.fail(fmt.Errorf("%w: the node is stopping", router.ErrTryAgain)), true
	}
	return out, false
}

// late ends a wait whose time has ended behind its last attempt. If that has no answer, it asks as one that does not wait, so that the answer
// is the log's.
func (w *waiting) late(last *attempt) op.Outcome {
	switch {
	case errors.Is(w.ctx.Err(), context.Canceled):
		return w.fail(fmt.Errorf("%w: the wait was ended", router.ErrTryAgain))
	case last.more:
		return op.Outcome{Result: last.res}
	}
	until, _ := w.ctx.Deadline()
	ctx, cancel := context.WithDeadline(context.WithoutCancel(w.ctx), until.Add(lateMax))
	defer cancel()
	out := w.r.Do(ctx, []op.Op{w.ask})[0]
	if out.Err != nil {
		w.uncertain = w.uncertain || w.place != nil
		return w.fail(out.Err)
	}
	return out
}

// fail is the end with an error. It does not say that nothing was changed when that is not known.
func (w *waiting) fail(err error) op.Outcome {
	if w.uncertain {
		err = fmt.Errorf("%w: the lock was asked for and the end was not seen; ask again with the same owner", router.ErrUncertain)
	}
	return op.Outcome{Err: err}
}
