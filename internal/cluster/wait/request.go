package wait

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// request waits for one condition. It makes one attempt at a time.
type request struct {
	s         *Service
	ctx       context.Context
	condition condition
	then      func(op.Outcome)
	started   time.Duration // On the monotonic clock.
	earlier   time.Duration // How long the client had waited before this request.
	backoff   router.Backoff
	intents   router.IntentResolver

	// stalled is when the attempts began to fail for lack of a timestamp, or zero.
	stalled time.Time
	// remote is the waiter of the last attempt through a subscription, or nil. client.mu guards it.
	remote *remoteWaiter
}

// attempt is the outcome of waiting at one leader.
type attempt struct {
	res op.Result
	err error
	// sliceEnded reports that the leader's timeout has ended the attempt before the request's deadline.
	sliceEnded bool
	// cause is why the attempt has no answer, or nil.
	cause error
	// dequeue, if not nil, removes the waiter from the queue of a local leader.
	dequeue func()
}

func (a *attempt) leave() {
	if a.dequeue != nil {
		a.dequeue()
	}
}

func (s *Service) newRequest(ctx context.Context, c condition, then func(op.Outcome)) *request {
	return &request{s: s, ctx: ctx, condition: c, then: then, started: s.deps.Mono()}
}

func (r *request) partition() uint32 { return r.s.router.Partition(r.condition.name()) }

func (r *request) waited() time.Duration { return r.s.deps.Mono() - r.started }

// seniority returns the time that determines the position in the queue.
func (r *request) seniority() time.Duration { return r.earlier + r.waited() }

// leave gives up the position that an attempt has left, unless the client will call again.
func (r *request) leave(a *attempt) {
	if !keepsPosition(r.condition) || cancelled(r.ctx) {
		a.leave()
	}
}

// remaining returns the time until the deadline of a wait, and at least a millisecond.
func remaining(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(time.Until(deadline), time.Millisecond)
	}
	return unboundedWait
}

// enqueue starts an attempt at the current leader. It does not block.
func (r *request) enqueue() {
	id := r.partition()
	if replica := r.s.deps.Replica(id); replica != nil && replica.Leads() {
		r.enqueueLocal(replica)
		return
	}
	switch node := r.s.router.Leaders().Leader(id); {
	case node == "":
		r.awaitLeader(id)
	case node == r.s.self: // Elected, but not serving yet.
		r.finishAsync(&attempt{err: partition.ErrNotLeader})
	default:
		r.s.client.enqueue(node, id, r)
	}
}

// errLeaderChanged ends an attempt that waits at a node other than the leader.
var errLeaderChanged = errors.New("the partition has a new leader")

// afterLeaderChange calls then with errLeaderChanged when a node other than the given one leads the
// partition, or with router.ErrClusterDown when none has for the request timeout.
func (r *request) afterLeaderChange(id uint32, node string, then func(cause error)) (stop func() bool) {
	return r.s.router.Leaders().AfterChange(id, node, time.Now().Add(-r.waited()), func(err error) {
		then(cmp.Or(err, errLeaderChanged))
	})
}

// awaitLeader is an attempt that sends nothing, and finishes when the partition has a leader.
func (r *request) awaitLeader(id uint32) {
	var mu sync.Mutex // Guards unwatch.
	mu.Lock()
	defer mu.Unlock()
	var unwatch func() bool
	unfollow := r.afterLeaderChange(id, "", func(cause error) {
		mu.Lock()
		defer mu.Unlock()
		unwatch()
		r.finishAsync(unanswered(cause, false))
	})
	unwatch = context.AfterFunc(r.ctx, func() {
		if unfollow() {
			r.finishAsync(&attempt{err: partition.ErrNotLeader})
		}
	})
}

func (r *request) enqueueLocal(replica *partition.Replica) {
	r.condition.enter(r.ctx, r.s, replica, r.seniority(), func(res op.Result, err error) {
		switch {
		case succeeded(&res, err):
			r.then(op.Outcome{Result: res})
		case !errors.Is(err, errWithdrawn):
			r.finishAsync(&attempt{res: res, err: err, dequeue: func() { r.condition.leave(r.s, replica) }})
		}
	})
}

func succeeded(res *op.Result, err error) bool {
	return err == nil && isWakeUp(res)
}

// answered returns the attempt for a remote leader's answer. It releases a success whose client
// has gone.
func (r *request) answered(res op.Result, err error) *attempt {
	switch {
	case errors.Is(err, rpc.ErrBadResponse):
		return &attempt{err: errors.Join(partition.ErrUncertain, err)}
	case err != nil:
		return &attempt{err: err}
	case !cancelled(r.ctx):
		return &attempt{res: res, sliceEnded: r.stillWaiting(&res)}
	case isWakeUp(&res):
		r.condition.release(r.s, &res)
		return &attempt{err: partition.ErrUncertain} // The release may fail.
	}
	return &attempt{err: r.ctx.Err()}
}

// unanswered returns the attempt for a request that a node has not answered.
func unanswered(cause error, mayHaveArrived bool) *attempt {
	if mayHaveArrived {
		return &attempt{err: fmt.Errorf("%w: %w", partition.ErrUncertain, cause), cause: cause}
	}
	return &attempt{err: fmt.Errorf("%w: %w", partition.ErrNotLeader, cause), cause: cause}
}

// leaveAt gives up a queue position, which delays the waiters behind it. If that fails, the leader
// skips the waiter a little later.
func (s *Service) leaveAt(node string, req leaveRequest) {
	_, _ = leaveMethod.CallWithin(s.ctx, s.deps.Endpoint, node, leaveTimeout+s.router.Pace().RoundTrip(), req)
}

func (s *Service) decodeResult(id uint32, node string, encoded []byte) (op.Result, error) {
	results, err := s.router.DecodeResponse(id, node, encoded, 1)
	if err != nil {
		return op.Result{}, err
	}
	return results[0], nil
}

// cancelled reports whether the client of a wait has gone.
func cancelled(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }

// endedEarly reports whether the context of a wait, which is done, ended before the timeout that
// the leader has.
func endedEarly(ctx context.Context) bool {
	deadline, bounded := ctx.Deadline()
	return !bounded || time.Now().Before(deadline)
}

// resultTimeout returns how long an attempt waits for the leader's result after the request's
// context has ended.
func (r *request) resultTimeout() time.Duration {
	if cancelled(r.ctx) {
		return r.s.router.AttemptTimeout()
	}
	return r.s.router.Timeout()
}

// stillWaiting reports whether the leader's timeout ended an attempt before the request's deadline.
func (r *request) stillWaiting(res *op.Result) bool { return timedOut(res) && r.ctx.Err() == nil }

// timedOut reports whether a result is that of a waiter whose time at the leader is over.
func timedOut(res *op.Result) bool { return locktable.OutcomeOf(res) == locktable.TimedOut }

// isWakeUp reports whether a result says that the condition is met, or is about to be.
func isWakeUp(res *op.Result) bool { return locktable.OutcomeOf(res).IsWakeUp() }

func (r *request) finishAsync(a *attempt) { r.s.running.Go(func() { r.finishAttempt(a) }) }

// finishAttempt completes the request or starts its next attempt.
func (r *request) finishAttempt(a *attempt) {
	if out, done := r.evaluate(a); done {
		r.then(out)
		return
	}
	if errors.Is(a.err, errLeaderChanged) {
		r.backoff = router.Backoff{}
	}
	if !r.backoff.Pause(r.ctx, r.s.router.Table, r.partition()) || r.ctx.Err() != nil {
		r.leave(a)
		r.then(r.finalOutcome(a))
		return
	}
	r.enqueue()
}

// finalOutcome returns the outcome of a request whose context has ended after its last attempt.
func (r *request) finalOutcome(last *attempt) op.Outcome {
	if last.sliceEnded && !cancelled(r.ctx) {
		return op.Outcome{Result: last.res}
	}
	return op.Outcome{Err: errCancelled}
}

// evaluate returns the outcome of the request, or false if it needs another attempt.
func (r *request) evaluate(a *attempt) (out op.Outcome, done bool) {
	if a.err == nil && !a.res.Status.Retryable() {
		outcome := locktable.OutcomeOf(&a.res)
		if outcome == locktable.Failed || outcome == locktable.TimedOut && !a.sliceEnded {
			r.leave(a)
		}
		return op.Outcome{Result: a.res}, !a.sliceEnded
	}
	switch {
	case a.err == nil && a.res.Status == op.Moved:
		if replica := r.s.deps.Replica(r.partition()); replica != nil {
			r.s.router.Learn(replica)
		}
	case a.err == nil && a.res.Status == op.Blocked:
		_, _ = r.intents.Resolve(r.ctx, r.s.router, a.res.Intent) // If this fails, the next attempt meets the intent again.
	case errors.Is(a.err, locktable.ErrTooManyWaiters):
		return op.Outcome{Err: errTooManyWaiters}, true
	}
	if r.s.ctx.Err() != nil { // partition.ErrStopped can also mean that only the replica was removed.
		return op.Outcome{Err: errStopping}, true
	}
	if err := r.clusterDown(a); err != nil {
		a.leave()
		return op.Outcome{Err: err}, true
	}
	return out, false
}

// clusterDown returns router.ErrClusterDown if the partition has had no leader, or its
// leader no timestamp, for the request timeout.
func (r *request) clusterDown(a *attempt) error {
	switch timeout := r.s.router.Timeout(); {
	case errors.Is(a.err, router.ErrClusterDown) && a.cause != nil:
		return a.cause
	case !errors.Is(a.err, partition.ErrNoTimestamp):
		r.stalled = time.Time{}
	case r.stalled.IsZero():
		r.stalled = time.Now()
	case time.Since(r.stalled) >= timeout:
		return fmt.Errorf("%w: no timestamp from the timestamp oracle within %v", router.ErrClusterDown, router.Waited(r.stalled))
	}
	return nil
}
