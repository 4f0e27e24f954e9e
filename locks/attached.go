package locks

import (
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Attached reports whether an owner holds a lock under a lease.
func Attached(v mvcc.View, name, owner []byte, id op.LeaseID) (bool, error) {
	_, h, err := loadHold(v, name, owner)
	return h != nil && h.Lease == id, err
}

// ReleaseAttached removes an owner's hold if it is attached to a lease, and reports whether it was.
// It also deletes a stale holder record of that lease.
func ReleaseAttached(v mvcc.View, name, owner []byte, id op.LeaseID, cause op.EndCause) (released bool, err error) {
	l, h, err := loadHold(v, name, owner)
	if err != nil {
		return false, err
	}
	released = h != nil && h.Lease == id
	if released {
		_, err = l.release(h, cause)
	}
	if err != nil || h != nil && h.index < 0 {
		return released, err
	}
	return released, l.deleteStale(owner, id)
}

// deleteStale deletes the holder record of an owner who is not in the list, if it has the lease. Such
// a record has no time after which the leader would delete it.
func (l *lock) deleteStale(owner []byte, id op.LeaseID) error {
	stale, found, err := l.readHolder(owner)
	if found && stale.Lease == id {
		_, err = l.v.Delete(op.Holder(l.name, owner))
	}
	return err
}
