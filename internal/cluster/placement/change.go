package placement

import (
	"fmt"
	"slices"

	"kahuna/internal/op"
)

// Change is a Decision of the planner that is in flight. It stays in the State until the group
// leaders have executed it. A range is in at most one Change, as Range or as Other. Any leader that
// finds a Change continues it, regardless of which one began it.
//
//   - SetReplicas: Range.Replicas already holds the target. Plan ends the change when the group's
//     configuration matches.
//   - Split: Other is the child's ID, reserved from NextID. The parent's log decides the outcome.
//     Only the parent's leader ends the change: with EndSplit once the log has the split, or with
//     Drop once it never can.
//   - Merge: Range subsumes Other, its right neighbour, whose replicas are on the same nodes. Only
//     the left leader ends the change, with EndMerge or Drop, as its log has decided.
type Change struct {
	Kind     DecisionKind // SetReplicas, Split or Merge.
	Range    uint32       // The parent of a split, or the left side of a merge.
	Other    uint32       // The child of a split, the right side of a merge, or 0.
	At       op.Position
	From, To string       // The node IDs of SetReplicas, as in Decision.
	Began    op.Timestamp // The start time, or 0 if unknown.
	Cancel   bool         // The split or merge should be dropped if that is still possible.
}

// Cooldown suspends the planner's optional changes to a range until a time. Repairs still run.
type Cooldown struct {
	Range uint32
	// Node, if set, must not get a replica of the range. If it is empty, the range is not split,
	// merged or moved.
	Node  string
	Until op.Timestamp
}

// Limits of the changes and cooldowns in a State.
const (
	MaxChanges   = 4096
	MaxCooldowns = 4096
)

// Change returns the change in flight that involves a range, or nil. The result points into s.
func (s *State) Change(id uint32) *Change {
	for i := range s.Changes {
		if c := &s.Changes[i]; c.Range == id || c.Kind == Merge && c.Other == id {
			return c
		}
	}
	return nil
}

// MayExist reports whether a partition that is not in the range map may exist now or later: it is
// the child of a split in flight, or its ID is newer than the State.
func (s *State) MayExist(id uint32) bool {
	return id >= s.NextID || slices.ContainsFunc(s.Changes, func(c Change) bool { return c.Kind == Split && c.Other == id })
}

// EndSplit records a split that the parent's log has committed. The child begins at Change.At and
// has the parent's replicas. Both ranges are in cooldown until cool.
func (s *State) EndSplit(parent uint32, cool op.Timestamp) error {
	c, at, err := s.ending(Split, parent)
	if err != nil {
		return err
	}
	left := &s.Ranges[at]
	left.Epoch++
	left.BootstrapPeers = nil
	right := *left
	right.ID, right.From, right.Replicas = c.Other, c.At, slices.Clone(left.Replicas)
	left.To = c.At
	s.Ranges = slices.Insert(s.Ranges, at+1, right)
	s.end(c, cool)
	return nil
}

// EndMerge records a merge that the left partition's log has committed. The ID of the right
// partition is never reused.
func (s *State) EndMerge(left uint32, cool op.Timestamp) error {
	c, at, err := s.ending(Merge, left)
	if err != nil {
		return err
	}
	l, r := &s.Ranges[at], &s.Ranges[at+1]
	l.Epoch, l.To, l.BootstrapPeers = max(l.Epoch, r.Epoch)+1, r.To, nil
	s.Ranges = slices.Delete(s.Ranges, at+1, at+2)
	s.end(c, cool)
	return nil
}

// Drop ends a split or merge that has not happened and never will. A child's ID is not reused.
func (s *State) Drop(id uint32, cool op.Timestamp) error {
	c := s.Change(id)
	if c == nil || c.Kind == SetReplicas || c.Range != id {
		return fmt.Errorf("placement: partition %d is not being split or merged", id)
	}
	s.end(c, cool)
	return nil
}

func (s *State) ending(kind DecisionKind, id uint32) (c *Change, at int, err error) {
	c = s.Change(id)
	at = slices.IndexFunc(s.Ranges, func(r Range) bool { return r.ID == id })
	if c == nil || c.Kind != kind || c.Range != id || at < 0 {
		return nil, 0, fmt.Errorf("placement: there is no %s of partition %d", kind, id)
	}
	return c, at, nil
}

// end removes a change and puts its ranges in cooldown.
func (s *State) end(c *Change, until op.Timestamp) {
	over := *c
	s.Changes = slices.DeleteFunc(s.Changes, func(c Change) bool { return c.Range == over.Range })
	s.addCooldown(Cooldown{Range: over.Range, Until: until})
	if over.Kind != SetReplicas && s.FindRange(over.Other) != nil {
		s.addCooldown(Cooldown{Range: over.Other, Until: until})
	}
}

// addCooldown adds a cooldown, replacing one for the same range and node. At the limit, it evicts
// the cooldown that ends first.
func (s *State) addCooldown(c Cooldown) {
	if c.Until == 0 {
		return
	}
	s.Cooldowns = slices.DeleteFunc(s.Cooldowns, func(old Cooldown) bool { return old.Range == c.Range && old.Node == c.Node })
	if len(s.Cooldowns) >= MaxCooldowns {
		first := slices.MinFunc(s.Cooldowns, func(a, b Cooldown) int { return int(a.Until) - int(b.Until) })
		s.Cooldowns = slices.DeleteFunc(s.Cooldowns, func(old Cooldown) bool { return old == first })
	}
	s.Cooldowns = append(s.Cooldowns, c)
}

// expireCooldowns removes the cooldowns that have ended or whose range or node is gone.
func (s *State) expireCooldowns(now op.Timestamp, indexes map[uint32]int) {
	s.Cooldowns = slices.DeleteFunc(s.Cooldowns, func(c Cooldown) bool {
		_, there := indexes[c.Range]
		n := s.Node(c.Node)
		return c.Until <= now || !there || c.Node != "" && (n == nil || n.Status == Left)
	})
}

func (s *State) begin(c Change) error {
	if old := s.Change(c.Range); old != nil && (c.Kind != SetReplicas || old.Kind != SetReplicas) {
		return fmt.Errorf("%w: partition %d has a pending %s", ErrBusy, c.Range, old.Kind)
	}
	s.Changes = slices.DeleteFunc(s.Changes, func(old Change) bool { return old.Range == c.Range })
	if len(s.Changes) >= MaxChanges {
		return fmt.Errorf("%w: the limit of %d concurrent changes is reached", ErrBusy, len(s.Changes))
	}
	at, _ := slices.BinarySearchFunc(s.Changes, c.Range, func(c Change, id uint32) int { return int(c.Range) - int(id) })
	s.Changes = slices.Insert(s.Changes, at, c)
	return nil
}

// InFlight returns the number of changes of one kind that are in progress.
func (s *State) InFlight(kind DecisionKind) (n int) {
	for i := range s.Changes {
		if s.Changes[i].Kind == kind {
			n++
		}
	}
	return n
}
