package coord

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// A partition refuses the part of a commit that meets a pessimistic lock. The transaction then waits for its
// router.Turn, without latches and intents, so that it delays neither the holder of the lock nor other clients.

// lockedNames returns the names whose pessimistic locks have failed an attempt.
func lockedNames(err error) []op.Name {
	if e, ok := errors.AsType[*commit.ConflictError](err); ok && e.Cause == commit.Locked {
		return e.Names
	}
	return nil
}

// passLocks prepares the attempt after one that has met pessimistic locks. It returns ErrConflict if that needs no wait.
func (x *execution) passLocks(ctx context.Context, locked []op.Name) error {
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
	if x.turn == nil {
		x.turn = x.c.router.NewTurn()
		if x.job.BeforeWait != nil {
			x.job.BeforeWait()
		}
	}
	asked := time.Now()
	err := x.turn.Await(ctx, x.claims)
	x.until = x.until.Add(time.Since(asked))
	return err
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

// commitInTurn commits an interactive transaction. Its record admits only one attempt, so an optimistic one takes its
// turn before it knows of a lock.
func (t *tx) commitInTurn(ctx context.Context) (op.Timestamp, error) {
	if t.locks != nil || t.set.writes == 0 || !t.c.router.WritersWait() {
		return t.commit(ctx)
	}
	turn, work := t.c.router.NewTurn(), time.Since(t.began)
	defer turn.End()
	if err := turn.Await(ctx, t.set.claims()); err != nil {
		return 0, err
	}
	at, err := t.commit(ctx)
	if errors.Is(err, ErrConflict) {
		turn.EndForRetry(work)
	}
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
