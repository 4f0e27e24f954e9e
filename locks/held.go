package locks

import (
	"bytes"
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
	h, err := HoldOf(v, o)
	if _, blocked := errors.AsType[*mvcc.IntentError](err); blocked && len(o.Owner) > 0 {
		if held, err := outlastsIntents(v, o); held || err != nil {
			return op.Result{Done: held}, err
		}
	}
	held := h != nil && !hasRunOut(v, o.Name, h)
	switch {
	case err != nil || !o.Asserted:
		return op.Result{Done: held}, err
	case held:
		return op.Result{Done: true, Value: bytes.Clone(h.Owner)}, nil
	}
	return op.Result{Status: op.NotHeld}, nil
}

// outlastsIntents reports whether a hold exists however the transactions with intents on its records end. It finds the
// hold by its owner, because the links of a holder list do not match while a transaction has only some of its intents.
func outlastsIntents(v mvcc.View, o *op.LockHeld) (bool, error) {
	checker, ok := v.(mvcc.OutcomeChecker)
	if !ok {
		return false, nil
	}
	return checker.InEveryOutcome(func(outcome mvcc.View) (bool, error) {
		h, err := HoldOf(outcome, o)
		return h != nil && !hasRunOut(v, o.Name, h), err
	})
}

func hasRunOut(v mvcc.View, lock []byte, h *Hold) bool {
	timer, ok := v.(Timer)
	return ok && h.TTLMilli > 0 && timer.RunOut(lock, h)
}

// HoldOf returns the hold that a token has on a lock, or nil. Without the owner, it reads all older holders.
func HoldOf(v mvcc.View, o *op.LockHeld) (*Hold, error) {
	if len(o.Owner) > 0 {
		_, h, err := loadHold(v, o.Name, o.Owner)
		if h == nil || h.Token != o.Token {
			return nil, err
		}
		return &h.Hold, nil
	}
	l, err := load(v, o.Name)
	if err != nil {
		return nil, err
	}
	l.v = peeking(v)
	return l.findToken(o.Token)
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
