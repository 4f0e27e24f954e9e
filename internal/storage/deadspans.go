package storage

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/op"
)

// A deleted name keeps its current record, a tombstone, until MVCC GC removes it, and then leaves a
// Badger delete marker until a compaction removes that. A scan would step over both. DeadSpans
// remembers the key ranges that hold nothing else, so that WalkLive can seek past them. It covers
// the kinds in hasDeadSpans, is kept in memory, and never changes a result.
//
// Invariant: every key that the store holds in a span of the current list is a hole of that span,
// or belongs to a tombstone that has no intent and is not newer than the span's timestamp.
//
//   - A commit adds the keys that it sets to the spans as holes, before they become visible.
//   - A view takes the list together with its snapshot. The list is immutable except for new holes,
//     which are harmless, so it stays valid for that view.
//   - Learn builds spans from a view. The keys that were set since then become their holes.

const (
	// deadListBytesMax and deadHoleBytesMax bound the memory of the spans and of their holes.
	deadListBytesMax = 3 << 20
	deadHoleBytesMax = 2 << 20
	// deadSpanBytes and deadHoleBytes are the sizes of a span and a hole without their keys.
	deadSpanBytes = 128
	deadHoleBytes = 32
	// deadHolesMin and deadHolesMax bound the holes that a span takes before it is broken. Between
	// the two it takes one per four rows, so that each write pays for reading four rows again.
	deadHolesMin = 8
	deadHolesMax = 256
)

// deadSpan is a range [lo, hi) of storage keys that holds only deleted names, except for its holes.
type deadSpan struct {
	lo, hi []byte
	// newest is the timestamp of the latest deletion. Earlier reads cannot skip the span.
	newest op.Timestamp
	// rows estimates the number of rows in the span.
	rows float64

	// mu guards the fields below. Their writers also hold DeadSpans.mu.
	mu sync.Mutex
	// holes lists, in order, the keys that were set after the span was read.
	holes     [][]byte
	holeBytes int
	// broken is set if the span had too many holes. Scans then ignore it.
	broken bool
}

// extent returns the end of the stretch without holes that starts at a key of the span, and the
// estimated rows in it.
func (s *deadSpan) extent(from []byte) (to []byte, rows float64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	to = s.hi
	if i, _ := slices.BinarySearchFunc(s.holes, from, bytes.Compare); i < len(s.holes) {
		to = s.holes[i]
	}
	return to, s.rows / float64(len(s.holes)+1), !s.broken
}

// addHole adds a hole, or breaks the span. It returns the change in the size of the holes.
func (s *deadSpan) addHole(key []byte, room bool) (grown int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, known := slices.BinarySearchFunc(s.holes, key, bytes.Compare)
	switch {
	case known || s.broken:
	case !room || len(s.holes) >= min(max(int(s.rows/4), deadHolesMin), deadHolesMax):
		grown, s.holes, s.broken = -s.holeBytes, nil, true
	default:
		grown, s.holes = len(key)+deadHoleBytes, slices.Insert(s.holes, i, bytes.Clone(key))
	}
	s.holeBytes += grown
	return grown
}

// part returns a copy of the span's part [lo, hi). The caller holds DeadSpans.mu.
func (s *deadSpan) part(lo, hi []byte) *deadSpan {
	p := &deadSpan{lo: lo, hi: hi, newest: s.newest, broken: s.broken}
	for _, key := range s.holes {
		if (span{lo: lo, hi: hi}).holds(key) {
			p.holes, p.holeBytes = append(p.holes, key), p.holeBytes+len(key)+deadHoleBytes
		}
	}
	p.rows = s.rows * float64(len(p.holes)+1) / float64(len(s.holes)+1)
	return p
}

func (s *deadSpan) bytes() int { return deadSpanBytes + len(s.lo) + len(s.hi) }

// deadList is a list of disjoint spans in key order.
type deadList []*deadSpan

// after returns the spans that end after a key.
func (l deadList) after(key []byte) deadList {
	if len(l) == 0 || bytes.Compare(l[0].hi, key) > 0 {
		return l
	}
	l = l[1:]
	if len(l) == 0 || bytes.Compare(l[0].hi, key) > 0 {
		return l // the usual case in a scan
	}
	return l[sort.Search(len(l), func(i int) bool { return bytes.Compare(l[i].hi, key) > 0 }):]
}

// holding returns the span that contains a key, or nil.
func (l deadList) holding(key []byte) *deadSpan {
	l = l.after(key)
	if len(l) > 0 && bytes.Compare(l[0].lo, key) <= 0 {
		return l[0]
	}
	return nil
}

// replace returns a new list in which the range [lo, hi) has only the given spans.
func (l deadList) replace(lo, hi []byte, spans deadList) deadList {
	rest := l.after(lo)
	all := append(make(deadList, 0, len(l)+len(spans)+1), l[:len(l)-len(rest)]...)
	if len(rest) > 0 && bytes.Compare(rest[0].lo, lo) < 0 {
		all = append(all, rest[0].part(rest[0].lo, lo))
	}
	all = append(all, spans...)
	rest = rest.after(hi)
	if len(rest) > 0 && bytes.Compare(rest[0].lo, hi) < 0 {
		all, rest = append(all, rest[0].part(hi, rest[0].hi)), rest[1:]
	}
	return append(all, rest...)
}

// shrink drops the spans with the fewest rows if the list exceeds its memory. It modifies the list,
// and returns the number of rows that are no longer covered.
func (l deadList) shrink() (_ deadList, dropped float64) {
	size := 0
	for _, s := range l {
		size += s.bytes()
	}
	if size <= deadListBytesMax {
		return l, 0
	}
	slices.SortFunc(l, func(a, b *deadSpan) int { return cmp.Compare(a.rows, b.rows) })
	for ; size > deadListBytesMax/4*3; l[0], l = nil, l[1:] {
		size, dropped = size-l[0].bytes(), dropped+l[0].rows
	}
	slices.SortFunc(l, func(a, b *deadSpan) int { return bytes.Compare(a.lo, b.lo) })
	return l, dropped
}

// KeyRange is the range [Lo, Hi) of storage keys.
type KeyRange struct{ Lo, Hi []byte }

// DeadSpans is a store's index of the key ranges that hold only deleted names. It stays empty
// unless a goroutine calls Learn.
type DeadSpans struct {
	store *Store
	// wanted receives the ranges in which scans have stepped over many deleted names.
	wanted chan KeyRange
	// deletions counts the deletions in each space, and deleted signals every deletionsSignalled.
	deletions [op.SpaceAttach + 1]atomic.Int64
	deleted   chan struct{}

	mu        sync.Mutex
	list      deadList
	rows      float64 // the sum over list
	holeBytes int     // the sum over list
	// learning is the pass of Learn that is in progress, or nil.
	learning *learnPass
}

const (
	deletionsSignalled = 1024
	wantedRangesMax    = 64
)

// DeadSpans returns the store's index of deleted names.
func (s *Store) DeadSpans() *DeadSpans { return s.buffer.dead }

func newDeadSpans(s *Store) *DeadSpans {
	return &DeadSpans{store: s, wanted: make(chan KeyRange, wantedRangesMax), deleted: make(chan struct{}, 1)}
}

// Wanted delivers the ranges that scans want to be learned.
func (d *DeadSpans) Wanted() <-chan KeyRange { return d.wanted }

// Deleted is signalled whenever CountDeletion has counted about a thousand more deletions.
func (d *DeadSpans) Deleted() <-chan struct{} { return d.deleted }

// CountDeletion counts a committed tombstone.
func (d *DeadSpans) CountDeletion(sp op.Space) {
	if int(sp) < len(d.deletions) && d.deletions[sp].Add(1)%deletionsSignalled == 0 {
		notify.Send(d.deleted)
	}
}

// Deletions returns the count of CountDeletion for a space.
func (d *DeadSpans) Deletions(sp op.Space) int64 { return d.deletions[sp].Load() }

func (d *DeadSpans) current() deadList {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.list
}

// setList replaces the list. The caller holds mu.
func (d *DeadSpans) setList(list deadList) {
	d.list, d.rows, d.holeBytes = list, 0, 0
	for _, span := range list {
		d.rows, d.holeBytes = d.rows+span.rows, d.holeBytes+span.holeBytes
	}
}

// committing records the keys that a commit sets. The caller holds the write buffer's lock.
func (d *DeadSpans) committing(writes []write) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.list) == 0 && d.learning == nil {
		return
	}
	var name []byte
	for i := range writes {
		key := writes[i].key
		if writes[i].deleted || !hasDeadSpans(key) {
			continue
		}
		d.set(key)
		// An entry of the name index is dead only while its current record is.
		if name = appendNameOf(name[:0], key); len(name) > 0 {
			d.set(name)
		}
	}
}

func (d *DeadSpans) set(key []byte) {
	if s := d.list.holding(key); s != nil {
		d.holeBytes += s.addHole(key, d.holeBytes < deadHoleBytesMax)
	}
	if d.learning != nil {
		d.learning.set(key)
	}
}

// hasDeadSpans reports whether DeadSpans covers the kind of a key.
func hasDeadSpans(key []byte) bool {
	return hasTombstones(key) || len(key) > 0 && (Kind(key[0]) == KindExpiry || Kind(key[0]) == KindChange || Kind(key[0]) == KindMeta)
}

// hasTombstones reports whether a row of a key's kind can belong to a deleted name. In other kinds, only delete markers are dead.
func hasTombstones(key []byte) bool {
	return len(key) > 0 && (Kind(key[0]) == KindCurrent || Kind(key[0]) == KindName)
}
