package storage

import "sync"

// Snapshot is the store as it was at one moment. It may be used by several goroutines. While it is open, what it sees takes
// up space on disk.
type Snapshot struct {
	s    *Store
	view view
	err  error
	once sync.Once
}

// Snapshot is a view of everything committed so far. It must be closed, after the last use of it has returned.
func (s *Store) Snapshot() *Snapshot {
	v := &Snapshot{s: s}
	if v.err = s.begin(); v.err == nil {
		v.view = s.look()
		s.end()
	}
	return v
}

// Get is the value of a key. It is not to be changed, and stays valid after Close.
func (v *Snapshot) Get(key []byte) (value []byte, ok bool, err error) {
	if v.err != nil {
		return nil, false, v.err
	}
	if w := find(v.view.runs, key); w != nil {
		return v.s.written(w)
	}
	return v.s.getBase(v.view.base, key)
}

// Scan calls fn for every key in [lo, hi); see Batch.Scan.
func (v *Snapshot) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (more bool, err error)) error {
	if v.err != nil {
		return v.err
	}
	return v.s.scan(v.view, nil, span{lo, hi, reverse, keysOnly}, fn)
}

// Walk calls fn for keys in [lo, hi) in their order; see Batch.Walk.
func (v *Snapshot) Walk(lo, hi []byte, fn func(key, value []byte) (to []byte, more bool, err error)) error {
	if v.err != nil {
		return v.err
	}
	return v.s.walk(v.view, nil, span{lo: lo, hi: hi}, fn)
}

// Close ends the view.
func (v *Snapshot) Close() {
	if v.view.base != nil {
		v.once.Do(func() { v.s.release(v.view.base) })
	}
}
