package storage

import (
	"bytes"

	badger "github.com/dgraph-io/badger/v4"

	"kahuna/internal/storage/badgerx"
)

// mergeIterator iterates over a span of Badger's keys merged with cursors of buffered writes. The
// history files are the last cursor. A cursor shadows later cursors and Badger.
type mergeIterator struct {
	it      *badgerx.Iterator
	view    view
	span    span
	cursors []cursor
	files   *fileCursor // nil if the span does not include them
	moved   bool        // the Badger iterator is still on the key returned last
	rows    uint64      // visited so far

	key, value []byte
	marker     bool   // key is deleted; see span.markers
	passed     []byte // the key whose older versions advanceBase is passing
	err        error
	keep       func([]byte) error
}

func newMergeIterator(db *badgerx.Reader, v view, p span) (*mergeIterator, error) {
	// PrefetchValues would start a goroutine per value, and gain nothing because values are inline.
	// Without AllVersions, Badger would step over any number of delete markers within one call, also beyond the span.
	options := badger.IteratorOptions{Reverse: p.reverse, Prefix: p.prefix(), AllVersions: !p.reverse}
	it, err := db.NewIterator(v.base.txn, options, p.lo, p.hi)
	if err != nil {
		return nil, err
	}
	m := &mergeIterator{it: it, view: v, span: p}
	for _, r := range v.runs {
		m.cursors = append(m.cursors, newRunCursor(r, p))
	}
	if p.readsFiles() && v.files.Bytes() > 0 {
		m.files = v.openFiles(p)
		m.cursors = append(m.cursors, m.files)
	}
	m.keep = func(v []byte) error { m.value = v; return nil }
	m.seek()
	return m, nil
}

func (m *mergeIterator) close() {
	m.it.Close()
	if m.files != nil {
		m.files.close()
	}
}

// seek moves the Badger iterator to the start of the span. Badger rewinds for an empty key.
func (m *mergeIterator) seek() {
	if !m.span.reverse {
		m.it.Seek(m.span.lo)
		return
	}
	m.it.Seek(m.span.hi)
	if m.it.Valid() && bytes.Equal(m.it.Item().Key(), m.span.hi) {
		m.it.Next()
	}
}

// next advances to the next key. It returns false at the end or on an error.
func (m *mergeIterator) next() bool {
	for {
		if m.moved {
			m.advanceBase()
			m.moved = false
		}
		m.err = m.it.Check()
		if m.err != nil {
			return false
		}
		stored := m.it.Valid() && m.span.holds(m.it.Item().Key())
		w := m.first()
		if m.files != nil && m.files.err != nil {
			m.err = m.files.err
			return false
		}
		order := m.compare(stored, w)
		if !stored && w == nil {
			return false
		}
		m.rows++
		if order < 0 {
			if m.span.markers || !m.it.Item().IsDeletedOrExpired() {
				return m.takeStored()
			}
			m.moved = true
			continue
		}
		m.pass(w.key)
		m.moved = order == 0 // the write shadows the stored key
		if m.wants(w) {
			m.key, m.value, m.marker = w.key, w.value, w.deleted
			return true
		}
	}
}

// wants reports whether the scan returns a write.
func (m *mergeIterator) wants(w *write) bool {
	switch {
	case w.deleted:
		return m.span.markers
	case m.files != nil && w == &m.files.row:
		return true
	case m.span.unfiled:
		return !w.filed()
	}
	return !m.view.hides(w)
}

// nearVersions is how many versions of one key advanceBase passes before it seeks.
const nearVersions = 16

// advanceBase moves the Badger iterator to the next key.
func (m *mergeIterator) advanceBase() {
	if m.span.reverse {
		m.it.Next()
		return
	}
	// Badger returns markers only together with all old versions, newest first.
	m.passed = append(m.passed[:0], m.it.Item().Key()...)
	for range nearVersions {
		if m.it.Next(); !m.it.Valid() || !bytes.Equal(m.it.Item().Key(), m.passed) {
			return
		}
	}
	m.it.Seek(append(m.passed, 0))
}

// first returns the next write of all cursors. For equal keys the earliest cursor wins.
func (m *mergeIterator) first() (first *write) {
	for _, c := range m.cursors {
		if w := c.peek(); w != nil && (first == nil || m.before(w.key, first.key)) {
			first = w
		}
	}
	return first
}

// before reports whether a precedes b in the direction of iteration.
func (m *mergeIterator) before(a, b []byte) bool {
	if m.span.reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}

// pass advances every cursor that is on key.
func (m *mergeIterator) pass(key []byte) {
	for _, c := range m.cursors {
		if w := c.peek(); w != nil && bytes.Equal(w.key, key) {
			c.next()
		}
	}
}

// nearKeys is how many keys skip steps over before it seeks, which costs much more than an advance.
const nearKeys = 3

// skip positions a forward iterator so that next returns the first key at or after to.
func (m *mergeIterator) skip(to []byte) {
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
	// The key returned last is below to, so the Badger iterator has passed it.
	m.moved = false
}

// compare returns a negative number if the stored key comes first in the direction of iteration, a
// positive number if the write does, and 0 if the keys are equal.
func (m *mergeIterator) compare(stored bool, w *write) int {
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

func (m *mergeIterator) takeStored() bool {
	item := m.it.Item()
	m.key, m.value, m.marker, m.moved = item.Key(), nil, item.IsDeletedOrExpired(), true
	if !m.span.keysOnly && !m.marker {
		m.err = item.Value(m.keep)
	}
	return m.err == nil
}
