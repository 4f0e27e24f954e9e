package lockwait

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// request is one Wait call. It makes one attempt at a time.
type request struct {
	s       *Service
	ctx     context.Context
	acquire *op.LockAcquire
	then    func(op.Outcome)
	started time.Duration // On the monotonic clock.
	backoff time.Duration // The pause before the next attempt.
	intents router.IntentResolver

	// direct makes the next attempt a direct call, because the leader may not support
	// subscriptions.
	direct bool
	// uncertain records that a grant may have been proposed and its outcome is unknown.
	uncertain bool
	// queued is the last attempt that kept its position in a queue, and so may still be granted.
	queued *attempt
}

// attempt is the outcome of waiting at one leader.
type attempt struct {
	res op.Result
	err error
	// sliceEnded reports that only a slice of the wait is over, and the leader keeps the position.
	sliceEnded bool
	// dequeue, if not nil, removes the owner from that leader's queue.
	dequeue func()
}

func (a *attempt) leave() {
	if a.dequeue != nil {
		a.dequeue()
	}
}

func (r *request) waited() time.Duration { return r.s.deps.Mono() - r.started }

// remaining returns the time until the deadline, and at least a millisecond.
func (r *request) remaining() time.Duration {
	if deadline, ok := r.ctx.Deadline(); ok {
		return max(time.Until(deadline), time.Millisecond)
	}
	return unboundedWait
}

// enqueue starts an attempt at the current leader. It does not block.
func (r *request) enqueue(first bool) {
	id := r.s.router.Routes().Find(r.acquire)
	if replica := r.s.deps.Replica(id); replica != nil && replica.Leads() {
		r.enqueueLocal(replica)
		return
	}
	switch node := r.s.router.RemoteLeader(id); {
	case node == "":
		r.finishAsync(&attempt{err: partition.ErrNotLeader})
	case r.direct || first && r.s.directCalls.Load() < directCallsMax:
		r.direct = false
		r.s.running.Go(func() { r.finishAttempt(r.callLeader(node, id)) })
	default:
		r.s.client.enqueue(node, id, r)
	}
}

func (r *request) enqueueLocal(replica *partition.Replica) {
	replica.WaitAsync(r.ctx, r.acquire, r.waited(), func(res op.Result, err error) {
		if granted(&res, err) {
			r.then(op.Outcome{Result: res})
			return
		}
		r.finishAsync(&attempt{res: res, err: err, dequeue: func() { replica.Leave(r.acquire.Name, r.acquire.Owner) }})
	})
}

func granted(res *op.Result, err error) bool {
	return err == nil && res.Done && !res.Status.Retryable()
}

// callLeader waits for one slice in a direct call. If the request is cancelled, it removes the
// owner from the queue and releases a grant that was in flight.
func (r *request) callLeader(node string, id uint32) *attempt {
	s, req := r.s, waitRequest{partition: id, timeout: min(waitSlice, r.remaining()), acquire: r.acquire}
	s.directCalls.Add(1)
	defer s.directCalls.Add(-1)
	// The call outlives the slice and the request, because a grant may be on its way.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), req.timeout+s.router.Timeout())
	defer cancel()
	defer context.AfterFunc(r.ctx, func() {
		if r.cancelled() {
			notify(s, cancelMethod, node, op.Append(nil, r.acquire))
			time.AfterFunc(s.router.AttemptTimeout(), cancel) // In case the leader does not act on it.
		}
	})()
	a := &attempt{dequeue: func() { notify(s, leaveMethod, node, leaveRequest{id, r.acquire}) }}
	resp, err := waitMethod.Call(ctx, s.deps.Endpoint, node, req)
	if err != nil {
		s.router.SetHint(id, "")
		a.err = callError(err, !errors.Is(err, raftgroup.ErrUnreachable))
		return a
	}
	res, err := s.decodeResult(id, node, resp)
	switch {
	case err != nil:
		a.err = err
	case r.cancelled():
		releaseUndelivered(s.router, r.acquire, &res)
		a.err = r.ctx.Err()
	default:
		a.res, a.sliceEnded = res, r.stillWaiting(&res)
	}
	return a
}

// callError classifies a failed RPC by whether the leader may have received the request.
func callError(err error, mayHaveArrived bool) error {
	if mayHaveArrived {
		return fmt.Errorf("%w: %w", partition.ErrUncertain, err)
	}
	return fmt.Errorf("%w: %w", partition.ErrNotLeader, err)
}

// notify sends a request in the background and ignores failures. If a leaveRequest is lost, the
// leader skips the waiter a little later.
func notify[Req any](s *Service, m rpc.Method[Req, rpc.Empty], node string, req Req) {
	s.running.Go(func() {
		ctx, cancel := context.WithTimeout(s.ctx, s.router.AttemptTimeout())
		defer cancel()
		_, _ = m.Call(ctx, s.deps.Endpoint, node, req)
	})
}

func (s *Service) decodeResult(id uint32, node string, encoded []byte) (op.Result, error) {
	results, err := s.router.DecodeResponse(id, node, encoded, 1)
	if err != nil {
		return op.Result{}, err
	}
	return results[0], nil
}

func (r *request) cancelled() bool { return errors.Is(r.ctx.Err(), context.Canceled) }

// stillWaiting reports whether the leader's timeout ended an attempt before the request's deadline.
func (r *request) stillWaiting(res *op.Result) bool { return timedOut(res) && r.ctx.Err() == nil }

// timedOut reports whether a result is that of a waiter whose time at the leader is over.
func timedOut(res *op.Result) bool { return res.Status == op.OK && !res.Done && !res.Found }

func (r *request) finishAsync(a *attempt) { r.s.running.Go(func() { r.finishAttempt(a) }) }

// finishAttempt completes the request or starts its next attempt.
func (r *request) finishAttempt(a *attempt) {
	if out, done := r.evaluate(a); done {
		r.then(out)
		return
	}
	if a.sliceEnded {
		r.queued = a
	}
	if !clock.Pause(r.ctx, r.backoff) || r.ctx.Err() != nil {
		a.leave()
		if r.queued != nil && r.queued != a {
			r.queued.leave()
		}
		r.then(r.finalOutcome(a))
		return
	}
	r.backoff = min(2*r.backoff, router.BackoffMax)
	r.enqueue(false)
}

// evaluate returns the outcome of the request, or false if it needs another attempt.
func (r *request) evaluate(a *attempt) (out op.Outcome, done bool) {
	if a.err == nil && !a.res.Status.Retryable() {
		if !a.sliceEnded && !a.res.Done && !a.res.Found {
			a.leave()
		}
		return op.Outcome{Result: a.res}, !a.sliceEnded
	}
	switch {
	case a.err == nil && a.res.Status == op.Moved:
		if replica := r.s.deps.Replica(r.s.router.Routes().Find(r.acquire)); replica != nil {
			r.s.router.Learn(replica)
		}
	case a.err == nil && a.res.Status == op.Blocked:
		_, _ = r.intents.Resolve(r.ctx, r.s.router, a.res.Intent) // If this fails, the next attempt meets the intent again.
	case errors.Is(a.err, partition.ErrUncertain):
		r.uncertain = true
	case errors.Is(a.err, partition.ErrTooManyWaiters):
		return r.fail(fmt.Errorf("%w: too many owners wait for this lock or at its leader; "+
			"retry later, or raise lock-waiters-max or waiters-max", router.ErrTryAgain)), true
	}
	if errors.Is(a.err, partition.ErrStopped) || r.s.ctx.Err() != nil {
		return r.fail(fmt.Errorf("%w: the node is stopping", router.ErrTryAgain)), true
	}
	return out, false
}

// finalOutcome completes a request whose context ended after its last attempt. If that attempt has
// no result, it tries once to take the lock without waiting, so that the log decides the outcome.
func (r *request) finalOutcome(last *attempt) op.Outcome {
	switch {
	case r.cancelled():
		return r.fail(fmt.Errorf("%w: the wait was cancelled", router.ErrTryAgain))
	case last.sliceEnded:
		return op.Outcome{Result: last.res}
	}
	deadline, _ := r.ctx.Deadline()
	ctx, cancel := context.WithDeadline(context.WithoutCancel(r.ctx), deadline.Add(finalAttemptTimeout))
	defer cancel()
	out := r.s.router.Do(ctx, []op.Op{r.acquire})[0]
	if out.Err != nil {
		r.uncertain = r.uncertain || r.queued != nil
		return r.fail(out.Err)
	}
	return out
}

// fail returns an outcome with err, or with ErrUncertain if the lock may have been granted.
func (r *request) fail(err error) op.Outcome {
	if r.uncertain {
		err = fmt.Errorf("%w: the lock may have been granted; ask again with the same owner", router.ErrUncertain)
	}
	return op.Outcome{Err: err}
}
