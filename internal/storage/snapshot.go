package storage

import (
	"errors"
	"sync"
	"sync/atomic"

	"kahuna/internal/storage/history"
)

// Snapshot is a consistent read-only view of the store. It is safe for concurrent use. While it is
// open, compaction cannot free the data that it sees.
type Snapshot struct {
	reader
	once sync.Once
	idle atomic.Pointer[history.Iterator] // see view.idle
}

// Snapshot returns a view of everything committed so far. The caller must close it after all calls
// on it have returned.
func (s *Store) Snapshot() *Snapshot {
	v := &Snapshot{s: s, ended: s.begin()}
	if v.ended == nil {
		v.view = s.buffer.newView()
		v.view.idle = &v.idle
		s.end()
	}
	return v
}

// Close releases the snapshot. A closed snapshot refers to none of the store's buffers, and its reads fail.
func (v *Snapshot) Close() { v.once.Do(v.release) }

var errReleased = errors.New("storage: the snapshot is already closed")

func (v *Snapshot) release() {
	if v.ended != nil {
		return
	}
	if it := v.idle.Swap(nil); it != nil {
		it.Close()
	}
	v.s.releaseView(v.view)
	v.view, v.ended = view{}, errReleased
}
