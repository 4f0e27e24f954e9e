package badgerx

import (
	"bytes"
	"math"
	"runtime/debug"
	"slices"

	"github.com/dgraph-io/badger/v4/y"
)

// Extent describes a table. Its keys have no versions.
type Extent struct {
	First, Last []byte
	Bytes       int64
	// Within has the bytes that belong to each of the given key ranges, to within a block.
	Within []int64
}

// KeyRange is the range [Lo, Hi) of keys.
type KeyRange struct{ Lo, Hi []byte }

// Extents describes the current tables. It searches the index of each table that holds a bound of a range.
func (r *Reader) Extents(ranges ...KeyRange) ([]Extent, error) {
	for {
		l := r.acquire()
		extents, err := l.extents(ranges)
		l.release()
		if l.isCurrent(r.db) { // See Get.
			return extents, err
		}
		if err := r.replace(l); err != nil {
			return nil, err
		}
	}
}

func (l *listing) extents(ranges []KeyRange) (all []Extent, err error) {
	for _, t := range slices.Concat(l.runs...) {
		e := Extent{First: y.ParseKey(t.first), Last: y.ParseKey(t.last), Bytes: int64(len(t.data))}
		for _, keys := range ranges {
			lo, err := t.bytesBelow(keys.Lo)
			if err != nil {
				return nil, err
			}
			hi, err := t.bytesBelow(keys.Hi)
			if err != nil {
				return nil, err
			}
			e.Within = append(e.Within, hi-lo)
		}
		all = append(all, e)
	}
	return all, nil
}

// bytesBelow returns the size of the blocks that begin below a key, with their share of the index.
func (t *listedTable) bytesBelow(key []byte) (size int64, err error) {
	switch {
	case bytes.Compare(key, y.ParseKey(t.first)) <= 0:
		return 0, nil
	case bytes.Compare(key, y.ParseKey(t.last)) > 0:
		return int64(len(t.data)), nil
	}
	defer t.endAccess(debug.SetPanicOnFault(true), &err)
	x, err := t.loadIndex()
	if err != nil {
		return 0, err
	}
	blocks, err := t.search(x, y.KeyWithTs(key, math.MaxUint64))
	return int64(len(t.data)) * int64(blocks) / int64(len(x.entrySums)), err
}
