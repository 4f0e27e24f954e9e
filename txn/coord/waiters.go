package coord

import (
	"context"

	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// A lock's leader keeps a LockAcquire from overtaking the lock's waiters (see package locktable). A
// transaction on a snapshot runs the LockAcquire here, and the leader sees only the resulting write.
// Such a transaction therefore asks the leader for the waiters itself.
//
// A waiter that arrives after that question is concurrent with the request that commits, and so may
// be ordered behind it. An interactive transaction commits in a later request, and asks again then.

// behindWaiters returns o, or the LockRenew that replaces a LockAcquire for a lock with waiters.
func (t *tx) behindWaiters(ctx context.Context, o op.Op) (op.Op, error) {
	acquire, ok := o.(*op.LockAcquire)
	if !ok {
		return o, nil
	}
	awaited, err := t.awaited(ctx, acquire.Name)
	if awaited != nil {
		return new(op.LockRenew(*acquire)), nil
	}
	return o, err
}

// noteNewHold records the lock for checkNewHolds if an operation has added a holder.
func (t *tx) noteNewHold(o op.Op, res *op.Result) {
	if t.interactive && o.Kind() == op.KindLock && res.Done && !res.Found {
		t.newHolds = append(t.newHolds, o.Target().Key)
	}
}

// checkNewHolds returns ErrConflict if a lock to which the transaction adds a holder has waiters.
func (t *tx) checkNewHolds(ctx context.Context) error {
	awaited, err := t.awaited(ctx, t.newHolds...)
	if awaited != nil {
		return commit.Conflict(commit.Awaited, *awaited)
	}
	return err
}

// awaited returns one of the locks that has a waiter now, or nil. It returns ErrConflict if a grant to
// the last waiters is in flight, because that grant changes a lock that the transaction has read.
func (t *tx) awaited(ctx context.Context, locks ...[]byte) (*op.Name, error) {
	if len(locks) == 0 {
		return nil, nil
	}
	ops := make([]op.Op, len(locks))
	for i, name := range locks {
		ops[i] = &op.LockQueue{Name: name, Limit: 1}
	}
	for i, out := range t.c.router.Do(ctx, ops) {
		switch {
		case out.Err != nil:
			return nil, out.Err
		case len(out.Sub) > 0:
			return new(op.Lock(locks[i])), nil
		case out.PendingGrants() > 0 || out.Status != op.OK:
			return nil, commit.Conflict(commit.Changing, op.Lock(locks[i]))
		}
	}
	return nil, nil
}
