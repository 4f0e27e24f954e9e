package locks

import (
	"errors"
	"time"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A client that gives up on a LOCK sends UNLOCK. That UNLOCK can reach the log first: it is urgent, it
// may take another node, and the LOCK may be delayed for any time. It then finds no hold, and raises a
// barrier for the lock and the owner instead.
//
// A LockAcquire carries a timestamp from before its node received the command. The log refuses it if
// the barrier is later. The node then sends it again with a new timestamp, but only if its client is
// still connected. So the barrier stops a request that was given up, and only delays a live one.
//
// A barrier is an idempotency record without a value, and expires. The log therefore also refuses a
// request whose barrier may have expired.

const (
	// SinceAgeMax is the age of op.LockAcquire.Since from which the log refuses a request.
	SinceAgeMax = 5 * time.Minute
	// barrierLifetime is longer, so a barrier outlives every request that it must refuse.
	barrierLifetime = 2 * SinceAgeMax
)

// ErrBarred means that a barrier refuses a LockAcquire. It ends the operation with op.Barred.
var ErrBarred = errors.New("locks: the owner may have given up the request")

// RaiseBarrier raises the barrier for a LockRelease that has found no hold, and returns its timestamp.
func RaiseBarrier(v mvcc.View, o *op.LockRelease) (op.Timestamp, error) {
	expiry := v.Now().Add(barrierLifetime.Milliseconds())
	rec, err := v.Put(op.Barrier(o.Name, o.Owner), mvcc.Record{Type: op.TypeString, ExpireAt: expiry})
	return rec.TS, err
}

// CheckBarrier returns ErrBarred if a barrier refuses o. began is the first timestamp of o's transaction,
// whose own barriers do not count. v is nil if no barrier is stored.
func CheckBarrier(v mvcc.Peeker, o *op.LockAcquire, began op.Timestamp) error {
	if o.Since.Add(SinceAgeMax.Milliseconds()) <= began {
		return ErrBarred
	}
	if v == nil {
		return nil
	}
	barrier, found, err := v.Peek(op.Barrier(o.Name, o.Owner))
	if found && o.Since < barrier.TS && barrier.TS < began {
		return ErrBarred
	}
	return err
}
