package storage

import "sync"

// handovers are locks by the ids of owners.
type handovers struct {
	mu sync.Mutex
	by map[uint32]*sync.Mutex
}

// Handover is held by whoever gives what an owner has in the store to another one, and by that owner when it writes while it may be given
// away: batches do not detect conflicts. A batch that was begun before it was taken may not know what has happened.
func (s *Store) Handover(owner uint32) *sync.Mutex {
	h := &s.handovers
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
