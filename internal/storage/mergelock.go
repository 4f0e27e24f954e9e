package storage

import "sync"

// mergeLocks holds one mutex per partition ID.
type mergeLocks struct {
	mu sync.Mutex
	by map[uint32]*sync.Mutex
}

// MergeLock returns the merge lock of a partition. The replica that subsumes the partition holds it
// while it takes over the data. The partition's own replica holds it while it writes, if a merge is
// possible. The lock is needed because batches do not detect conflicts. A batch that started before
// the lock was acquired may have read stale data.
func (s *Store) MergeLock(owner uint32) *sync.Mutex {
	h := &s.mergeLocks
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.by == nil {
		h.by = map[uint32]*sync.Mutex{}
	}
	if h.by[owner] == nil {
		h.by[owner] = new(sync.Mutex)
	}
	return h.by[owner]
}
