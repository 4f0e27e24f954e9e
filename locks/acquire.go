package locks

import (
	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Acquire requests a lock.
//
// An owner that already holds it in the requested mode keeps its token, so a retry is harmless. Its
// lease restarts with the longer of the old and the requested TTL. The remainder of the old lease
// cannot be used instead, because timestamps may run ahead of the leader's monotonic clock.
//
// A sole holder that requests the other of exclusive and shared mode converts the lock. That is a
// new grant with a new token, because a reader that has since left may have used a larger token. It
// also gets the longer TTL.
//
// A request with Replace also gets a new token, in either mode. Requests that name the old token, and
// that may still be in flight, then no longer match the hold.
//
// A request with a lease attaches the owner's hold to that lease, and one without detaches it.
//
// The status is BadSettings without a positive TTL or a lease, or for a shared lock with permits, and
// TooLarge at cluster version 1 if the state would exceed StateBytesMaxV1.
func Acquire(v mvcc.View, o *op.LockAcquire) (op.Result, error) { return acquire(v, o, true) }

// Renew is Acquire restricted to current holders. It is used while the lock has waiters, whom a new
// owner must not overtake.
func Renew(v mvcc.View, o *op.LockRenew) (op.Result, error) {
	return acquire(v, (*op.LockAcquire)(o), false)
}

// acquire adds a new holder only if mayEnter is set.
func acquire(v mvcc.View, o *op.LockAcquire, mayEnter bool) (op.Result, error) {
	if o.TTLMilli < 0 || o.TTLMilli == 0 && o.Lease == 0 || o.Shared && o.Permits > 1 {
		return op.Result{Status: op.BadSettings}, nil
	}
	requested := State{Shared: o.Shared, Permits: max(o.Permits, 1)}
	if o.Shared {
		requested.Permits = 0
	}
	l, h, err := loadHold(v, o.Name, o.Owner)
	switch {
	case err != nil:
		return op.Result{}, err
	case l.Holders() == 0:
		l.State = requested
	case l.capacity() != requested.capacity():
		return op.Result{Status: op.Mismatch}, nil
	case h != nil && (o.Token != 0 || o.Replace) && o.Token != h.Token:
		return op.Result{Status: op.Exists}, nil
	case h != nil:
		return l.reacquire(h, &requested, o)
	}
	if mayEnter && l.admits(&requested) {
		return l.grant(o.Owner, expiry{o.TTLMilli, o.Lease})
	}
	return op.Result{}, nil
}

// expiry says what ends a hold: its own time, the end of a lease, or whichever comes first.
type expiry struct {
	ttlMilli int64
	lease    op.LeaseID
}

// expiryAfter returns the expiry of a hold after its owner's request o.
func expiryAfter(h *foundHold, o *op.LockAcquire) expiry {
	switch {
	case o.Lease == 0:
		return expiry{ttlMilli: max(h.TTLMilli, o.TTLMilli)}
	case o.TTLMilli == 0:
		return expiry{lease: o.Lease}
	case h.TTLMilli == 0: // A request for an interim hold must not give an attached hold a time limit.
		return expiry{lease: h.Lease}
	}
	return expiry{max(h.TTLMilli, o.TTLMilli), h.Lease}
}

// reacquire handles a request by the owner of h.
func (l *lock) reacquire(h *foundHold, requested *State, o *op.LockAcquire) (res op.Result, err error) {
	e, sameMode := expiryAfter(h, o), l.Shared == requested.Shared
	if invariants.Enabled {
		l.assertNotShortened(h, e)
	}
	switch {
	case sameMode && !o.Replace:
		res, err = l.restartLease(h, e)
	case sameMode || l.Holders() == 1:
		err = l.remove(h, op.EndUnlock)
		if err == nil {
			l.Shared, l.Permits = requested.Shared, requested.Permits
			res, err = l.grant(h.Owner, e)
		}
	}
	res.Found = err == nil && res.Status == op.OK
	return res, err
}

// capacity returns the number of permits of a mode. Every request for a held lock must specify the
// same number.
func (s *State) capacity() uint32 { return max(s.Permits, 1) }

// admits reports whether the lock has room for another holder in the requested mode.
func (s *State) admits(requested *State) bool {
	if s.Shared || requested.Shared {
		return s.Shared && requested.Shared
	}
	return uint64(s.Holders()) < uint64(s.Permits)
}

// grant adds an owner to the holders.
func (l *lock) grant(owner []byte, e expiry) (op.Result, error) {
	now := l.v.Now()
	if err := l.add(op.Hold{Owner: owner, Token: now, Granted: now, TTLMilli: e.ttlMilli, Lease: e.lease}); err != nil {
		return op.Result{}, err
	}
	if l.tooLargeV1() {
		return op.Result{Status: op.TooLarge}, nil
	}
	return op.GrantOf(now), l.save()
}

// restartLease gives a hold a new lease.
func (l *lock) restartLease(h *foundHold, e expiry) (op.Result, error) {
	h.Granted, h.TTLMilli, h.Lease, h.Started = l.v.Now(), e.ttlMilli, e.lease, 0
	if err := l.update(h); err != nil {
		return op.Result{}, err
	}
	return op.GrantOf(h.Token), l.save()
}
