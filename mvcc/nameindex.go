package mvcc

import (
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// ScanNames calls fn for the live names in a range of the name index (see storage.NameBounds), in
// name order. Before it reads a name's version, it asks want whether to include the name and
// whether to continue. The scan fails on an intent on an included name that the read might have to
// see, even if the name has no version yet. The arguments of both callbacks are valid only during
// the call.
func (a *At) ScanNames(lo, hi []byte, want func(op.Name) (yes, more bool), fn func(op.Name, Record) (more bool, err error)) error {
	var current []byte
	return a.r.WalkLive(lo, hi, a.Now(), func(key, _ []byte) (visit storage.Visit, err error) {
		n, err := storage.ParseName(key)
		if err != nil {
			return visit, err
		}
		if yes, more := want(n); !yes || !more {
			return storage.Visit{Stop: !more}, nil
		}
		if a.replaced {
			s, err := filedAt(a.r, a.key[:], n, a.at)
			if err != nil {
				return visit, err
			}
			if s.TS > 0 {
				more, err := a.visitVersion(n, s, fn)
				return storage.Visit{Stop: !more, Live: true}, err
			}
			a.replaced = false
		}
		current = storage.AppendCurrent(current[:0], n)
		value, ok, err := a.r.Get(current)
		if err != nil {
			return visit, err
		}
		if !ok && op.Tagged(n.Key) {
			return visit, nil // the entry of a legacy name; see storage.Snapshot.WalkTagged
		}
		if !ok {
			return visit, ErrDamaged // every other indexed name has a current record
		}
		more, err := a.visitCurrent(n, value, fn)
		return visitOf(value, nil, more), err
	})
}
