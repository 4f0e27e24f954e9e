package locks

import (
	"cmp"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Release removes an owner's hold. Removing the last hold frees the lock.
func Release(v mvcc.View, o *op.LockRelease) (op.Result, error) {
	return releaseOwner(v, o.Name, o.Owner, o.Token, op.EndUnlock)
}

func releaseOwner(v mvcc.View, name, owner []byte, token op.Timestamp, cause op.EndCause) (op.Result, error) {
	l, h, err := loadHold(v, name, owner)
	if !h.matches(token) {
		return op.Result{}, err
	}
	return l.release(h, cause)
}

// matches reports whether the hold exists and has a token. The token 0 matches every hold.
func (h *foundHold) matches(token op.Timestamp) bool {
	return h != nil && (token == 0 || token == h.Token)
}

// Extend sets an owner's lease to end TTLMilli from now, which may shorten it. It detaches the
// hold from a shared lease. The status is BadSettings if TTLMilli is not positive.
func Extend(v mvcc.View, o *op.LockExtend) (op.Result, error) {
	if o.TTLMilli <= 0 {
		return op.Result{Status: op.BadSettings}, nil
	}
	l, h, err := loadHold(v, o.Name, o.Owner)
	if !h.matches(o.Token) {
		return op.Result{}, err
	}
	return l.restartLease(h, expiry{ttlMilli: o.TTLMilli})
}

// Break forcibly removes one holder or all holders.
func Break(v mvcc.View, o *op.LockBreak) (op.Result, error) {
	if !o.AnyOwner {
		res, err := releaseOwner(v, o.Name, o.Owner, o.Token, op.EndBreak)
		if res.Done {
			res.SetCount(1)
		}
		return res, err
	}
	l, err := load(v, o.Name)
	holders := l.Holders()
	if err != nil || holders == 0 {
		return op.Result{}, err
	}
	l.State = State{}
	l.endings.addRest(op.EndBreak)
	res := op.Result{Done: true}
	res.SetCount(int64(holders))
	return res, l.save()
}

// Expire removes a hold whose lease has ended. A hold that was renewed, extended or granted again
// after the leader proposed the expiry has a different Granted timestamp, and stays. If the lease
// belongs to a stale holder record, Expire deletes that record and the result is not Done.
func Expire(v mvcc.View, o *op.LockExpire) (op.Result, error) {
	l, h, err := loadHold(v, o.Name, o.Owner)
	switch {
	case h != nil && h.Granted == o.Granted:
		return l.release(h, cmp.Or(o.Cause, op.EndExpiry))
	case err != nil || l.usesV1():
		return op.Result{}, err
	}
	stale, found, err := l.readHolder(o.Owner)
	if found && stale.Granted == o.Granted {
		_, err = v.Delete(op.Holder(o.Name, o.Owner))
	}
	return op.Result{}, err
}

func (l *lock) release(h *foundHold, cause op.EndCause) (op.Result, error) {
	if err := l.remove(h, cause); err != nil {
		return op.Result{}, err
	}
	return op.Result{Done: true}, l.save()
}
