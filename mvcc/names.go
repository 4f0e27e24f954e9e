package mvcc

import (
	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// ScanNames goes through the live names of a listed space in the order of names, between two keys of the list (storage.NameBounds).
// want is asked of each name of the list before its version is looked up: whether it is of interest, and whether to go on. The walk
// stops at an intent on a name of interest that the read might have to see, whether or not the name has a version yet. What want and
// fn get is valid until they return.
func (a *At) ScanNames(lo, hi []byte, want func(op.Name) (yes, more bool), fn func(op.Name, Record) (more bool, err error)) error {
	var current []byte
	return a.r.Scan(lo, hi, false, true, func(key, _ []byte) (bool, error) {
		n, err := storage.ParseName(key)
		if err != nil {
			return false, err
		}
		if yes, more := want(n); !yes || !more {
			return more, nil
		}
		current = storage.AppendCurrent(current[:0], n)
		value, ok, err := a.r.Get(current)
		if err != nil {
			return false, err
		}
		if !ok {
			return false, ErrDamaged // the list has exactly the names that have a current record
		}
		return a.visitCurrent(n, value, fn)
	})
}
