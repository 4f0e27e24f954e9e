package coord

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/locks"
	"kahuna/txn/commit"
)

// The preconditions IFHELD and LEASE only read their lock or lease, so they can run at the leader and in a step, unlike
// the operations that change one. The commit then validates that read like any other, which is cheapest. But an extension
// of the lock fails that validation. An interactive transaction, and a job that has conflicted, therefore defer IFHELD: their
// commit asks the lock's partition whether the token still holds the lock.

// takesPrecondition reports whether o is a precondition that can run at the leader or in a step. No latch holds up the
// changes of a lock or a lease, so a job that keeps conflicting there runs alone on a snapshot instead.
func (t *tx) takesPrecondition(o op.Op) bool {
	conflicting := t.steps != nil && t.steps.attempt > 1 || t.steps == nil && t.leader.conflicts > 1
	return (o.Kind() == op.KindLockHeld || o.Kind() == op.KindLeaseAttach) && !conflicting
}

// heldLock identifies an op.LockHeld.
type heldLock struct {
	name  string
	token op.Timestamp
}

// deferHold runs IFHELD without adding the lock to the working set. Unless it has decided, the caller must read the lock.
func (t *tx) deferHold(ctx context.Context, precondition op.Op) (held, decided bool, err error) {
	o, ok := precondition.(*op.LockHeld)
	if !ok || !t.defersHolds || t.set.find(o.Target()) != nil {
		return false, false, nil
	}
	if t.holds[heldLock{string(o.Name), o.Token}] != nil {
		return true, true, nil
	}
	if t.locks != nil { // A pessimistic transaction reads the latest versions.
		if err := t.advanceToNow(ctx); err != nil {
			return false, false, err
		}
	}
	hold, version, err := t.holdInSnapshot(ctx, o)
	if err != nil || hold == nil {
		// Another transaction may still commit the grant of a token that is newer than the lock's version.
		return false, version >= o.Token, err
	}
	return true, true, t.addHold(o, hold.Owner)
}

// addHold makes a hold a condition of the commit.
func (t *tx) addHold(o *op.LockHeld, owner []byte) error {
	if t.holds == nil {
		t.holds = map[heldLock]*op.LockHeld{}
	}
	check := *o
	check.Owner = slices.Clone(owner)
	id := heldLock{string(o.Name), o.Token}
	if t.holds[id] == nil {
		t.set.bytes += nameBytes + 2*len(o.Name) + len(check.Owner)
	}
	t.holds[id] = &check
	return t.set.checkLimits()
}

// deferredHolds returns the conditions for commit.Buffered.Holds. If a lock has joined the working set after its
// condition, the commit validates its version, so the condition only needs to be true in the snapshot.
func (t *tx) deferredHolds(ctx context.Context) (holds []op.Op, err error) {
	for _, o := range t.holds {
		if t.set.find(o.Target()) == nil {
			holds = append(holds, o)
			continue
		}
		if err := t.takeSnapshot(ctx); err != nil {
			return nil, err
		}
		cause := commit.HoldEnded
		if o.Asserted { // The hold may be newer than the snapshot.
			cause = commit.Changed
		}
		if hold, _, err := t.holdInSnapshot(ctx, o); err != nil || hold == nil {
			return nil, cmp.Or(err, commit.Conflict(cause, o.Target()))
		}
	}
	return holds, nil
}

// holdInSnapshot returns the hold of IFHELD in the snapshot alone, or nil, and the timestamp of the lock's version there.
func (t *tx) holdInSnapshot(ctx context.Context, o *op.LockHeld) (hold *locks.Hold, version op.Timestamp, err error) {
	scratch := t.c.newTx(t.snap, time.Now())
	lock, err := scratch.touch(ctx, o.Target())
	if err != nil {
		return nil, 0, err
	}
	hold, err = locks.HoldOf(view{t: scratch, ctx: ctx, now: t.snap}, o)
	return hold, lock.seen.TS, err
}

// checkInStep runs a precondition of a step. A step whose precondition does not hold for certain runs alone, where
// the state machine decides with its lease clock and its exact count of attachments.
func (t *tx) checkInStep(ctx context.Context, o op.Op) (op.Result, error) {
	t.prefetchFor(ctx, o)
	if o.Kind() == op.KindLockHeld {
		if _, err := t.touch(ctx, o.Target()); err != nil { // This moves the clock beyond the lock's grants.
			return op.Result{}, err
		}
	}
	if attach, ok := o.(*op.LeaseAttach); ok {
		counted := *attach
		counted.Ahead = stepWritesMax // The counter lacks the attachments of this commit, and perhaps of the previous one.
		o = &counted
	}
	res, err := fsm.RunOn(view{t: t, ctx: ctx, now: t.clock()}, o)
	if err == nil && !res.Done {
		err = errRunsAlone
	}
	return res, err
}

// RunOut implements locks.Timer for a step, by cluster time. The commit must precede the end of the hold.
func (v view) RunOut(_ []byte, h *locks.Hold) bool {
	if v.t.steps == nil {
		return false
	}
	end := h.Granted.Add(h.TTLMilli)
	v.t.set.expireAt(end)
	return end <= v.t.clock()
}

// prefetchFor reads the names of a precondition with one request. The other steps are likely to have similar ones, so
// for the first precondition of each kind it also reads those that they would need: every expected key as a lock, or
// its attachment to the same lease.
func (t *tx) prefetchFor(ctx context.Context, o op.Op) {
	if _, known := t.set.prefetched[keyOf(o.Target())]; known || len(t.set.prefetched) == 0 {
		return
	}
	names, similar := []op.Name{o.Target()}, func(n op.Name) op.Name { return op.Lock(n.Key) }
	if attach, ok := o.(*op.LeaseAttach); ok {
		similar = attach.ID.Attachment
		names = append(names, attach.ID.Counter(), similar(attach.Name))
	}
	if !slices.Contains(t.steps.prefetchedFor, o.Kind()) {
		t.steps.prefetchedFor = append(t.steps.prefetchedFor, o.Kind())
		for _, p := range t.set.prefetched {
			if p.id.Space == op.SpaceKey {
				names = append(names, similar(p.id))
			}
		}
	}
	maps.Copy(t.set.prefetched, t.c.prefetch(ctx, t.snap, names))
}
