package storage

import (
	"slices"
	"sync/atomic"
)

// reader implements the reads of a Batch and of a Snapshot.
type reader struct {
	s *Store
	// own holds the writes of a batch, which reads the latest commits. It is nil for a snapshot, which
	// reads view, and once the batch has ended.
	own  *writeSet
	view view
	// ended is the error of all reads if the reader could not start or has ended.
	ended error
	// filedRun is the hint of history.Set.Lookup.
	filedRun atomic.Int32
}

// withView calls fn with what the reader sees now.
func (r *reader) withView(fn func(view) error) error {
	switch {
	case r.ended != nil:
		return r.ended
	case r.own == nil:
		return fn(r.view)
	}
	v := r.s.buffer.newView().withEdits(r.own)
	defer r.s.releaseView(v)
	v.runs = slices.Concat(r.own.runs(), v.runs)
	return fn(v)
}

// Get returns the value of a key, which the caller must not modify. A value from a batch is valid until
// the batch ends. One from a snapshot stays valid after Close.
func (r *reader) Get(key []byte) (value []byte, ok bool, err error) {
	if r.own == nil || isHistory(key) {
		err = r.withView(func(v view) (err error) {
			value, ok, err = r.s.getIn(v, key)
			return err
		})
		return value, ok, err
	}
	if w := r.own.find(key); w != nil {
		return w.value, !w.deleted, nil
	}
	return r.s.buffer.get(key)
}

// Scan calls fn for every key in [lo, hi) that the reader sees when Scan is called, in ascending or
// reverse order. An empty hi means no upper bound. Key and value are valid only during the call,
// and the value is nil with keysOnly. The scan stops when fn returns false or an error. fn may use
// the batch or snapshot.
func (r *reader) Scan(lo, hi []byte, reverse, keysOnly bool, fn scanFunc) error {
	return r.scan(span{lo: lo, hi: hi, reverse: reverse, keysOnly: keysOnly}, fn)
}

// ScanUnfiled is a forward Scan that omits filed versions. It does not read the history files.
func (r *reader) ScanUnfiled(lo, hi []byte, fn scanFunc) error {
	return r.scan(span{lo: lo, hi: hi, unfiled: true}, fn)
}

// Walk is a forward Scan that can skip keys. If fn returns a key, which must be greater than the
// current one, the scan continues at the first key at or after it.
func (r *reader) Walk(lo, hi []byte, fn walkFunc) error {
	return r.rows(span{lo: lo, hi: hi}, func(key, value []byte, _ bool) ([]byte, bool, error) { return fn(key, value) })
}

func (r *reader) scan(p span, fn scanFunc) error {
	return r.rows(p, func(key, value []byte, _ bool) ([]byte, bool, error) {
		more, err := fn(key, value)
		return nil, more, err
	})
}

func (r *reader) rows(p span, fn rowFunc) error {
	return r.withView(func(v view) error { return r.s.walkRows(v, p, fn) })
}
