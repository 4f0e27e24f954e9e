package storage

import (
	"bytes"
	"math"

	"kahuna/internal/op"
)

const (
	// learnRows is the number of rows and spans that one pass of Learn visits.
	learnRows = 4096
	// learnKeyBytesMax bounds the keys that may be set during one pass. Beyond it the pass learns
	// nothing.
	learnKeyBytesMax = 1 << 20
	// deadRowsMin is the shortest run of deleted names that is worth a seek.
	deadRowsMin = 24
	// A long run is cut into spans of deadRowsCut rows, or more if that gives over deadSpansWanted
	// spans. A broken span then costs little to read again.
	deadRowsCut     = 512
	deadSpansWanted = 8192
	// namesPerProbe is how sparsely Learn looks up the entries of the name index after a live one.
	namesPerProbe = 8
)

// Learning describes a pass of Learn.
type Learning struct {
	KeyRange
	// Tombstone returns the timestamp of an encoded current record that is a tombstone without an
	// intent.
	Tombstone func(value []byte) (at op.Timestamp, ok bool)
	// Afresh ignores the known spans, so that those which compaction has emptied are dropped.
	Afresh bool
}

// Learned counts the rows of a pass that the next pass must read again.
type Learned struct {
	Live      int64
	Uncovered int64 // dead rows outside spans
}

// Learn reads a few thousand rows at the start of a range and records the spans among them. The
// range must lie within one kind that has dead spans. Learn returns the key at which to
// continue, or nil at the end. Only one goroutine may call it.
func (d *DeadSpans) Learn(l Learning) (next []byte, rows Learned, err error) {
	pass := d.beginPass(l)
	snap := d.store.Snapshot()
	defer snap.Close()
	next, err = pass.read(snap)
	return next, Learned{Live: pass.live, Uncovered: int64(d.endPass(pass, next, err == nil))}, err
}

// learnPass is the state of one call of Learn.
type learnPass struct {
	Learning
	rowsMax float64
	visited int
	live    int64
	// unprobed is the number of entries of the name index that are still assumed to be live.
	unprobed int

	spans deadList
	// open is the span that is being extended, or nil after a live row. chained is set if it may
	// continue the previous span.
	open      *deadSpan
	chained   bool
	uncovered float64

	// DeadSpans.mu guards the fields below. written lists the keys in the range that were set since
	// the pass began.
	written      [][]byte
	writtenBytes int
	overflowed   bool
}

func (d *DeadSpans) beginPass(l Learning) *learnPass {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.learning = &learnPass{
		Learning: l, rowsMax: max(deadRowsCut, d.rows/deadSpansWanted),
		open: &deadSpan{lo: bytes.Clone(l.Lo)}, chained: true,
	}
	if !hasTombstones(l.Lo) { // These rows are ordered by time, so their spans rarely get holes.
		d.learning.rowsMax = math.Inf(1)
	}
	return d.learning
}

// set records a key that a commit sets.
func (s *learnPass) set(key []byte) {
	if s.overflowed || !(span{lo: s.Lo, hi: s.Hi}).holds(key) {
		return
	}
	s.written, s.writtenBytes = append(s.written, bytes.Clone(key)), s.writtenBytes+len(key)+deadHoleBytes
	s.overflowed = s.writtenBytes > learnKeyBytesMax
}

// read builds the spans, and returns the first key that it has not examined.
func (s *learnPass) read(snap *Snapshot) (next []byte, err error) {
	if snap.ended != nil {
		return nil, snap.ended
	}
	w := skipper{hi: s.Hi, at: op.MaxTimestamp, skipped: s.add}
	if !s.Afresh {
		w.spans = snap.view.dead
	}
	var after []byte
	err = snap.s.walkSkipping(snap.view, s.Lo, &w, func(key, value []byte, marker bool) ([]byte, bool, error) {
		if s.visited >= learnRows {
			next = bytes.Clone(key)
			return nil, false, nil
		}
		at, dead, err := s.classify(snap, key, value, marker)
		if dead {
			after = append(append(after[:0], key...), 0)
			s.add(key, after, 1, at)
		} else {
			s.visited++
			s.live++
			s.endRun()
		}
		return nil, true, err
	})
	if next != nil && s.open != nil { // The next pass may continue the run.
		s.open.hi, s.chained = next, true
	}
	s.endRun()
	return next, err
}

// classify reports whether a row belongs to a deleted name, and the timestamp of the deletion.
func (s *learnPass) classify(snap *Snapshot, key, value []byte, marker bool) (at op.Timestamp, dead bool, err error) {
	if marker || !hasTombstones(key) {
		return 0, marker, nil
	}
	if Kind(key[0]) == KindName {
		if s.unprobed > 0 {
			s.unprobed--
			return 0, false, nil
		}
		n, err := ParseName(key)
		if err != nil {
			return 0, false, nil // A scan reports the damage.
		}
		current := AppendCurrent(nil, n)
		// A span of current records answers much faster than a lookup.
		if known := snap.view.dead.holding(current); known != nil {
			if to, _, ok := known.extent(current); ok && !bytes.Equal(to, current) {
				return known.newest, true, nil
			}
		}
		if value, _, err = snap.Get(current); err != nil {
			return 0, false, err
		}
	}
	if at, dead = s.Tombstone(value); !dead && Kind(key[0]) == KindName {
		s.unprobed = namesPerProbe - 1
	}
	return at, dead, nil
}

// add extends the current run by the dead rows in [lo, hi).
func (s *learnPass) add(lo, hi []byte, rows float64, newest op.Timestamp) {
	s.visited, s.unprobed = s.visited+1, 0
	if s.open != nil && s.open.rows > 0 && s.open.rows+rows > s.rowsMax {
		s.open.hi = bytes.Clone(lo)
		s.spans, s.open, s.chained = append(s.spans, s.open), nil, true
	}
	if s.open == nil {
		s.open = &deadSpan{lo: bytes.Clone(lo)}
	}
	s.open.hi = append(s.open.hi[:0], hi...)
	s.open.rows, s.open.newest = s.open.rows+rows, max(s.open.newest, newest)
}

// endRun keeps the open span if it is worth it.
func (s *learnPass) endRun() {
	switch open := s.open; {
	case open == nil:
	case open.rows >= deadRowsMin || s.chained && open.rows > 0:
		s.spans = append(s.spans, open)
	default:
		s.uncovered += open.rows
	}
	s.open, s.chained = nil, false
}

// endPass replaces the spans in the range that a pass has read. It returns the number of dead rows
// that are not covered.
func (d *DeadSpans) endPass(s *learnPass, next []byte, complete bool) (uncovered int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.learning = nil
	if next == nil {
		next = bytes.Clone(s.Hi)
	}
	known := d.list.after(s.Lo)
	if !complete || s.overflowed || len(s.spans) == 0 && (len(known) == 0 || bytes.Compare(known[0].lo, next) >= 0) {
		return int(s.uncovered)
	}
	for _, key := range s.written {
		if span := s.spans.holding(key); span != nil {
			d.holeBytes += span.addHole(key, d.holeBytes < deadHoleBytesMax)
		}
	}
	list, dropped := d.list.replace(bytes.Clone(s.Lo), next, s.spans).shrink()
	d.setList(list)
	return int(s.uncovered + dropped)
}
