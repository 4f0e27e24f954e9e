package locks

import (
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Release removes an owner's hold. Removing the last hold frees the lock.
func Release(v mvcc.View, o *op.LockRelease) (op.Result, error) {
	s, _, err := load(v, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	i := holdOf(&s, o.Owner)
	if i < 0 {
		return op.Result{}, nil
	}
	return removeHold(v, o.Name, &s, i)
}

// Extend sets an owner's lease to end TTLMilli from now, which may shorten it. The status is
// BadSettings if TTLMilli is not positive.
func Extend(v mvcc.View, o *op.LockExtend) (op.Result, error) {
	if o.TTLMilli <= 0 {
		return op.Result{Status: op.BadSettings}, nil
	}
	s, _, err := load(v, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	i := holdOf(&s, o.Owner)
	if i < 0 {
		return op.Result{}, nil
	}
	return restartLease(v, o.Name, &s, &s.Holds[i], o.TTLMilli)
}

// Break forcibly removes one holder or all holders.
func Break(v mvcc.View, o *op.LockBreak) (op.Result, error) {
	s, held, err := load(v, o.Name)
	if err != nil || !held {
		return op.Result{}, err
	}
	before := len(s.Holds)
	if o.AnyOwner {
		s.Holds = nil
	} else if i := holdOf(&s, o.Owner); i >= 0 {
		s.Holds = slices.Delete(s.Holds, i, i+1)
	}
	out := before - len(s.Holds)
	if out == 0 {
		return op.Result{}, nil
	}
	return op.Result{Done: true, Int: int64(out)}, save(v, o.Name, &s)
}

// Expire removes a hold whose lease has ended. A hold that was renewed, extended or granted again
// after the leader proposed the expiry has a different Granted timestamp, and stays.
func Expire(v mvcc.View, o *op.LockExpire) (op.Result, error) {
	s, _, err := load(v, o.Name)
	if err != nil {
		return op.Result{}, err
	}
	i := holdOf(&s, o.Owner)
	if i < 0 || s.Holds[i].Granted != o.Granted {
		return op.Result{}, nil
	}
	return removeHold(v, o.Name, &s, i)
}

func removeHold(v mvcc.View, name []byte, s *op.LockState, i int) (op.Result, error) {
	s.Holds = slices.Delete(s.Holds, i, i+1)
	return op.Result{Done: true}, save(v, name, s)
}
