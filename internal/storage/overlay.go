package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// overlay is the last write of each key. New writes are kept aside until somebody looks, and become a run then. An older run is at least runGrowth
// times as long as the next one, or they are merged: there are few, and a write is moved few times. It is not safe for concurrent use, but runs
// are never changed.
type overlay struct {
	runs  []run    // from the newest to the oldest, of which an earlier one hides a later one; never changed either
	aside []placed // newer than all runs, in the order of the commits
	keys  int      // of all of them, those that hide each other too
	bytes int      // what they count against MaxBatchBytes
}

const runGrowth = 4

// run is the last write of each key, in the order of the keys.
type run []placed

// placed is a write with the beginning of its key, which tells most keys apart (it has the slot and some of the name) without a look
// elsewhere in memory.
type placed struct {
	head uint64
	*write
}

func place(w *write) placed {
	var head [8]byte
	copy(head[:], w.key)
	return placed{binary.BigEndian.Uint64(head[:]), w}
}

// placeOf is where a key is, or would be.
func placeOf(key []byte) placed { return place(&write{key: key}) }

func (p placed) compare(o placed) int {
	if p.head != o.head {
		return cmp.Compare(p.head, o.head)
	}
	return bytes.Compare(p.key, o.key)
}

// put adds writes, which are not changed any more.
func (t *overlay) put(writes []write) {
	for i := range writes {
		w := &writes[i]
		w.nth = uint32(len(t.aside))
		t.aside = append(t.aside, place(w))
		t.bytes += w.size()
	}
	t.keys += len(writes)
}

// settle makes a run of what is aside.
func (t *overlay) settle() {
	if len(t.aside) == 0 {
		return
	}
	newest, older := t.sorted(), t.runs
	for len(older) > 0 && len(older[0]) < runGrowth*len(newest) {
		newest, older = t.merge(newest, older[0]), older[1:]
	}
	t.runs, t.aside = append([]run{newest}, older...), nil
}

// unite makes one run of everything.
func (t *overlay) unite() {
	t.settle()
	for len(t.runs) > 1 {
		t.runs = append([]run{t.merge(t.runs[0], t.runs[1])}, t.runs[2:]...)
	}
}

// sorted is what is aside, as a run.
func (t *overlay) sorted() run {
	slices.SortFunc(t.aside, func(a, b placed) int {
		if order := a.compare(b); order != 0 { // mostly without a look at the writes themselves
			return order
		}
		return cmp.Compare(b.nth, a.nth)
	})
	return slices.CompactFunc(t.aside, func(older, newer placed) bool { return t.hides(newer, older) })
}

// hides tells whether two writes are of one key, and takes the older one out of the account then.
func (t *overlay) hides(newer, older placed) bool {
	if newer.compare(older) != 0 {
		return false
	}
	t.keys--
	t.bytes -= older.size()
	return true
}

func (t *overlay) merge(newer, older run) run {
	all := make(run, 0, len(newer)+len(older))
	for len(newer) > 0 && len(older) > 0 {
		switch order := newer[0].compare(older[0]); {
		case order > 0:
			all, older = append(all, older[0]), older[1:]
		case order == 0:
			t.hides(newer[0], older[0])
			older = older[1:]
		default:
			all, newer = append(all, newer[0]), newer[1:]
		}
	}
	return append(append(all, newer...), older...)
}

// find is the write of a key in runs of which an earlier one hides a later one, or nil.
func find(runs []run, key []byte) *write {
	p := placeOf(key)
	for _, r := range runs {
		if at, ok := slices.BinarySearchFunc(r, p, placed.compare); ok {
			return r[at].write
		}
	}
	return nil
}

// cursor walks the writes of a span in one direction.
type cursor interface {
	peek() *write   // nil at the end
	next()          // only where peek is not nil
	skip(to []byte) // forward only: to the first at or after to
}

// runCursor is a cursor of a run.
type runCursor struct {
	rest    run // still to come
	reverse bool
}

func newRunCursor(r run, p span) *runCursor {
	lo, _ := slices.BinarySearchFunc(r, placeOf(p.lo), placed.compare)
	hi := len(r)
	if len(p.hi) > 0 {
		hi, _ = slices.BinarySearchFunc(r, placeOf(p.hi), placed.compare)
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
	p := placeOf(to)
	for range nearKeys {
		if len(c.rest) == 0 || c.rest[0].compare(p) >= 0 {
			return
		}
		c.next()
	}
	at, _ := slices.BinarySearchFunc(c.rest, p, placed.compare)
	c.rest = c.rest[at:]
}

// setCursor is a cursor of what a batch has written when it is made; the batch may write on.
type setCursor struct {
	own     *writeSet
	pending []uint32 // positions in own still to come
	reverse bool
}

func newSetCursor(own *writeSet, p span) *setCursor {
	return &setCursor{own: own, pending: own.within(p.lo, p.hi), reverse: p.reverse}
}

func (c *setCursor) peek() *write {
	switch n := len(c.pending); {
	case n == 0:
		return nil
	case c.reverse:
		return &c.own.writes[c.pending[n-1]]
	default:
		return &c.own.writes[c.pending[0]]
	}
}

func (c *setCursor) next() {
	if c.reverse {
		c.pending = c.pending[:len(c.pending)-1]
	} else {
		c.pending = c.pending[1:]
	}
}

func (c *setCursor) skip(to []byte) {
	for len(c.pending) > 0 && bytes.Compare(c.peek().key, to) < 0 {
		c.next()
	}
}
