package wait

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const (
	// historyMargin is how far before the start of a request its grant is looked for. Timestamps
	// jump ahead when the TSO gets a new leader.
	historyMargin = 10 * time.Second
	// Limits of a page of a lock's history.
	historyItems = 1024
	historyBytes = 1 << 20
)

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
	leader := r.s.router.KnownLeader(r.s.router.Routes().Find(r.acquire))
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
	began, slot := now.Add(-(r.waited() + historyMargin).Milliseconds()), op.Slot(r.acquire.Name)
	query := op.Changes{
		Space: op.SpaceLock, Prefix: r.acquire.Name, Since: began, Limit: historyItems, MaxBytes: historyBytes,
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
	if it.Deleted || string(it.Key) != string(r.acquire.Name) {
		return false
	}
	state, err := op.DecodeLock(it.Value)
	return err != nil || slices.ContainsFunc(state.Holds, func(h op.Hold) bool {
		return h.Token > after && string(h.Owner) == string(r.acquire.Owner)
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
func (r *request) finalOutcome(last *attempt) op.Outcome {
	switch {
	case r.cancelled():
		return r.fail(fmt.Errorf("%w: the wait was cancelled", router.ErrTryAgain))
	case last.sliceEnded:
		return op.Outcome{Result: last.res}
	}
	ctx, cancel := r.afterDeadline()
	defer cancel()
	out := r.s.router.Do(ctx, []op.Op{r.acquire})[0]
	if out.Err != nil {
		// A leader of cluster version 1 grants the lock to a waiter between two of its calls.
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
