package replicas

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/state/fsm"
)

// Set holds a node's open replicas by partition ID. The zero value is empty. Every operation looks
// up a replica and changes are rare, so the map is copied on write.
type Set struct {
	mu sync.Mutex // serializes writers
	by atomic.Pointer[map[uint32]*partition.Replica]
}

// Get returns the replica of a partition, or nil if this node has none.
func (s *Set) Get(id uint32) *partition.Replica { return s.all()[id] }

// All returns the replicas in no particular order.
func (s *Set) All() []*partition.Replica { return slices.Collect(maps.Values(s.all())) }

// Leads reports whether this node believes that it leads a partition.
func (s *Set) Leads(id uint32) bool {
	r := s.Get(id)
	return r != nil && r.Leads()
}

// Subsumer returns the local replica that recently subsumed a partition, or nil.
func (s *Set) Subsumer(id uint32) *partition.Replica {
	for _, r := range s.All() {
		if slices.ContainsFunc(r.Machine().State().Subsumed, func(a fsm.Subsumed) bool { return a.ID == id }) {
			return r
		}
	}
	return nil
}

func (s *Set) all() map[uint32]*partition.Replica {
	if by := s.by.Load(); by != nil {
		return *by
	}
	return nil
}

func (s *Set) change(fn func(by map[uint32]*partition.Replica)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[uint32]*partition.Replica{}
	maps.Copy(next, s.all())
	fn(next)
	s.by.Store(&next)
}

func (s *Set) add(r *partition.Replica) {
	s.change(func(by map[uint32]*partition.Replica) { by[r.ID()] = r })
}

func (s *Set) remove(id uint32) {
	s.change(func(by map[uint32]*partition.Replica) { delete(by, id) })
}
