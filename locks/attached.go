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

// Timer is a View that knows whether the time of a hold has run out.
type Timer interface {
	RunOut(lock []byte, h *Hold) bool
}

// Held reports whether a token holds a lock. If v is a Timer, a hold whose time has run out does not
// count, although its LockExpire has not been applied yet.
func Held(v mvcc.View, o *op.LockHeld) (op.Result, error) {
	l, err := load(v, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	l.v = peeking(v)
	h, err := l.findToken(o.Token)
	if timer, ok := v.(Timer); ok && h != nil && h.TTLMilli > 0 {
		return op.Result{Done: !timer.RunOut(o.Name, h)}, nil
	}
	return op.Result{Done: h != nil}, err
}

// findToken returns the hold with a token, or nil. The list is in token order.
func (l *lock) findToken(token op.Timestamp) (*Hold, error) {
	for i := range l.Holds {
		if l.Holds[i].Token == token {
			return &l.Holds[i], nil
		}
	}
	owner := l.list.first
	for range l.list.count {
		h, err := l.linked(owner)
		if err != nil || h.Token > token {
			return nil, err
		}
		if owner = h.next; h.Token == token {
			return &h.Hold, nil
		}
	}
	return nil, nil
}
