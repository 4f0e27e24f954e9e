package storage

import (
	"bytes"
	"errors"

	badger "github.com/dgraph-io/badger/v4"
)

// begin admits one call that reads, and must be followed by end.
func (s *Store) begin() error { return s.admit(s.reads) }

func (s *Store) end() { s.reads.end() }

func (s *Store) admit(u *usage) error {
	if err := s.faults.check(); err != nil {
		return err
	}
	if !u.begin() {
		return ErrClosed
	}
	return nil
}

// recoverPanic makes a panic of Badger a fault. While *calling, the panic is the caller's own and goes on to it.
func (s *Store) recoverPanic(calling *bool, err *error) {
	if calling != nil && *calling {
		return
	}
	if r := recover(); r != nil {
		*err = s.faults.raise(caught("", r))
	}
}

// checkAlarm is a fault if a checksum was found wrong since the store was opened.
func (s *Store) checkAlarm() error {
	if alarm.rung.Load() == s.alarmsBefore {
		return nil
	}
	return s.faults.raise(&DamagedError{Reason: "a block's checksum is wrong"})
}

// get reads what is committed now.
func (s *Store) get(key []byte) (value []byte, ok bool, err error) {
	w, b := s.pending.find(key)
	if w != nil {
		return s.written(w)
	}
	defer s.release(b)
	return s.getBase(b, key)
}

// written is the value of a write that is not in Badger yet.
func (s *Store) written(w *write) (value []byte, ok bool, err error) {
	if err := s.begin(); err != nil {
		return nil, false, err
	}
	s.end()
	return w.value, !w.deleted, nil
}

func (s *Store) getBase(b *base, key []byte) (value []byte, ok bool, err error) {
	if err := s.begin(); err != nil {
		return nil, false, err
	}
	defer s.end()
	defer s.recoverPanic(nil, &err)
	item, err := b.txn.Get(key)
	switch {
	case errors.Is(err, badger.ErrKeyNotFound):
		return nil, false, s.checkAlarm()
	case err != nil:
		return nil, false, s.faults.raise(err)
	}
	// The item, and the slice that Value fills, are of this call alone: nobody reuses them.
	err = item.Value(func(v []byte) error { value = v; return nil })
	if err != nil {
		return nil, false, s.faults.raise(err)
	}
	return value, true, s.checkAlarm()
}

// span says what a scan goes over.
type span struct {
	lo, hi            []byte
	reverse, keysOnly bool
}

func (p span) holds(key []byte) bool {
	return bytes.Compare(key, p.lo) >= 0 && (len(p.hi) == 0 || bytes.Compare(key, p.hi) < 0)
}

// prefix is what all keys of the span begin with. Badger leaves out the tables that have no such key.
func (p span) prefix() []byte {
	n := 0
	for n < len(p.lo) && n < len(p.hi) && p.lo[n] == p.hi[n] {
		n++
	}
	return p.lo[:n]
}

// scanFunc is called for each key; see Batch.Scan.
type scanFunc = func(key, value []byte) (more bool, err error)

// walkFunc is called for each key; see Batch.Walk.
type walkFunc = func(key, value []byte) (to []byte, more bool, err error)

// scan walks a view, overlaid with what a batch has written, if there is one.
func (s *Store) scan(v view, own *writeSet, p span, fn scanFunc) error {
	return s.walk(v, own, p, func(key, value []byte) ([]byte, bool, error) {
		more, err := fn(key, value)
		return nil, more, err
	})
}

func (s *Store) walk(v view, own *writeSet, p span, fn walkFunc) (err error) {
	if len(p.hi) > 0 && bytes.Compare(p.lo, p.hi) >= 0 {
		return nil
	}
	if err := s.begin(); err != nil {
		return err
	}
	defer s.end()
	calling := false
	defer s.recoverPanic(&calling, &err)
	m := newMerge(v.base.txn, v.cursors(own, p), p)
	defer m.close()
	for m.next() {
		var value []byte
		if !p.keysOnly {
			value = m.value
		}
		if err := s.checkAlarm(); err != nil {
			return err
		}
		calling = true
		to, more, err := fn(m.key, value)
		calling = false
		if err != nil || !more {
			return err
		}
		if to != nil {
			m.skip(to)
		}
	}
	if m.err != nil {
		return s.faults.raise(m.err)
	}
	return s.checkAlarm()
}

// cursors are those of a batch, if there is one, and of the view's runs.
func (v view) cursors(own *writeSet, p span) (all []cursor) {
	if own != nil && len(own.writes) > 0 {
		all = append(all, newSetCursor(own, p))
	}
	for _, r := range v.runs {
		all = append(all, newRunCursor(r, p))
	}
	return all
}
