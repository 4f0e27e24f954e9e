package storage

import (
	"bytes"
)

// storedRow is the newest version of a key in Badger. Its bytes are valid only until the iterator moves.
type storedRow struct {
	key, value []byte
	version    uint64
	marker     bool // the key is deleted
}

// storedIterator iterates over the keys and delete markers of a base, without the write buffer and the history files.
// Its errors are fatal, except for ErrClosed.
type storedIterator struct {
	*engine
	rows  *mergeIterator
	valid bool
}

// openStored returns an iterator that is on the first row of [lo, hi). Unless it fails, the caller must close it.
func (e *engine) openStored(b *base, lo, hi []byte) (it *storedIterator, err error) {
	if err := e.begin(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			e.end()
		}
	}()
	defer e.recoverPanic(nil, &err)
	rows, err := newMergeIterator(e.checked, view{base: b}, span{lo: lo, hi: hi, markers: true})
	if err != nil {
		return nil, e.fatal.raise(err)
	}
	it = &storedIterator{engine: e, rows: rows}
	if err := it.advance(nil); err != nil {
		rows.close()
		return nil, err
	}
	return it, nil
}

// advance moves to the next row, or to the first row at or after to if that is not nil.
func (it *storedIterator) advance(to []byte) (err error) {
	defer it.recoverPanic(nil, &err)
	if to != nil {
		it.rows.skip(to)
	}
	it.valid = it.rows.next()
	if it.rows.err != nil {
		return it.fatal.raise(it.rows.err)
	}
	return it.checkChecksums()
}

func (it *storedIterator) close() {
	it.rowsScanned.Add(it.rows.rows)
	it.rows.close()
	it.end()
}

// walkStored calls fn for the rows of a base in [lo, hi) until it returns false.
func (e *engine) walkStored(b *base, lo, hi []byte, fn func(storedRow) (more bool)) error {
	it, err := e.openStored(b, lo, hi)
	if err != nil {
		return err
	}
	defer it.close()
	for m := it.rows; err == nil && it.valid; err = it.advance(nil) {
		if !fn(storedRow{key: m.key, value: m.value, version: m.it.Item().Version(), marker: m.marker}) {
			break
		}
	}
	return err
}

// nearRows is how many rows an ascendingReader steps over before it seeks.
const nearRows = 32

// ascendingReader looks up keys of one kind and space in a base with one iterator, which is far cheaper than point reads
// if they are close together. It does not find a key below one that it has looked up before.
type ascendingReader struct {
	*engine
	base *base
	it   *storedIterator // nil before the first lookup
}

// get returns the value of a key, which is valid until the next call.
func (r *ascendingReader) get(key []byte) (value []byte, ok bool, err error) {
	if r.it == nil {
		r.it, err = r.openStored(r.base, bytes.Clone(key), PrefixEnd(nil, key[:2]))
	}
	for steps := 0; err == nil && r.it.valid; steps++ {
		row := r.it.rows
		switch order := bytes.Compare(row.key, key); {
		case order >= 0:
			return row.value, order == 0 && !row.marker, nil
		case steps < nearRows:
			err = r.it.advance(nil)
		default:
			err = r.it.advance(bytes.Clone(key))
		}
	}
	return nil, false, err
}

func (r *ascendingReader) close() {
	if r.it != nil {
		r.it.close()
	}
}
