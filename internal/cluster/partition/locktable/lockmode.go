package locktable

import (
	"kahuna/internal/op"
	"kahuna/locks"
)

// lockMode is how a lock is held, as far as waiters need to know. Package locks makes the actual
// decision in the log. This copy of its rules only predicts which proposals are worth making.
type lockMode struct {
	shared  bool
	permits uint32 // 1 means exclusive; unused if shared
	holders int
}

func modeOf(s *locks.State) lockMode {
	return lockMode{shared: s.Shared, permits: max(s.Permits, 1), holders: s.Holders()}
}

// requestedMode returns the mode of a lock that only o holds.
func requestedMode(o *op.LockAcquire) lockMode {
	return lockMode{shared: o.Shared, permits: max(o.Permits, 1), holders: 1}
}

// clashes reports whether o asks for a different number of permits than the holders did, which is
// an error.
func (t lockMode) clashes(o *op.LockAcquire) bool {
	return t.holders > 0 && t.size() != requestedMode(o).size()
}

// size returns the number of permits of the mode.
func (t lockMode) size() uint32 {
	if t.shared {
		return 1
	}
	return t.permits
}

// answers reports whether the log has a final result for o whatever the queue says: the request
// clashes, or its owner is a holder who need not wait for others. token is that of the owner's hold, or 0.
func (t lockMode) answers(o *op.LockAcquire, token op.Timestamp) bool {
	return t.clashes(o) || token != 0 && (t.shared == o.Shared || t.holders == 1 || o.Replace && o.Token != token)
}

// fits reports whether the lock has room for more holders.
func (t lockMode) fits(more lockMode) bool {
	switch {
	case t.holders == 0:
		return true
	case t.shared || more.shared:
		return t.shared && more.shared
	}
	return uint64(t.holders)+uint64(more.holders) <= uint64(t.permits)
}

// plus returns the mode after adding more holders.
func (t lockMode) plus(more lockMode) lockMode {
	if t.holders == 0 {
		return more
	}
	t.holders += more.holders
	return t
}
