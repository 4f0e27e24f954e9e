package wait

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	// finalAttemptTimeout is how long after its deadline a request may still try to take the lock.
	// Clients wait only a little longer for the reply (3 s in package lockrun).
	finalAttemptTimeout = 2500 * time.Millisecond
	// historyMargin is how far before the start of a request its grant is looked for. Timestamps
	// jump ahead when the TSO gets a new leader.
	historyMargin = 10 * time.Second
	// Limits of a page of a lock's history.
	historyItems = 1024
	historyBytes = 1 << 20
)

// Wait acquires a lock, and waits for it in FIFO order until ctx ends with
// context.DeadlineExceeded. A grant that is then in flight is returned. A result without a grant
// means that this call has not acquired the lock and will not; if that is not known, the error is
// router.ErrUncertain.
//
// A leader change does not end the wait, but the request timeout without a leader does. If ctx is
// cancelled, the owner leaves the queue, and a grant that is in flight is released. An owner that
// asks again soon after leaving gets its old position.
func (s *Service) Wait(ctx context.Context, o *op.LockAcquire) op.Outcome {
	got := make(chan op.Outcome, 1)
	s.WaitThen(ctx, o, func(out op.Outcome) { got <- out })
	return <-got
}

// WaitThen is like Wait but does not block. It calls then once, from any goroutine; then must not
// block.
func (s *Service) WaitThen(ctx context.Context, o *op.LockAcquire, then func(op.Outcome)) {
	s.WaitSlice(ctx, o, Slice{}, then)
}

// Slice describes a call that is one part of a client's longer wait.
type Slice struct {
	// Waited is how long ago that wait began. It determines the position in the queue. The lease of a
	// grant may have started at any time since then.
	Waited time.Duration
	// Keep announces another call. After the deadline, the waiter then blocks those behind it for a
	// short time instead of being skipped. It has no effect below cluster version 5.
	Keep bool
}

// WaitSlice is WaitThen for one part of a longer wait.
func (s *Service) WaitSlice(ctx context.Context, o *op.LockAcquire, slice Slice, then func(op.Outcome)) {
	if err := s.deps.CheckDisk(); err != nil {
		s.running.Go(func() { then(s.router.Reacquire(s.ctx, o, err)) })
		return
	}
	var c condition = lockCondition{o}
	if slice.Keep && s.router.Version().Get() >= op.V5 {
		c = keptLockCondition{lockCondition{o}}
	}
	r := s.newRequest(ctx, c, then)
	r.earlier = slice.Waited
	r.enqueue(slice.Waited == 0) // A direct call does not carry the time waited.
}

// Attached reports whether the leader has attached the hold that it granted to an interim request.
func Attached(o *op.LockAcquire, grant *op.Result) bool { return locktable.Attached(o, grant) }

// keptLockCondition is the lockCondition of a Slice with Keep.
type keptLockCondition struct{ lockCondition }

// keepsPosition reports whether a waiter that times out must stay in the queue for its next call.
func keepsPosition(c condition) bool {
	_, kept := c.(keptLockCondition)
	return kept
}

// lockCondition is met when the leader has granted a lock. Package locktable has the queues.
type lockCondition struct{ acquire *op.LockAcquire }

func (c lockCondition) name() op.Name { return c.acquire.Target() }

func (c lockCondition) enter(ctx context.Context, _ *Service, at *partition.Replica, waited time.Duration, then func(op.Result, error)) {
	at.Locks().WaitAsync(ctx, c.acquire, waited, then)
}

func (c lockCondition) leave(_ *Service, at *partition.Replica) {
	at.Locks().Leave(c.acquire.Name, c.acquire.Owner)
}

// release leaves the lock alone if the owner held it before, or has asked for it again since.
func (c lockCondition) release(s *Service, res *op.Result) {
	if !res.Found {
		s.router.DoAsync([]op.Op{op.ReleaseGrant(c.acquire, res, s.router.Version().Get())})
	}
}

// acquire returns the operation of a request for a lock, and nil for any other request. Only a
// request for a lock changes anything, so only its outcome can be uncertain.
func (r *request) acquire() *op.LockAcquire {
	if c, ok := r.condition.(keptLockCondition); ok {
		return c.acquire
	}
	c, _ := r.condition.(lockCondition)
	return c.acquire
}

// finish completes the request. After an uncertain attempt, it reports that the lock was not
// granted only if that attempt has not acquired the lock and no longer can.
func (r *request) finish(out op.Outcome) {
	if r.uncertain && out.Err == nil && !out.Done && (r.mayBeQueued() || r.mayHaveHeld()) {
		out = r.fail(nil)
	}
	r.then(out)
}

// mayBeQueued reports whether an attempt without an answer may still wait at the leader. The queue
// of a node that no longer leads grants nothing.
func (r *request) mayBeQueued() bool {
	if r.lostAt == "" || r.s.deps.Mono() > r.lostUntil {
		return false
	}
	leader := r.s.router.KnownLeader(r.partition())
	return leader == "" || leader == r.lostAt
}

// mayHaveHeld reads the lock's history, and reports whether the owner may have been granted the
// lock during the request. Such a hold has since expired or been released as undelivered.
func (r *request) mayHaveHeld() bool {
	ctx, cancel := r.afterDeadline()
	defer cancel()
	now, err := r.s.router.Now(ctx, 1)
	if err != nil {
		return true
	}
	began, slot := now.Add(-(r.waited() + historyMargin).Milliseconds()), op.Slot(r.acquire().Name)
	query := op.Changes{
		Space: op.SpaceLock, Prefix: r.acquire().Name, Since: began, Limit: historyItems, MaxBytes: historyBytes,
		From: op.Position{Slot: slot}, To: op.Position{Slot: (slot + 1) % op.Slots},
	}
	for {
		page := r.s.router.ChangesUpTo(ctx, &query, now)
		if page.Err != nil || page.Status != op.OK ||
			slices.ContainsFunc(page.Items, func(it op.Item) bool { return r.grantedIn(&it, began) }) {
			return true
		}
		if !page.Found {
			return false
		}
		query.Since = page.TS
	}
}

// grantedIn reports whether a version of a lock may show a grant to the owner after a timestamp.
func (r *request) grantedIn(it *op.Item, after op.Timestamp) bool {
	if it.Deleted || string(it.Key) != string(r.acquire().Name) {
		return false
	}
	state, err := op.DecodeLock(it.Value)
	return err != nil || slices.ContainsFunc(state.Holds, func(h op.Hold) bool {
		return h.Token > after && string(h.Owner) == string(r.acquire().Owner)
	})
}

// afterDeadline returns the context for the requests that determine the outcome of a wait.
func (r *request) afterDeadline() (context.Context, context.CancelFunc) {
	end := time.Now()
	if deadline, ok := r.ctx.Deadline(); ok && deadline.Before(end) {
		end = deadline
	}
	return context.WithDeadline(context.WithoutCancel(r.ctx), end.Add(finalAttemptTimeout))
}

// finalOutcome completes a request whose context ended after its last attempt. If that attempt has
// no result, it tries once to take the lock without waiting, so that the log decides the outcome.
// Only a request for a lock has a deadline.
func (r *request) finalOutcome(last *attempt) op.Outcome {
	switch {
	case r.cancelled():
		return r.fail(errCancelled)
	case last.sliceEnded:
		return op.Outcome{Result: last.res}
	}
	ctx, cancel := r.afterDeadline()
	defer cancel()
	out := r.s.router.Do(ctx, []op.Op{r.acquire()})[0]
	if out.Err != nil {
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
