package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// bufferTable holds the last write of each key. New writes are appended to an unsorted tail, which
// is sorted into a run when a reader needs it. Runs are merged until each is at least runGrowth
// times as long as the next newer one, so there are few runs and each write is copied few times. A
// bufferTable is not safe for concurrent use, but runs are immutable.
type bufferTable struct {
	runs  []run      // newest first; the slice is immutable too
	tail  []runEntry // newer than all runs, in commit order
	keys  int        // number of writes, including shadowed ones
	bytes int        // their size as counted against MaxBatchBytes
}

const runGrowth = 4

// run is a list of writes, sorted by key, with one write per key.
type run []runEntry

// runEntry is a write with the first 8 bytes of its key. These include the slot and part of the
// name, so most comparisons need not follow the pointer.
type runEntry struct {
	head uint64
	*write
}

func newRunEntry(w *write) runEntry {
	var head [8]byte
	copy(head[:], w.key)
	return runEntry{binary.BigEndian.Uint64(head[:]), w}
}

// searchEntry returns an entry for a binary search for key.
func searchEntry(key []byte) runEntry { return newRunEntry(&write{key: key}) }

func (p runEntry) compare(o runEntry) int {
	if p.head != o.head {
		return cmp.Compare(p.head, o.head)
	}
	return bytes.Compare(p.key, o.key)
}

// put adds writes. The caller must not modify them afterwards.
func (t *bufferTable) put(writes []write) {
	for i := range writes {
		t.add(&writes[i])
	}
}

func (t *bufferTable) add(w *write) {
	w.seq = uint32(len(t.tail))
	t.tail = append(t.tail, newRunEntry(w))
	t.bytes += w.size()
	t.keys++
}

// sortTail turns the tail into a run.
func (t *bufferTable) sortTail() {
	if len(t.tail) == 0 {
		return
	}
	newest, older := t.sortedTail(), t.runs
	for len(older) > 0 && len(older[0]) < runGrowth*len(newest) {
		newest, older = t.merge(newest, older[0]), older[1:]
	}
	t.runs, t.tail = append([]run{newest}, older...), nil
}

// compact merges everything into one run.
func (t *bufferTable) compact() {
	t.sortTail()
	for len(t.runs) > 1 {
		t.runs = append([]run{t.merge(t.runs[0], t.runs[1])}, t.runs[2:]...)
	}
}

// sortedTail sorts the tail in place and drops shadowed writes.
func (t *bufferTable) sortedTail() run {
	slices.SortFunc(t.tail, func(a, b runEntry) int {
		if order := a.compare(b); order != 0 {
			return order
		}
		return cmp.Compare(b.seq, a.seq)
	})
	return slices.CompactFunc(t.tail, func(older, newer runEntry) bool { return t.shadows(newer, older) })
}

// shadows reports whether two writes have the same key. If so, it subtracts the older one from the
// table's totals.
func (t *bufferTable) shadows(newer, older runEntry) bool {
	if newer.compare(older) != 0 {
		return false
	}
	t.keys--
	t.bytes -= older.size()
	return true
}

func (t *bufferTable) merge(newer, older run) run {
	all := make(run, 0, len(newer)+len(older))
	for len(newer) > 0 && len(older) > 0 {
		switch order := newer[0].compare(older[0]); {
		case order > 0:
			all, older = append(all, older[0]), older[1:]
		case order == 0:
			t.shadows(newer[0], older[0])
			older = older[1:]
		default:
			all, newer = append(all, newer[0]), newer[1:]
		}
	}
	return append(append(all, newer...), older...)
}

// find returns the newest write of a key, or nil. It searches the tail linearly.
func (t *bufferTable) find(key []byte) *write {
	head := searchEntry(key).head
	for _, e := range slices.Backward(t.tail) {
		if e.head == head && bytes.Equal(e.key, key) {
			return e.write
		}
	}
	return find(t.runs, key)
}

// find returns the newest write of a key in runs, which are ordered newest first, or nil.
func find(runs []run, key []byte) *write {
	p := searchEntry(key)
	for _, r := range runs {
		if at, ok := slices.BinarySearchFunc(r, p, runEntry.compare); ok {
			return r[at].write
		}
	}
	return nil
}

// cursor iterates over the writes of a span in one direction.
type cursor interface {
	peek() *write   // nil at the end
	next()          // only if peek is not nil
	skip(to []byte) // forward only: advances to the first key >= to
}

type runCursor struct {
	rest    run
	reverse bool
}

func newRunCursor(r run, p span) *runCursor {
	lo, _ := slices.BinarySearchFunc(r, searchEntry(p.lo), runEntry.compare)
	hi := len(r)
	if len(p.hi) > 0 {
		hi, _ = slices.BinarySearchFunc(r, searchEntry(p.hi), runEntry.compare)
	}
	return &runCursor{rest: r[lo:max(lo, hi)], reverse: p.reverse}
}

func (c *runCursor) peek() *write {
	switch n := len(c.rest); {
	case n == 0:
		return nil
	case c.reverse:
		return c.rest[n-1].write
	default:
		return c.rest[0].write
	}
}

func (c *runCursor) next() {
	if c.reverse {
		c.rest = c.rest[:len(c.rest)-1]
	} else {
		c.rest = c.rest[1:]
	}
}

func (c *runCursor) skip(to []byte) {
	p := searchEntry(to)
	for range nearKeys {
		if len(c.rest) == 0 || c.rest[0].compare(p) >= 0 {
			return
		}
		c.next()
	}
	at, _ := slices.BinarySearchFunc(c.rest, p, runEntry.compare)
	c.rest = c.rest[at:]
}
