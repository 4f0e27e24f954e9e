package partition

import "kahuna/internal/op"

// lockMode is how a lock is held, as far as it matters to those who wait for it. The rules are those of package locks, which has
// the last word: what is judged here only says for whom it is worth asking.
type lockMode struct {
	shared  bool
	permits uint32 // 1: exclusive; of no meaning when shared
	holders int
}

func modeOf(s *op.LockState) lockMode {
	return lockMode{shared: s.Shared, permits: max(s.Permits, 1), holders: len(s.Holds)}
}

// requestedMode is the tenure of one holder who asked with o.
func requestedMode(o *op.LockAcquire) lockMode {
	return lockMode{shared: o.Shared, permits: max(o.Permits, 1), holders: 1}
}

// clashes tells whether a request names another number of permits than the holders did. It is answered with an error.
func (t lockMode) clashes(o *op.LockAcquire) bool {
	return t.holders > 0 && t.size() != requestedMode(o).size()
}

// size is the number of permits that a mode stands for.
func (t lockMode) size() uint32 {
	if t.shared {
		return 1
	}
	return t.permits
}

// admits tells whether there is room for a request. holds: its owner is one of the holders.
func (t lockMode) admits(o *op.LockAcquire, holds bool) bool {
	return holds && (t.holders == 1 || t.shared == o.Shared) || t.fits(requestedMode(o))
}

// fits tells whether more can come.
func (t lockMode) fits(more lockMode) bool {
	switch {
	case t.holders == 0:
		return true
	case t.shared || more.shared:
		return t.shared && more.shared
	}
	return uint64(t.holders)+uint64(more.holders) <= uint64(t.permits)
}

// plus is the tenure when more have come.
func (t lockMode) plus(more lockMode) lockMode {
	if t.holders == 0 {
		return more
	}
	t.holders += more.holders
	return t
}

// freer tells whether somebody may get the lock who did not before: a holder has gone, or the mode is another one.
func (t lockMode) freer(before lockMode) bool {
	return t.holders < before.holders || t.shared != before.shared || t.permits != before.permits
}
