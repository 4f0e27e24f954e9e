package coord

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// A partition refuses the part of a commit that meets a pessimistic lock. The transaction then waits for its
// turn, without latches and intents, so that it delays neither the holder of the lock nor other clients.

// errNeedsTurn means that the next attempt must wait for its turn.
var errNeedsTurn = errors.New("the transaction must wait for a pessimistic transaction")

// run runs the job, taking turns with pessimistic transactions.
func (x *execution) run(ctx context.Context) (out Outcome, err error) {
	x.c.router.Turns().Run(ctx, func(w router.Wait) router.Attempt {
		x.until = x.until.Add(w.Took)
		err = w.Err
		if err == nil && w.Waited { // Another node may run the attempt.
			err = router.Recheck(ctx)
		}
		if err == nil {
			out, err = x.runAttempts(ctx)
		}
		return router.Attempt{Locked: err == errNeedsTurn, Claims: x.claims, Unchanged: x.unchanged}
	})
	return out, err
}

// lockedNames returns the names whose pessimistic locks have failed an attempt.
func lockedNames(err error) []op.Name {
	if e, ok := errors.AsType[*commit.ConflictError](err); ok && e.Cause == commit.Locked {
		return e.Names
	}
	return nil
}

// passLocks prepares the attempt after one that has met pessimistic locks. It returns errNeedsTurn if that must wait.
func (x *execution) passLocks(locked []op.Name) error {
	if x.locked == nil {
		x.locked = map[string]bool{}
	}
	for _, n := range locked {
		x.locked[keyOf(n)] = true
	}
	if !slices.ContainsFunc(x.claims, locked[0].Equal) { // The retry on a snapshot needs no read intents.
		x.declined |= pathDirect
		return ErrConflict
	}
	if x.job.ofMembers { // The members that write these names wait on their own nodes, and then share a later commit.
		return nil
	}
	return errNeedsTurn
}

// checkStepLocks fails the running step if it has written a name in tx.locked. The error lists all claims of the step.
func (t *tx) checkStepLocks() error {
	if len(t.locked) == 0 || !slices.ContainsFunc(t.set.undoLog, func(e undoEntry) bool { return t.locked[keyOf(e.n.id)] }) {
		return nil
	}
	var claims []op.Name
	for _, e := range t.set.undoLog {
		if e.n.id.Space.HoldsUpWriters() {
			claims = append(claims, e.n.id)
		}
	}
	return commit.Conflict(commit.Locked, claims...)
}

// commitInTurn commits an interactive transaction with intents. Its record admits only one such attempt, so an optimistic
// one takes its turn before it knows of a lock.
func (t *tx) commitInTurn(ctx context.Context) (at op.Timestamp, err error) {
	needsTurn := t.locks == nil && t.set.writes > 0 && t.c.router.WritersWait()
	work := time.Since(t.began)
	t.c.router.Turns().Run(ctx, func(w router.Wait) router.Attempt {
		if needsTurn && !w.Waited {
			return router.Attempt{Locked: true, Claims: t.set.claims()}
		}
		err = w.Err
		if err == nil {
			err = t.checkNewHolds(ctx)
		}
		if err == nil {
			at, err = t.commit(ctx)
		}
		return router.Attempt{Unchanged: errors.Is(err, ErrConflict), Work: work}
	})
	return at, err
}

// claims returns the written names that a pessimistic lock can protect.
func (s *workingSet) claims() (names []op.Name) {
	for _, n := range s.order {
		if n.written && n.id.Space.HoldsUpWriters() {
			names = append(names, n.id)
		}
	}
	return names
}
