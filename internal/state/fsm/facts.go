package fsm

import (
	"bytes"

	"kahuna/internal/base/invariants"
	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/internal/state/leases"
	"kahuna/locks"
	"kahuna/mvcc"
)

// This file is the state machine's part of package guard.

// passGuard returns the result of an op.Guard. The leader has checked those of a Multi for this entry's timestamps, which
// proves nothing about a transaction that commits later.
func (a *applier) passGuard() op.Result {
	if a.cause.Kind() != op.KindMulti {
		return op.Result{Status: op.Unsupported}
	}
	return op.Result{Done: true}
}

// markFact sets TS in the result of a grant, an extension or a true precondition, which makes it a fact for guard.Facts.
// An assertion also gets the remaining time of its hold. The result of a Prepare is no fact, because its transaction may
// abort. A single partition has no use for facts.
func (a *applier) markFact(v leaseView, o op.Op, res *op.Result) error {
	guardsApply := a.next.Version >= op.V9 && !a.next.Whole()
	tookEffect := res.Done && a.cause.Kind() != op.KindPrepare
	if !guardsApply || !tookEffect {
		return nil
	}
	switch o := o.(type) {
	case *op.LockAcquire, *op.LockRenew, *op.LockExtend, *op.LeaseAttach, *op.LeaseHeld:
		res.TS = v.Now()
	case *op.LockHeld:
		if !o.Asserted || len(o.Owner) > 0 { // With an owner, it passes intents.
			return nil
		}
		hold, err := locks.HoldOf(v, &op.LockHeld{Name: o.Name, Token: o.Token, Owner: res.Value})
		if hold == nil {
			return err
		}
		res.TS = v.Now()
		res.SetTTLMilli(a.next.Leases.Remaining(o.Name, hold))
	}
	return nil
}

// noteRewrite keeps the writes of locks and leases for assertAnnounced.
func (a *applier) noteRewrite(r mvcc.Rewrite) {
	if isTimed(r.Name.Space) || r.Name.Space == op.SpaceAttach {
		r.Name, r.Old.Value, r.New.Value = r.Name.Clone(), bytes.Clone(r.Old.Value), bytes.Clone(r.New.Value)
		a.rewrites = append(a.rewrites, r)
	}
}

// assertAnnounced checks that an operation announces each change that it has made to a hold, a lock or a lease. An intent
// counts as a change, so its resolution does not.
func (a *applier) assertAnnounced(o op.Op) {
	rewrites := a.rewrites
	a.rewrites = nil
	if len(rewrites) == 0 || o.Kind() == op.KindResolve {
		return
	}
	var notice guard.Notice
	notice.Add(o, 0)
	assertCovers(&notice, o.Kind(), rewrites)
}

// assertCovers checks that the notice of an operation announces its rewrites.
func assertCovers(notice *guard.Notice, cause op.Kind, rewrites []mvcc.Rewrite) {
	byLock := map[string][]mvcc.Rewrite{}
	for _, r := range rewrites {
		switch {
		case notice.Announces(guard.CellOf(r.Name.Key)):
		case r.Name.Space == op.SpaceLock || r.Name.Space == op.SpaceHold:
			byLock[string(r.Name.Key)] = append(byLock[string(r.Name.Key)], r)
		case leases.Disturbs(&r) && !notice.Announces(guard.SubCell(r.Name.Key, r.Name.Sub)):
			invariants.Failf("%s has changed lease %s without announcing it", cause.Info().Name, r.Name.Key)
		}
	}
	for lock, rewrites := range byLock {
		owners, others := locks.DisturbedHolds(rewrites)
		if others {
			invariants.Failf("%s has dropped the holder list of lock %q without announcing it", cause.Info().Name, lock)
		}
		for _, owner := range owners {
			if !notice.Announces(guard.SubCell([]byte(lock), []byte(owner))) {
				invariants.Failf("%s has changed the hold of %q on lock %q without announcing it", cause.Info().Name, owner, lock)
			}
		}
	}
}
