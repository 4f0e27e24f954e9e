// Package locks implements the rules of locks as deterministic functions over an mvcc.View: which
// owner gets a lock, with which fencing token, and when a hold ends. The same functions run in a
// log entry, in a Multi and on a transaction's working set.
//
// A held lock has a record whose value is its State. A free lock has no live record. A lock with
// many holders keeps them in a list of further records (see list.go), so the cost of an operation
// does not depend on their number. The records have no expiry: the leader measures leases on its
// monotonic clock and proposes a LockExpire when one ends. The state machine adds the start of each
// lease to the record (see StartLeases), from which a later leader computes the remaining time.
//
// The first grant sets one of three modes, which lasts until the lock is free:
//
//   - exclusive (Permits 1): one holder;
//   - shared (Permits 0): any number of readers;
//   - semaphore (Permits n > 1): up to n holders.
//
// Exclusive and shared mode exclude each other, so a request in the other mode waits. A request
// that specifies a different number of permits (exclusive and shared count as 1) is a Mismatch.
//
// Invariants:
//
//  1. An exclusive holder is the only holder, holders never exceed permits, and no owner holds a
//     lock twice.
//  2. The token of a grant is the operation's timestamp, so the tokens of a lock always increase.
//     There is no counter that a deletion could reset. Only operations that share a timestamp share
//     a token.
//  3. Granted, the timestamp of the latest grant, renewal or extension, identifies the lease. The
//     expiry of an older lease never ends a newer one.
//  4. Acquiring again never shortens a lease. Only LockExtend can, or attaching the hold to a
//     lease of package leases.
//  5. An operation that names a token changes no hold with another token, however late it is applied.
package locks

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// ErrDamaged is returned if the stored state of a lock is invalid or newer than the operation. It
// is a fatal error, never a result.
var ErrDamaged = errors.New("locks: the stored state is damaged")

// Run applies a lock operation. handled is false for any other operation.
func Run(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	switch o := o.(type) {
	case *op.LockAcquire:
		res, err = Acquire(v, o)
	case *op.LockRenew:
		res, err = Renew(v, o)
	case *op.LockRelease:
		res, err = Release(v, o)
	case *op.LockExtend:
		res, err = Extend(v, o)
	case *op.LockBreak:
		res, err = Break(v, o)
	case *op.LockExpire:
		res, err = Expire(v, o)
	case *op.LockInfo:
		res, err = infoFor(v, o)
	case *op.LockInfoAt:
		res, err = Info(v, o.Name, InfoBytesMax)
	case *op.LockImport:
		res, err = Import(v, o)
	case *op.LockHeld:
		res, err = Held(v, o)
	default:
		return op.Result{}, false, nil
	}
	if err != nil {
		return op.Result{}, true, err
	}
	return res, true, nil
}
