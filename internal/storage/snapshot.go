package storage

import (
	"sync"
	"sync/atomic"

	"kahuna/internal/storage/history"
)

// Snapshot is a consistent read-only view of the store. It is safe for concurrent use. While it is
// open, compaction cannot free the data that it sees.
type Snapshot struct {
	s    *Store
	view view
	err  error
	once sync.Once
	idle atomic.Pointer[history.Iterator] // see view.idle
}

// Snapshot returns a view of everything committed so far. The caller must close it after all calls
// on it have returned.
func (s *Store) Snapshot() *Snapshot {
	v := &Snapshot{s: s}
	if v.err = s.begin(); v.err == nil {
		v.view = s.buffer.newView()
		v.view.idle = &v.idle
		s.end()
	}
	return v
}

// Get returns the value of a key. The caller must not modify it. It stays valid after Close.
func (v *Snapshot) Get(key []byte) (value []byte, ok bool, err error) {
	if v.err != nil {
		return nil, false, v.err
	}
	if isHistory(key) {
		return v.s.getHistory(v.view, nil, key)
	}
	if w := find(v.view.runs, key); w != nil {
		return v.s.bufferedValue(w)
	}
	return v.s.getBase(v.view.base, key)
}

// Scan calls fn for every key in [lo, hi); see Batch.Scan.
func (v *Snapshot) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (more bool, err error)) error {
	if v.err != nil {
		return v.err
	}
	return v.s.scan(v.view, nil, span{lo: lo, hi: hi, reverse: reverse, keysOnly: keysOnly}, fn)
}

// Walk is a forward Scan that can skip keys; see Batch.Walk.
func (v *Snapshot) Walk(lo, hi []byte, fn func(key, value []byte) (to []byte, more bool, err error)) error {
	if v.err != nil {
		return v.err
	}
	return v.s.walk(v.view, nil, span{lo: lo, hi: hi}, fn)
}

// Close releases the snapshot.
func (v *Snapshot) Close() {
	if v.view.base != nil {
		v.once.Do(v.release)
	}
}

func (v *Snapshot) release() {
	if it := v.idle.Swap(nil); it != nil {
		it.Close()
	}
	v.s.releaseView(v.view)
}
