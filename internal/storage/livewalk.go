package storage

import (
	"bytes"

	"kahuna/internal/op"
	"kahuna/internal/storage/liveindex"
)

// deadRowsWanted is the run of deleted names from which a scan asks for a range to be learned.
const deadRowsWanted = deadRowsMin + namesPerProbe

// Visit is what the callback of WalkLive has found, and how the walk continues.
type Visit struct {
	// To, if it is not nil, makes the walk continue at the first key at or after it.
	To   []byte
	Stop bool
	// Dead is set if the name's current record is a tombstone, and Live if it is anything else.
	// Neither is set if the callback has not read the record.
	Dead, Live bool
}

// WalkLive is Walk for a caller that ignores the names which were deleted at or below a timestamp.
// It may omit their current records and their entries in the name index. It also seeks past the delete markers
// of other kinds, for which at is irrelevant. hi must not be empty.
// It reports to DeadSpans the long runs of deleted names that it could not skip.
func (r *reader) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (Visit, error)) error {
	runs := runFinder{dead: r.s.buffer.dead}
	defer runs.report()
	visit := func(key, value []byte, marker bool) (_ []byte, _ bool, err error) {
		visit := Visit{Dead: true}
		if !marker {
			visit, err = fn(key, value)
		}
		runs.visited(key, &visit)
		return visit.To, !visit.Stop, err
	}
	return r.withView(func(v view) error {
		w := skipper{own: r.own, hi: hi, at: at, skipped: runs.skipped}
		if r.own == nil || !r.own.revives(span{lo: lo, hi: hi}, v.dead) {
			w.spans = v.dead
		}
		// The live index knows neither when a name was deleted nor the writes of a batch.
		if at >= op.MaxTimestamp || !hasTombstones(lo) {
			w.live = v.live.Cursor(lo)
		}
		if w.live != nil && r.own != nil && r.own.writesIn(span{lo: lo, hi: hi}) {
			w.live = nil
		}
		return r.s.walkSkipping(v, lo, &w, visit)
	})
}

// revives reports whether the set writes the record of a name whose entry in the name index lies in p and in a dead span.
// Such a write need not touch the entry.
func (s *writeSet) revives(p span, dead deadList) bool {
	if len(dead) == 0 || len(p.lo) > 0 && Kind(p.lo[0]) != KindName {
		return false
	}
	var name []byte
	for _, w := range s.writes {
		name = appendNameOf(name[:0], w.key)
		if len(name) > 0 && p.holds(name) && dead.holding(name) != nil {
			return true
		}
	}
	return false
}

// LiveWalker is a Batch, a Snapshot or a reader on top of one.
type LiveWalker interface {
	WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (Visit, error)) error
}

// ScanLive is a forward Scan that seeks past delete markers. It is for kinds other than current records and the name index.
func ScanLive(r LiveWalker, lo, hi []byte, fn func(key, value []byte) (more bool, err error)) error {
	return r.WalkLive(lo, hi, op.MaxTimestamp, func(key, value []byte) (Visit, error) {
		more, err := fn(key, value)
		return Visit{Stop: !more, Live: true}, err
	})
}

// skipper moves a forward scan past deleted keys, by the live index and beyond its frontier by dead spans.
type skipper struct {
	live  *liveindex.Cursor // may be nil
	spans deadList          // those that the scan has not passed
	own   *writeSet         // uncommitted writes, or nil
	hi    []byte            // the end of the scan
	at    op.Timestamp      // spans with later deletions are not skipped
	// skipped receives each range that the scan skips, with its estimated rows.
	skipped func(lo, hi []byte, rows float64, newest op.Timestamp)
}

// resume returns the first key at or after from that the scan must examine.
func (w *skipper) resume(from []byte) (to []byte, moved bool) {
	if w.live != nil {
		next, known := w.live.Seek(from)
		from, moved = next, !bytes.Equal(next, from)
		if known {
			return from, moved
		}
	}
	for ; ; from, moved = to, true {
		w.spans = w.spans.after(from)
		if len(w.spans) == 0 || bytes.Compare(from, w.spans[0].lo) < 0 || bytes.Compare(from, w.hi) >= 0 {
			return from, moved
		}
		s := w.spans[0]
		end, rows, ok := s.extent(from)
		if !ok || s.newest > w.at || w.own != nil && w.own.writesIn(span{lo: s.lo, hi: s.hi}) {
			w.spans = w.spans[1:]
			return from, moved
		}
		to = end
		if bytes.Equal(to, from) { // a hole
			return from, moved
		}
		if bytes.Compare(to, w.hi) > 0 {
			to = w.hi
		}
		w.skipped(from, to, rows, s.newest)
	}
}

// walkSkipping calls fn for the keys and delete markers from lo on that w does not skip.
func (e *engine) walkSkipping(v view, lo []byte, w *skipper, fn rowFunc) error {
	lo, _ = w.resume(lo)
	p := span{lo: lo, hi: w.hi, markers: true}
	return e.walkRows(v, p, func(key, value []byte, marker bool) ([]byte, bool, error) {
		if to, moved := w.resume(key); moved {
			return to, bytes.Compare(to, w.hi) < 0, nil
		}
		return fn(key, value, marker)
	})
}

// runFinder finds the range in which a scan steps over long runs of deleted names.
type runFinder struct {
	dead *DeadSpans
	// start is where the current run begins, and rows counts its rows that were not skipped.
	start  []byte
	rows   int
	wanted KeyRange
}

// skipped starts a run with the span before it, so that Learn can merge the two. Spans of markers have no limit on their
// size, so their run includes all adjacent spans.
func (f *runFinder) skipped(lo, _ []byte, _ float64, _ op.Timestamp) {
	if f.rows == 0 && (len(f.start) == 0 || hasTombstones(lo)) {
		f.start = append(f.start[:0], lo...)
	}
}

func (f *runFinder) visited(key []byte, visit *Visit) {
	switch {
	case visit.Live || visit.To != nil:
		f.start, f.rows = f.start[:0], 0
	case visit.Dead:
		if len(f.start) == 0 {
			f.start = append(f.start, key...)
		}
		if f.rows++; f.rows < deadRowsWanted {
			break
		}
		if f.wanted.Lo == nil {
			f.wanted.Lo = bytes.Clone(f.start)
		}
		f.wanted.Hi = append(append(f.wanted.Hi[:0], key...), 0)
	}
	if visit.To != nil {
		f.report() // Learning must not read more than the scan has.
	}
}

// report asks for the range to be learned. If many requests are waiting, a later scan asks again.
func (f *runFinder) report() {
	if hasDeadSpans(f.wanted.Lo) {
		select {
		case f.dead.wanted <- f.wanted:
		default:
		}
	}
	f.wanted = KeyRange{}
}
