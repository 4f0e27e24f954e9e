package wait

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	// finalAttemptTimeout is how long after its deadline a request may still write, in addition to the time that
	// a slow cluster needs for that.
	finalAttemptTimeout = 2500 * time.Millisecond
	// freshWait is the age up to which a wait at another node begins with a call instead of a watch.
	freshWait = time.Second
)

var (
	errMayHold  = fmt.Errorf("%w: the lock may have been granted; ask again with the same owner", router.ErrUncertain)
	errNoAnswer = fmt.Errorf("%w: the lock's leader did not answer before the end of the wait"+router.Unchanged, router.ErrClusterDown)
)

// Lock is a LOCK ... WAIT.
type Lock struct {
	Acquire *op.LockAcquire
	// Waited is how long the client has waited before, which determines the position in the queue.
	Waited time.Duration
	// Keep announces another command. After the deadline, the waiter then blocks those behind it for a
	// short time instead of being skipped.
	Keep bool
	// Client is the command's connection, or nil.
	Client *cpugate.Client
	// Preconditions and Attach are required if Acquire has a lease. The former check that lease and attach the hold.
	Preconditions []op.Op
	// Attach runs an operation on the lock in one transaction with the preconditions. The wait goes on after
	// router.ErrTryAgain.
	Attach func(context.Context, op.Op) op.Outcome
}

// AwaitLock acquires a lock, and waits for it in FIFO order until ctx ends with
// context.DeadlineExceeded. It does not block. It calls then once, from any goroutine; then must not
// block. Unless the error is router.ErrUncertain, the outcome is final: the request takes no effect
// afterwards, and has had none if it has no grant.
//
// A leader change does not end the wait, but the request timeout without a leader does. If ctx is
// cancelled, the owner leaves the queue, and a grant that is in flight is released.
func (s *Service) AwaitLock(ctx context.Context, l Lock, then func(op.Outcome)) {
	w := &lockWait{Lock: l, s: s, ctx: ctx, then: then, started: s.deps.Mono()}
	switch err := s.router.CheckDisk(l.Acquire); {
	case err != nil:
		s.running.Go(func() { then(s.router.Reacquire(s.ctx, l.Acquire, err)) })
	case w.beginsWithWrite():
		s.running.Go(w.firstWrite)
	case l.Waited < freshWait:
		w.call(directCallsMax)
	default:
		w.call(0) // Only at this node: a call to another one would probably last for a whole slice.
	}
}

// Wait is AwaitLock for a caller that blocks, and a lock without a lease.
func (s *Service) Wait(ctx context.Context, o *op.LockAcquire) op.Outcome {
	got := make(chan op.Outcome, 1)
	s.AwaitLock(ctx, Lock{Acquire: o}, func(out op.Outcome) { got <- out })
	return <-got
}

// lockWait is a Lock on its client's node. It makes one attempt at a time, of three kinds:
//
//   - A call is a write that the leader holds back until the waiter's turn. The grant can therefore
//     share a log entry with the release. A call to another node has a request ID, and lasts for at most one slice.
//   - A watch keeps the position and only reports the turn. It needs no goroutine and no RPC of its own.
//   - A write is an ordinary one, which follows such a report. It can also be the first attempt (lock_first.go).
//
// Only calls and writes change the lock. The next attempt begins when the log has decided the last one,
// or the leader has answered that it will not propose it. If neither happens, the outcome is uncertain.
//
//	from   result                                      to
//	write  as the first attempt, it has no grant       call
//	call   the slice is over, or the call has failed   watch
//	watch  the waiter before this one gets the lock    call
//	watch  it is this waiter's turn                    write
//	write  another owner was faster, or ErrTryAgain    watch
//
// An attempt that fails at the deadline is followed by a last write.
type lockWait struct {
	Lock
	s       *Service
	ctx     context.Context
	then    func(op.Outcome)
	started time.Duration // On the monotonic clock.
	backoff router.Backoff
}

func (w *lockWait) seniority() time.Duration { return w.Waited + w.s.deps.Mono() - w.started }

func (w *lockWait) partition() uint32 { return w.s.router.Partition(w.Acquire.Target()) }

// callPreconditions returns the preconditions of a call, with guards for those of another partition. ok is false if this
// node lacks a fact for that, so that the lock's leader cannot make the grant alone.
func (w *lockWait) callPreconditions() (ops []op.Op, ok bool) {
	id := w.partition()
	foreign := func(n op.Name) bool { return w.s.router.Partition(n) != id }
	ops, unknown := w.s.router.Facts().Substitute(w.Preconditions, w.Acquire.Target(), foreign)
	return ops, len(unknown) == 0
}

// call makes a call, or a watch if that is not possible. A call to another node is possible while fewer than
// limit direct calls are in flight.
func (w *lockWait) call(limit int64) {
	s, id := w.s, w.partition()
	preconditions, ok := w.callPreconditions()
	if !ok {
		w.watch()
		return
	}
	if replica := s.deps.Replica(id); replica != nil && replica.Leads() {
		w.callLocal(replica, preconditions)
		return
	}
	node := s.router.Leaders().Leader(id)
	if node == "" || node == s.self || s.directCalls.Load() >= limit {
		w.watch()
		return
	}
	s.directCalls.Add(1)
	s.running.Go(func() {
		res, err := w.callRemote(node, id, preconditions)
		s.directCalls.Add(-1)
		w.called(res, err)
	})
}

func (w *lockWait) callLocal(replica *partition.Replica, preconditions []op.Op) {
	call := locktable.Call{Acquire: w.Acquire, Preconditions: preconditions, Waited: w.seniority()}
	replica.Locks().Wait(w.ctx, call, func(res op.Result, err error) {
		if res.Done && !cancelled(w.ctx) {
			w.report(op.Outcome{Result: res})
			return
		}
		w.s.running.Go(func() {
			if err == nil && timedOut(&res) && !w.Keep {
				replica.Locks().Leave(w.Acquire.Name, w.Acquire.Owner)
			}
			w.called(res, err)
		})
	})
}

// called continues after a call.
func (w *lockWait) called(res op.Result, err error) {
	switch {
	case errors.Is(err, partition.ErrUncertain), errors.Is(err, router.ErrUncertain):
		w.finish(op.Outcome{Err: errMayHold})
	case err == nil && !res.Status.Retryable() && (!timedOut(&res) || w.ctx.Err() != nil):
		w.finish(op.Outcome{Result: res})
	case w.ctx.Err() != nil:
		w.write()
	default:
		w.watch()
	}
}

func (w *lockWait) condition() turnCondition {
	_, oneEntry := w.callPreconditions()
	return turnCondition{acquire: w.Acquire, keep: w.Keep, oneEntry: oneEntry}
}

func (w *lockWait) watch() {
	r := w.s.newRequest(w.ctx, w.condition(), func(out op.Outcome) { w.s.running.Go(func() { w.watched(out) }) })
	r.earlier = w.seniority()
	r.enqueue()
}

// watched continues after a watch.
func (w *lockWait) watched(out op.Outcome) {
	switch outcome := locktable.OutcomeOf(&out.Result); {
	case outcome == locktable.WokenEarly && w.ctx.Err() == nil:
		w.call(2 * directCallsMax) // The waiters at the back of the queue may have taken the others.
	case outcome == locktable.WokenEarly && w.Keep && !cancelled(w.ctx): // A write could not succeed, and would delay the next slice.
		w.finish(op.Outcome{})
	case outcome.IsWakeUp() || out.Err == errCancelled:
		w.write()
	default:
		w.finish(out)
	}
}

// write tries to acquire the lock without waiting, unless the client has gone.
func (w *lockWait) write() {
	out := op.Outcome{Err: errCancelled}
	if !cancelled(w.ctx) {
		out = w.do(w.Acquire)
	}
	again := refused(&out) || errors.Is(out.Err, router.ErrTryAgain) && !w.Client.Gone()
	if again && w.s.ctx.Err() == nil && w.backoff.Pause(w.ctx, w.s.router.Table, w.partition()) && w.ctx.Err() == nil {
		w.watch()
		return
	}
	if !out.Done && !(refused(&out) && w.Keep) {
		w.condition().leaveQueue(w.s) // After the reply, LOCKINFO must not count this waiter.
	}
	w.finish(out)
}

// refused reports whether a write has found that other owners hold the lock or wait for it.
func refused(out *op.Outcome) bool { return out.Err == nil && out.Status == op.OK && !out.Done }

// renew repeats the request for a hold that it has been granted some time ago. The client thus gets a token only
// while it is valid, and a TTL that starts now.
func (w *lockWait) renew(grant *op.Result) op.Outcome {
	renew := op.LockRenew(*w.Acquire)
	renew.Token, renew.Replace, renew.Since = grant.Token(), false, 0 // The token protects a later hold.
	if out := w.do(&renew); out.Done {
		out.Found = grant.Found
		return out
	}
	w.s.releaseGrant(w.Acquire, grant)
	return op.Outcome{Err: errMayHold}
}

// do runs an acquisition as an ordinary write.
func (w *lockWait) do(o op.Op) op.Outcome {
	ctx, cancel := w.writeContext(finalAttemptTimeout)
	defer cancel()
	switch {
	case ctx.Err() != nil:
		return op.Outcome{Err: errNoAnswer}
	case w.Acquire.Lease != 0:
		return w.Attach(ctx, o)
	}
	return w.s.router.Do(ctx, []op.Op{o})[0]
}

// writeContext returns the context of a write, which ends some time after the deadline. It outlasts the client,
// so that a grant can be released.
func (w *lockWait) writeContext(after time.Duration) (context.Context, context.CancelFunc) {
	ctx := cpugate.WithClient(w.s.ctx, w.Client)
	if deadline, ok := w.ctx.Deadline(); ok {
		return pace.WithDeadline(ctx, deadline.Add(after), w.s.router.Pace().Contention)
	}
	return ctx, func() {}
}

// finish reports the outcome. It releases a grant whose client has gone.
func (w *lockWait) finish(out op.Outcome) {
	switch {
	case !cancelled(w.ctx) || out.Err != nil:
	case out.Done:
		w.s.releaseGrant(w.Acquire, &out.Result)
		out = op.Outcome{Err: errMayHold} // The release may fail.
	default:
		out = op.Outcome{Err: errCancelled}
	}
	w.report(out)
}

// report delivers the outcome. The router has not seen the grant of a call, so it learns that fact here.
func (w *lockWait) report(out op.Outcome) {
	w.s.router.Facts().Learn(w.Acquire, &out.Result)
	w.then(out)
}

// releaseGrant releases a hold of which no client will learn. It leaves the lock alone if the owner held it
// before, or has asked for it again since.
func (s *Service) releaseGrant(o *op.LockAcquire, grant *op.Result) {
	if heldBefore := grant.Found; !heldBefore {
		s.router.DoAsync([]op.Op{op.ReleaseGrant(o, grant)})
	}
}

// turnCondition is met when it is a waiter's turn to acquire a lock. Package locktable has the queues.
type turnCondition struct {
	acquire  *op.LockAcquire
	keep     bool // See Lock.Keep.
	oneEntry bool // See locktable.Call.OneEntry.
}

// keepsPosition reports whether a waiter that times out must stay in the queue for its next command.
func keepsPosition(c condition) bool {
	lock, ok := c.(turnCondition)
	return ok && lock.keep
}

func (c turnCondition) name() op.Name { return c.acquire.Target() }

func (c turnCondition) enter(ctx context.Context, _ *Service, at *partition.Replica, waited time.Duration, then func(op.Result, error)) {
	at.Locks().Wait(ctx, locktable.Call{Acquire: c.acquire, Waited: waited, Watch: true, OneEntry: c.oneEntry}, then)
}

func (c turnCondition) leave(_ *Service, at *partition.Replica) {
	at.Locks().Leave(c.acquire.Name, c.acquire.Owner)
}

func (c turnCondition) release(s *Service, _ *op.Result) { s.running.Go(func() { c.leaveQueue(s) }) }

// leaveQueue gives up the waiter's position at the current leader. It blocks only briefly; see leaveTimeout.
func (c turnCondition) leaveQueue(s *Service) {
	id := s.router.Partition(c.name())
	if replica := s.deps.Replica(id); replica != nil && replica.Leads() {
		c.leave(s, replica)
	} else if node := s.router.Leaders().Leader(id); node != "" {
		s.leaveAt(node, leaveRequest{id, c})
	}
}
