package history

import (
	"bytes"
	"container/heap"
	"iter"
	"slices"

	"github.com/dgraph-io/badger/v4/y"

	"kahuna/internal/op"
)

// nearRows is how many unwanted rows a cursor steps over before it seeks.
const nearRows = 8

// Iterator returns the visible rows of a key range in order. It is not safe for concurrent use.
//
// If the range lies within one name, the iterator opens a run only when the run may hold the next row.
// A read of one version then seeks in one or two files, however often the name was written.
type Iterator struct {
	runs   []*run // oldest first
	floors Floors
	// lo and hi bound the rows that have not been passed.
	lo, hi  []byte
	reverse bool
	// name is nil unless the range lies within it.
	name []byte
	hash uint32
	// unopened is runs, with nil for each run that is open or has no row in the range.
	unopened []*run
	// cursors holds the cursors that are within the range.
	cursors cursorHeap
	// kept holds a cursor or nil for each run. A cursor has moved only over passed and hidden rows, so it
	// also serves a later range.
	kept []*cursor
}

// NewIterator returns an iterator over [lo, hi). An empty hi means no upper bound. The caller must
// close it before it releases the set.
func (s *Set) NewIterator(floors Floors, lo, hi []byte, reverse bool) *Iterator {
	return newIterator(s.runs, floors, lo, hi, reverse)
}

func newIterator(runs []*run, floors Floors, lo, hi []byte, reverse bool) *Iterator {
	it := &Iterator{runs: runs, floors: floors, reverse: reverse, kept: make([]*cursor, len(runs))}
	it.Reset(lo, hi)
	return it
}

// Reset starts on another range. If a forward iterator has not passed lo, it continues from its
// positions in the runs. Reading one name after another then needs few seeks.
func (it *Iterator) Reset(lo, hi []byte) {
	if len(lo) == 0 {
		lo = []byte{0}
	}
	if len(hi) == 0 {
		hi = []byte{0xFF}
	}
	if it.reverse || it.passed(lo) {
		it.Close()
	}
	it.lo, it.hi = append(it.lo[:0], lo...), append(it.hi[:0], hi...)
	it.unopened = append(it.unopened[:0], it.runs...)
	it.cursors, it.name = it.cursors[:0], nil
	name := lo[:nameBytes(lo)]
	if len(name) == 0 || bytes.Compare(hi, afterName(name)) > 0 {
		return
	}
	it.name, it.hash = bytes.Clone(name), y.Hash(name)
	l, _ := it.floors.at(name[positionOffset:])
	if bytes.HasPrefix(hi, name) {
		// The rows in the range were written at or after this, and replaced later.
		l.floor = max(l.floor, timestampOf(tableKey(hi)))
	}
	for i, r := range it.runs {
		if l.hidesAll(r) {
			it.unopened[i] = nil
		}
	}
}

// Peek returns the next row, or a nil key at the end. The row is valid until the next call of Peek.
// After an error the caller can only close the iterator.
func (it *Iterator) Peek() (key, value []byte, err error) {
	for len(it.cursors) > 0 && it.passed(it.cursors[0].key) {
		c := it.cursors[0]
		if err := it.advance(c); err != nil {
			return nil, nil, err
		}
		if it.ended(c) {
			heap.Pop(&it.cursors)
		} else {
			heap.Fix(&it.cursors, 0)
		}
	}
	if err := it.openRuns(); err != nil || len(it.cursors) == 0 {
		return nil, nil, err
	}
	return it.cursors[0].key, it.cursors[0].value, nil
}

// Next passes the row that Peek has returned.
func (it *Iterator) Next() {
	if key := it.cursors[0].key; it.reverse {
		it.hi = append(it.hi[:0], key...)
	} else {
		it.lo = append(append(it.lo[:0], key...), 0)
	}
}

// Skip passes the rows below a key. The iterator must not be a reverse one.
func (it *Iterator) Skip(to []byte) {
	if bytes.Compare(to, it.lo) > 0 {
		it.lo = append(it.lo[:0], to...)
	}
}

// Close ends the iteration.
func (it *Iterator) Close() {
	for _, c := range it.kept {
		if c != nil {
			c.close()
		}
	}
	clear(it.kept)
}

// passed reports whether a key precedes the remaining range in the direction of iteration.
func (it *Iterator) passed(key []byte) bool {
	if it.reverse {
		return bytes.Compare(key, it.hi) >= 0
	}
	return bytes.Compare(key, it.lo) < 0
}

// ended reports whether a cursor has left the range in the direction of iteration.
func (it *Iterator) ended(c *cursor) bool {
	switch {
	case c.key == nil:
		return true
	case it.reverse:
		return bytes.Compare(c.key, it.lo) < 0
	}
	return bytes.Compare(c.key, it.hi) >= 0
}

// advance moves a cursor to its first visible row in the remaining range, or until it has ended.
func (it *Iterator) advance(c *cursor) (err error) {
	for steps := 1; err == nil && !it.ended(c); steps++ {
		passed := it.passed(c.key)
		switch {
		case !passed && !it.floors.hidesIn(c.run.id, c.key, Replaced(c.value)):
			return nil
		case it.reverse || steps%nearRows != 0:
			err = c.advance()
		case passed:
			err = c.seek(tableKey(it.lo))
		default:
			err = c.seek(tableKey(it.floors.hiddenUntil(c.run, c.key)))
		}
	}
	return err
}

// openRuns opens the runs that may hold the next row.
func (it *Iterator) openRuns() error {
	switch {
	case it.name == nil:
		err := it.openAll(slices.All(it.unopened), func(*run) bool { return true })
		it.unopened = it.unopened[:0]
		return err
	case it.reverse:
		return it.openAll(slices.All(it.unopened), it.mayHoldOlder)
	case !bytes.HasPrefix(it.lo, it.name): // Skip has passed the name.
		return nil
	}
	// The order only saves work. The version that was current at newest is in one of the oldest runs that
	// reach beyond newest. If no file has it, the next row is in one of the newest other runs.
	newest := it.newestWanted()
	err := it.openAll(slices.All(it.unopened), func(r *run) bool { return r.newest > newest && it.mayHoldNewer(r, newest) })
	if err != nil {
		return err
	}
	return it.openAll(slices.Backward(it.unopened), func(r *run) bool { return it.mayHoldNewer(r, newest) })
}

// newestWanted returns the highest timestamp in the remaining range of a forward iterator over a name.
func (it *Iterator) newestWanted() op.Timestamp {
	var key [timestampBytes]byte
	copy(key[:], it.lo[len(it.name):])
	ts := timestampOf(key[:])
	if len(it.lo) > len(it.name)+timestampBytes && ts > 0 {
		ts--
	}
	return ts
}

// mayHoldNewer reports whether a run may have a version that is newer than the best one so far, and
// not newer than newest. Such a version was written when the best one was replaced, or later.
func (it *Iterator) mayHoldNewer(r *run, newest op.Timestamp) bool {
	if len(it.cursors) == 0 {
		return true
	}
	replaced := Replaced(it.cursors[0].value)
	return replaced <= newest && replaced < r.newest
}

// mayHoldOlder reports whether a run may have a version that is older than the best one so far. Such
// a version was replaced when the best one was written, or earlier.
func (it *Iterator) mayHoldOlder(r *run) bool {
	return len(it.cursors) == 0 || r.oldest <= timestampOf(it.cursors[0].key)
}

// openAll opens the wanted ones of the unopened runs. A run that is not wanted stays so until the next
// row is passed.
func (it *Iterator) openAll(unopened iter.Seq2[int, *run], wanted func(*run) bool) error {
	for i, r := range unopened {
		if r == nil || !wanted(r) {
			continue
		}
		it.unopened[i] = nil
		if err := it.open(i); err != nil {
			return err
		}
	}
	return nil
}

// open adds the cursor of a run to the heap, if the run has a row in the range.
func (it *Iterator) open(index int) (err error) {
	r, c := it.runs[index], it.kept[index]
	positioned := c != nil && (c.key == nil || !it.passed(c.key))
	if !positioned && it.name != nil {
		if admitted, err := r.mayHold(it.name, it.hash); !admitted {
			return err
		}
	}
	if c == nil {
		start := it.lo
		if it.reverse {
			start = it.hi
		}
		c = &cursor{run: r, reverse: it.reverse}
		it.kept[index] = c
		err = c.seek(tableKey(start))
	}
	if err == nil {
		err = it.advance(c)
	}
	if err != nil || it.ended(c) {
		return err
	}
	heap.Push(&it.cursors, c)
	return nil
}

// cursorHeap orders cursors by their rows, in the direction of iteration.
type cursorHeap []*cursor

func (h cursorHeap) Len() int      { return len(h) }
func (h cursorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *cursorHeap) Push(c any)   { *h = append(*h, c.(*cursor)) }

func (h cursorHeap) Less(i, j int) bool {
	if h[i].reverse {
		i, j = j, i
	}
	return bytes.Compare(h[i].key, h[j].key) < 0
}

func (h *cursorHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
