package locks

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Timer is a View that knows whether the time of a hold has run out.
type Timer interface {
	RunOut(lock []byte, h *Hold) bool
}

// Held reports whether a token holds a lock. If v is a Timer, a hold whose time has run out does not
// count, although its LockExpire has not been applied yet.
func Held(v mvcc.View, o *op.LockHeld) (op.Result, error) {
	h, err := HoldOf(v, o.Name, o.Token)
	if _, blocked := errors.AsType[*mvcc.IntentError](err); blocked && len(o.Owner) > 0 {
		if held, err := outlastsIntents(v, o); held || err != nil {
			return op.Result{Done: held}, err
		}
	}
	return op.Result{Done: h != nil && !hasRunOut(v, o.Name, h)}, err
}

// outlastsIntents reports whether a hold exists however the transactions with intents on its records end. It finds the
// hold by its owner, because the links of a holder list do not match while a transaction has only some of its intents.
func outlastsIntents(v mvcc.View, o *op.LockHeld) (bool, error) {
	checker, ok := v.(mvcc.OutcomeChecker)
	if !ok {
		return false, nil
	}
	return checker.InEveryOutcome(func(outcome mvcc.View) (bool, error) {
		_, h, err := loadHold(outcome, o.Name, o.Owner)
		return h != nil && h.Token == o.Token && !hasRunOut(v, o.Name, &h.Hold), err
	})
}

func hasRunOut(v mvcc.View, lock []byte, h *Hold) bool {
	timer, ok := v.(Timer)
	return ok && h.TTLMilli > 0 && timer.RunOut(lock, h)
}

// HoldOf returns the hold that a token has on a lock, or nil.
func HoldOf(v mvcc.View, name []byte, token op.Timestamp) (*Hold, error) {
	l, err := load(v, name)
	if err != nil {
		return nil, err
	}
	l.v = peeking(v)
	return l.findToken(token)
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
