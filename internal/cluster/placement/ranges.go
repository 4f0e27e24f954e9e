package placement

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// SetReplication sets the number of replicas of a range; 0 selects the cluster's default. Plan then
// adds or removes replicas one at a time. Both halves of a split inherit the number, and a merge
// keeps that of the left range.
func (s *State) SetReplication(id uint32, n int) error {
	r := s.FindRange(id)
	switch {
	case r == nil:
		return fmt.Errorf("placement: there is no partition %d", id)
	case n < 0 || n > MaxReplicas:
		return fmt.Errorf("placement: invalid replica count %d: a partition has 1 to %d", n, MaxReplicas)
	}
	r.Replication = n
	return nil
}

// Wanted returns how many replicas a range should have, given enough nodes.
func (s *State) Wanted(r *Range) int { return cmp.Or(r.Replication, s.Replication) }

// SplitsAt reports whether a split at a position leaves two ranges that are not empty.
func (r *Range) SplitsAt(at op.Position) bool {
	return fsm.Compare(at, r.From) > 0 && (fsm.IsEnd(r.To) || fsm.Compare(at, r.To) < 0) && at.Slot < op.Slots
}

// LastSlot returns the last slot that has keys in the range.
func (r *Range) LastSlot() int {
	switch {
	case fsm.IsEnd(r.To):
		return op.Slots - 1
	case len(r.To.Name) > 0:
		return int(r.To.Slot)
	}
	return int(r.To.Slot) - 1
}

// ReplicaNotIn returns the first node that has a replica of r but none of other, or "".
func (r *Range) ReplicaNotIn(other *Range) string {
	for _, id := range r.Replicas {
		if !slices.Contains(other.Replicas, id) {
			return id
		}
	}
	return ""
}

// GroupIDs returns the ID of the meta group, followed by those of the partitions in key order.
func (s *State) GroupIDs() []uint32 {
	ids := []uint32{fsm.Meta}
	for i := range s.Ranges {
		ids = append(ids, s.Ranges[i].ID)
	}
	return ids
}

// GroupName returns how messages refer to a partition or to the meta group.
func GroupName(id uint32) string {
	if id == fsm.Meta {
		return "the meta group"
	}
	return fmt.Sprint("partition ", id)
}

// Find returns the range that contains a key. The result points into s.
func (s *State) Find(name []byte) *Range {
	return s.FindAt(op.Position{Slot: op.Slot(name), Name: name})
}

// FindAt returns the range that contains a position. The result points into s.
func (s *State) FindAt(p op.Position) *Range { return &s.Ranges[s.at(p)] }

func (s *State) at(p op.Position) int {
	return sort.Search(len(s.Ranges), func(i int) bool { return fsm.Compare(s.Ranges[i].From, p) > 0 }) - 1
}

// FindRange returns the range with an ID, or nil. The result points into s. It takes linear time,
// so it is not for the request path.
func (s *State) FindRange(id uint32) *Range {
	for i := range s.Ranges {
		if s.Ranges[i].ID == id {
			return &s.Ranges[i]
		}
	}
	return nil
}

// Parts returns copies of the ranges that overlap [from, to), clipped to it.
func (s *State) Parts(from, to op.Position) (parts []Range) {
	for i := s.at(from); i < len(s.Ranges); i++ {
		r := s.Ranges[i]
		if !fsm.IsEnd(to) && fsm.Compare(r.From, to) >= 0 {
			break
		}
		if fsm.Compare(r.From, from) < 0 {
			r.From = from
		}
		if !fsm.IsEnd(to) && (fsm.IsEnd(r.To) || fsm.Compare(to, r.To) < 0) {
			r.To = to
		}
		parts = append(parts, r)
	}
	return parts
}
