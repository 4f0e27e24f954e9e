package storage

import (
	"bytes"

	badger "github.com/dgraph-io/badger/v4"
)

// merge walks the keys of a span: those of Badger, overlaid with those of cursors, of which an earlier one hides what is in a later one.
type merge struct {
	it      *badger.Iterator
	span    span
	cursors []cursor
	moved   bool // the iterator stands on the key that was given out last

	key, value []byte
	err        error
	keep       func([]byte) error
}

func newMerge(txn *badger.Txn, cursors []cursor, p span) *merge {
	m := &merge{span: p, cursors: cursors}
	m.keep = func(v []byte) error { m.value = v; return nil }
	// PrefetchValues would start a goroutine per value; values are in the tables, so there is nothing to wait for.
	m.it = txn.NewIterator(badger.IteratorOptions{Reverse: p.reverse, Prefix: p.prefix()})
	m.seek()
	return m
}

func (m *merge) close() { m.it.Close() }

func (m *merge) seek() {
	switch {
	case !m.span.reverse:
		if len(m.span.lo) == 0 {
			m.it.Rewind()
		} else {
			m.it.Seek(m.span.lo)
		}
	case len(m.span.hi) == 0:
		m.it.Rewind()
	default:
		m.it.Seek(m.span.hi)
		if m.it.Valid() && bytes.Equal(m.it.Item().Key(), m.span.hi) {
			m.it.Next()
		}
	}
}

// next goes to the next key; false at the end or on an error.
func (m *merge) next() bool {
	for {
		if m.moved {
			m.it.Next()
			m.moved = false
		}
		stored := m.it.Valid() && m.span.holds(m.it.Item().Key())
		w := m.first()
		order := m.compare(stored, w)
		if order < 0 {
			return m.takeStored()
		}
		if w == nil {
			return false
		}
		m.pass(w.key)
		m.moved = order == 0 // the write hides the stored key
		if !w.deleted {
			m.key, m.value = w.key, w.value
			return true
		}
	}
}

// first is the next write of the cursors: of the first one among those that have one of the same key.
func (m *merge) first() (first *write) {
	for _, c := range m.cursors {
		if w := c.peek(); w != nil && (first == nil || m.before(w.key, first.key)) {
			first = w
		}
	}
	return first
}

// before tells whether a comes before b in the direction of the walk.
func (m *merge) before(a, b []byte) bool {
	if m.span.reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}

// pass goes behind a key that comes next.
func (m *merge) pass(key []byte) {
	for _, c := range m.cursors {
		if w := c.peek(); w != nil && bytes.Equal(w.key, key) {
			c.next()
		}
	}
}

// nearKeys is how many keys are stepped over before one further on is sought: what is next costs much less.
const nearKeys = 3

// skip goes on so that next finds the first key at or after to, in a walk forward.
func (m *merge) skip(to []byte) {
	m.span.lo = to
	for _, c := range m.cursors {
		c.skip(to)
	}
	before := func() bool { return m.it.Valid() && bytes.Compare(m.it.Item().Key(), to) < 0 }
	for range nearKeys {
		if !before() {
			break
		}
		m.it.Next()
	}
	if before() {
		m.it.Seek(to)
	}
	// The key that was given out last is below to, and so behind.
	m.moved = false
}

// compare tells which comes first in the direction of the walk: below 0 the stored key, above 0 the write's, 0 the same.
func (m *merge) compare(stored bool, w *write) int {
	switch {
	case !stored:
		return 1
	case w == nil:
		return -1
	case m.span.reverse:
		return -bytes.Compare(m.it.Item().Key(), w.key)
	}
	return bytes.Compare(m.it.Item().Key(), w.key)
}

func (m *merge) takeStored() bool {
	item := m.it.Item()
	m.key, m.moved = item.Key(), true
	if !m.span.keysOnly {
		m.err = item.Value(m.keep)
	}
	return m.err == nil
}
