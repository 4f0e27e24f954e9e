package node

import (
	"maps"
	"sync"
	"sync/atomic"

	"kahuna/internal/cluster/partition"
)

// Set holds a node's open replicas by partition ID. The zero value is empty. Every operation looks
// up a replica and changes are rare, so the map is copied on write.
type replicaSet struct {
	mu sync.Mutex // serializes writers
	by atomic.Pointer[map[uint32]*partition.Replica]
}

func (s *replicaSet) get(id uint32) *partition.Replica {
	if by := s.by.Load(); by != nil {
		return (*by)[id]
	}
	return nil
}

func (s *replicaSet) all() map[uint32]*partition.Replica {
	if by := s.by.Load(); by != nil {
		return *by
	}
	return nil
}

func (s *replicaSet) change(fn func(by map[uint32]*partition.Replica)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := maps.Clone(s.all())
	if next == nil {
		next = map[uint32]*partition.Replica{}
	}
	fn(next)
	s.by.Store(&next)
}

func (s *replicaSet) add(r *partition.Replica) {
	s.change(func(by map[uint32]*partition.Replica) { by[r.ID()] = r })
}

func (s *replicaSet) remove(id uint32) {
	s.change(func(by map[uint32]*partition.Replica) { delete(by, id) })
}

// takeAll empties the set and returns its replicas.
func (s *replicaSet) takeAll() map[uint32]*partition.Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.all()
	s.by.Store(&map[uint32]*partition.Replica{})
	return all
}
