package locks

import (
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
// The status is BadSettings for a TTL that is not positive or a shared lock with permits, and
// TooLarge if the state would exceed StateBytesMax.
func Acquire(v mvcc.View, o *op.LockAcquire) (op.Result, error) { return acquire(v, o, true) }

// Renew is Acquire restricted to current holders. It is used while the lock has waiters, whom a new
// owner must not overtake.
func Renew(v mvcc.View, o *op.LockRenew) (op.Result, error) {
	return acquire(v, &op.LockAcquire{Name: o.Name, Owner: o.Owner, TTLMilli: o.TTLMilli, Shared: o.Shared, Permits: o.Permits}, false)
}

// acquire adds a new holder only if mayEnter is set.
func acquire(v mvcc.View, o *op.LockAcquire, mayEnter bool) (op.Result, error) {
	if o.TTLMilli <= 0 || o.Shared && o.Permits > 1 {
		return op.Result{Status: op.BadSettings}, nil
	}
	requested := op.LockState{Shared: o.Shared, Permits: max(o.Permits, 1)}
	if o.Shared {
		requested.Permits = 0
	}
	s, held, err := load(v, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	if !held && mayEnter {
		return grant(v, o, &requested, o.TTLMilli)
	}
	if held && capacity(&s) != capacity(&requested) {
		return op.Result{Status: op.Mismatch}, nil
	}
	if i := holdOf(&s, o.Owner); i >= 0 {
		return reacquire(v, o, &s, &requested, i)
	}
	if mayEnter && admits(&s, &requested) {
		return grant(v, o, &s, o.TTLMilli)
	}
	return op.Result{}, nil
}

// reacquire handles a request by the owner of hold i.
func reacquire(v mvcc.View, o *op.LockAcquire, s, requested *op.LockState, i int) (res op.Result, err error) {
	h := &s.Holds[i]
	switch {
	case s.Shared == requested.Shared:
		res, err = restartLease(v, o.Name, s, h, max(h.TTLMilli, o.TTLMilli))
	case len(s.Holds) == 1:
		res, err = grant(v, o, requested, max(h.TTLMilli, o.TTLMilli))
	}
	res.Found = err == nil && res.Status == op.OK
	return res, err
}

// capacity returns the number of permits of a mode. Every request for a held lock must specify the
// same number.
func capacity(s *op.LockState) uint32 { return max(s.Permits, 1) }

// admits reports whether a held lock has room for another holder in the requested mode.
func admits(s, requested *op.LockState) bool {
	if s.Shared || requested.Shared {
		return s.Shared && requested.Shared
	}
	return uint64(len(s.Holds)) < uint64(s.Permits)
}

// grant adds the owner to the holders of s.
func grant(v mvcc.View, o *op.LockAcquire, s *op.LockState, ttlMilli int64) (op.Result, error) {
	now := v.Now()
	s.Holds = append(s.Holds, op.Hold{Owner: o.Owner, Token: now, Granted: now, TTLMilli: ttlMilli})
	state := op.AppendLock(nil, s)
	if len(state) > StateBytesMax {
		return op.Result{Status: op.TooLarge}, nil
	}
	if err := put(v, o.Name, state); err != nil {
		return op.Result{}, err
	}
	return op.Result{Done: true, Int: int64(now)}, nil
}

// restartLease restarts the lease of hold h of s.
func restartLease(v mvcc.View, name []byte, s *op.LockState, h *op.Hold, ttlMilli int64) (op.Result, error) {
	h.Granted, h.TTLMilli = v.Now(), ttlMilli
	if err := save(v, name, s); err != nil {
		return op.Result{}, err
	}
	return op.Result{Done: true, Int: int64(h.Token)}, nil
}
