package badgerx

import (
	"bytes"
	"encoding/binary"
	"math"
	"sort"

	badger "github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/y"
)

// Iterator is a Badger iterator that can verify the blocks that it has passed. The caller must begin with
// Seek, and must call Check before it relies on the iterator's position.
type Iterator struct {
	*badger.Iterator
	listing *listing
	readTs  uint64
	reverse bool
	// end is the key at which the caller stops: the upper bound, or in reverse the lower one. It is empty
	// if there is none.
	end []byte

	// cursors has a cursor for each run of the listing.
	cursors []runCursor
	// edge is the nearest key at which a cursor must advance, without its version. It is nil if there is
	// none.
	edge     []byte
	position []byte // buffer for a key with a version
	err      error
}

// NewIterator returns an iterator over [lo, hi) in a read-only transaction. An empty hi means no upper
// bound. The iterator may leave the range, but Check ignores what lies outside it. The caller must close
// it.
func (r *Reader) NewIterator(txn *badger.Txn, o badger.IteratorOptions, lo, hi []byte) (*Iterator, error) {
	it := &Iterator{readTs: txn.ReadTs(), reverse: o.Reverse, end: hi}
	if o.Reverse {
		it.end = lo
	}
	// Badger's iterator keeps its tables for as long as it is open, so the listing must be of the same time.
	for {
		it.listing = r.acquire()
		it.Iterator = txn.NewIterator(o)
		if it.listing.isCurrent(r.db) {
			it.cursors = make([]runCursor, len(it.listing.runs))
			return it, nil
		}
		it.Close()
		if err := r.replace(it.listing); err != nil {
			return nil, err
		}
	}
}

// Close ends the iteration.
func (it *Iterator) Close() {
	it.Iterator.Close()
	it.listing.release()
}

// Seek moves to the first key at or after a key, or in reverse to the last at or before it. An empty key
// rewinds.
func (it *Iterator) Seek(key []byte) {
	version := it.readTs
	if it.reverse {
		version = 0
	}
	position := it.withVersion(key, version)
	for i, run := range it.listing.runs {
		if it.err == nil {
			it.err = it.seekRun(&it.cursors[i], run, position)
		}
	}
	it.findEdge()
	if it.err == nil { // Badger may exit the process at a damaged index.
		it.Iterator.Seek(key)
	}
}

// withVersion returns a key as tables store it, or nil for an empty key. It reuses its buffer.
func (it *Iterator) withVersion(key []byte, version uint64) []byte {
	if len(key) == 0 {
		return nil
	}
	it.position = binary.BigEndian.AppendUint64(append(it.position[:0], key...), math.MaxUint64-version)
	return it.position
}

// precedes reports whether a comes before b in the direction of iteration.
func (it *Iterator) precedes(a, b []byte) bool {
	if it.reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b) < 0
}

// isBeyond reports whether a key is past the end of the range.
func (it *Iterator) isBeyond(key []byte) bool {
	return len(it.end) > 0 && (bytes.Compare(key, it.end) < 0) == it.reverse
}

// Check returns an error if damage may have hidden a key between the last Seek and the current position.
// If the iterator is not valid, that position is the end of the range.
func (it *Iterator) Check() error {
	if it.err != nil || it.edge == nil {
		return it.err
	}
	// The newest version comes first in a table. A reverse iterator has passed all versions of its key.
	key, version := it.end, uint64(math.MaxUint64)
	if it.Valid() && !it.isBeyond(it.Item().Key()) {
		key = it.Item().Key()
		if !it.reverse {
			version = it.Item().Version()
		}
	}
	if len(key) > 0 && it.precedes(key, it.edge) {
		return nil
	}
	position := it.withVersion(key, version)
	for i := 0; i < len(it.cursors) && it.err == nil; i++ {
		it.err = it.cursors[i].reach(position)
	}
	it.findEdge()
	return it.err
}

func (it *Iterator) findEdge() {
	it.edge = nil
	for i := range it.cursors {
		edge := y.ParseKey(it.cursors[i].edge())
		if edge != nil && (it.edge == nil || it.precedes(edge, it.edge)) {
			it.edge = edge
		}
	}
}

// runCursor is a BlockCursor over the tables of a run.
type runCursor struct {
	blocks BlockCursor
	// rest holds the tables that follow the one of blocks in the direction of iteration, in key order.
	rest []*listedTable
}

// seekRun verifies what a seek reads in a run. A nil position stands for a rewind.
func (it *Iterator) seekRun(c *runCursor, run []*listedTable, position []byte) error {
	c.blocks.reverse, c.blocks.edge = it.reverse, c.blocks.edge[:0]
	switch {
	case position == nil:
		c.rest = run
	case it.reverse:
		c.rest = run[:sort.Search(len(run), func(i int) bool { return y.CompareKeys(run[i].first, position) > 0 })]
	default:
		c.rest = run[findTable(run, position):]
	}
	if len(c.rest) == 0 || it.isBeyond(y.ParseKey(c.nextTableStart())) {
		c.rest = nil
		return nil
	}
	return c.openNextTable(position)
}

// nextTableStart returns the key with which the next table starts in the direction of iteration.
func (c *runCursor) nextTableStart() []byte {
	if c.blocks.reverse {
		return c.rest[len(c.rest)-1].last
	}
	return c.rest[0].first
}

func (c *runCursor) openNextTable(position []byte) error {
	var t *listedTable
	if c.blocks.reverse {
		t, c.rest = c.rest[len(c.rest)-1], c.rest[:len(c.rest)-1]
	} else {
		t, c.rest = c.rest[0], c.rest[1:]
	}
	return c.blocks.Seek(t.TableChecker, position, c.blocks.reverse)
}

// edge returns the key at which the cursor must advance, or nil at the end of the run.
func (c *runCursor) edge() []byte {
	switch {
	case len(c.blocks.edge) > 0:
		return c.blocks.edge
	case len(c.rest) > 0:
		return c.nextTableStart()
	}
	return nil
}

// reach verifies the blocks up to a position, or all remaining ones if that is nil.
func (c *runCursor) reach(position []byte) (err error) {
	for {
		if position == nil {
			err = c.blocks.finish()
		} else {
			err = c.blocks.Reach(position)
		}
		if err != nil || len(c.rest) == 0 || position != nil && !c.reachesNextTable(position) {
			return err
		}
		if err := c.openNextTable(nil); err != nil {
			return err
		}
	}
}

func (c *runCursor) reachesNextTable(position []byte) bool {
	order := y.CompareKeys(position, c.nextTableStart())
	return order == 0 || (order < 0) == c.blocks.reverse
}
