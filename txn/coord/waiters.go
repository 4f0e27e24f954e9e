package coord

import (
	"context"

	"kahuna/internal/op"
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
	waiters, err := t.hasWaiters(ctx, acquire.Name)
	if waiters {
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
	waiters, err := t.hasWaiters(ctx, t.newHolds...)
	if waiters {
		return ErrConflict
	}
	return err
}

// hasWaiters reports whether one of the locks has a waiter now. It returns ErrConflict if a grant to
// the last waiters is in flight, because that grant changes a lock that the transaction has read.
func (t *tx) hasWaiters(ctx context.Context, locks ...[]byte) (bool, error) {
	if len(locks) == 0 {
		return false, nil
	}
	ops := make([]op.Op, len(locks))
	for i, name := range locks {
		ops[i] = &op.LockQueue{Name: name, Limit: 1}
	}
	for _, out := range t.c.router.Do(ctx, ops) {
		switch {
		case out.Err != nil:
			return false, out.Err
		case len(out.Sub) > 0:
			return true, nil
		case out.Int > 0 || out.Status != op.OK:
			return false, ErrConflict
		}
	}
	return false, nil
}
