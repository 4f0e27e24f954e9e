package placement

import (
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// DecisionKind is the kind of a Decision. The values are stored, so they must not change. All kinds but
// TransferLeader are edits of the State.
type DecisionKind byte

const (
	SetReplicas    DecisionKind = iota + 1 // Move Range's replica from From to To. One of them may be empty.
	SetMetaVoters                          // Move a meta vote from From to To. One of them may be empty.
	RemoveNode                             // Turn the leaving node From into a tombstone.
	TransferLeader                         // Have From transfer the leadership of Range, or of fsm.Meta, to To.
	Split                                  // Begin to split Range at At.
	Merge                                  // Begin to merge Other into its left neighbour Range.
	EndMove                                // End the change of Range's replicas.
	Cancel                                 // Cancel the split or merge of Range.
	SpreadLeaders                          // Begin or extend the Spreading.
	GatherLeaders                          // End the Spreading.
)

func (k DecisionKind) String() string {
	return [...]string{"", "replica move", "meta voter change", "node removal", "leader transfer", "split", "merge", "end of move", "cancellation",
		"spreading", "gathering"}[k]
}

// Decision is one result of Plan.
type Decision struct {
	Kind     DecisionKind
	Range    uint32
	Other    uint32      // The right side of a merge.
	At       op.Position // The start of a split's child.
	From, To string      // Node IDs.
	// Until is the end of a cooldown, or 0: for From and Range after SetReplicas, and for Range
	// after EndMove.
	Until op.Timestamp
	Why   string
}

// String describes the decision and its reason for logs and operators.
func (s Decision) String() string { return s.action() + " (" + s.Why + ")" }

func (s Decision) action() string {
	switch s.Kind {
	case SetReplicas:
		return describeMove(fmt.Sprintf("replica of partition %d", s.Range), s.From, s.To)
	case SetMetaVoters:
		return describeMove("meta group voter", s.From, s.To)
	case TransferLeader:
		return fmt.Sprintf("transfer leader of partition %d: %s -> %s", s.Range, s.From, s.To)
	case RemoveNode:
		return "remove node " + s.From
	case Split:
		at := fmt.Sprintf("slot %d", s.At.Slot)
		if len(s.At.Name) > 0 {
			at += fmt.Sprintf(" %q", s.At.Name)
		}
		return fmt.Sprintf("split partition %d at %s", s.Range, at)
	case Merge:
		return fmt.Sprintf("merge partitions %d and %d", s.Range, s.Other)
	case EndMove:
		return fmt.Sprintf("finish moving partition %d", s.Range)
	case Cancel:
		return fmt.Sprintf("cancel split or merge of partition %d", s.Range)
	case SpreadLeaders:
		return "spread the leaders"
	case GatherLeaders:
		return "keep the leaders together"
	}
	return "unknown decision"
}

func describeMove(what, from, to string) string {
	switch {
	case from == "":
		return fmt.Sprintf("add %s on %s", what, to)
	case to == "":
		return fmt.Sprintf("remove %s on %s", what, from)
	}
	return fmt.Sprintf("move %s: %s -> %s", what, from, to)
}

// ErrBusy reports that a range is already in another change. Nothing was changed.
var ErrBusy = errors.New("placement: another change is in progress")

// Apply returns the State that results from the edits among decisions, or s itself if there are none.
// now is a TSO timestamp. If any edit does not fit the State, Apply returns an error. It never
// modifies s.
func Apply(s *State, decisions []Decision, now op.Timestamp) (*State, error) {
	e := editor{State: s, now: now}
	for _, decision := range decisions {
		if decision.Kind == TransferLeader {
			continue
		}
		if e.State == s {
			e.State, e.indexes = s.Clone(), s.rangeIndexes()
			e.expireCooldowns(now, e.indexes)
		}
		if err := e.apply(decision); err != nil {
			return nil, fmt.Errorf("placement: cannot %s: %w", decision.action(), err)
		}
	}
	if e.State == s {
		return s, nil
	}
	return e.State, e.Validate()
}

// editor applies decisions to a State. No decision adds, removes or reorders ranges, so indexes stays
// valid.
type editor struct {
	*State
	indexes map[uint32]int
	now     op.Timestamp
}

// rangeIndexes maps partition IDs to indexes in Ranges.
func (s *State) rangeIndexes() map[uint32]int {
	indexes := make(map[uint32]int, len(s.Ranges))
	for i := range s.Ranges {
		indexes[s.Ranges[i].ID] = i
	}
	return indexes
}

func (e *editor) find(id uint32) (*Range, error) {
	if at, found := e.indexes[id]; found {
		return &e.Ranges[at], nil
	}
	return nil, fmt.Errorf("there is no partition %d", id)
}

func (e *editor) apply(decision Decision) (err error) {
	switch decision.Kind {
	case SetReplicas:
		return e.setReplicas(decision)
	case SetMetaVoters:
		e.MetaVoters, err = swap(e.MetaVoters, decision.From, decision.To)
		return err
	case RemoveNode:
		return e.Leave(decision.From)
	case Split:
		return e.split(decision)
	case Merge:
		return e.merge(decision)
	case EndMove, Cancel:
		return e.finish(decision)
	case SpreadLeaders:
		e.Spreading.extend(e.now)
		return nil
	case GatherLeaders:
		e.Spreading.Active = false
		return nil
	}
	return fmt.Errorf("unknown kind %d", decision.Kind)
}

func (e *editor) setReplicas(decision Decision) error {
	r, err := e.find(decision.Range)
	if err != nil {
		return err
	}
	if err := e.begin(Change{Kind: SetReplicas, Range: r.ID, From: decision.From, To: decision.To, Began: e.now}); err != nil {
		return err
	}
	r.Replicas, err = swap(r.Replicas, decision.From, decision.To)
	r.BootstrapPeers = nil // The group exists and must not be bootstrapped again.
	e.addCooldown(Cooldown{Range: r.ID, Node: decision.From, Until: decision.Until})
	return err
}

func (e *editor) split(decision Decision) error {
	r, err := e.find(decision.Range)
	switch {
	case err != nil:
		return err
	case !r.SplitsAt(decision.At):
		return errors.New("the split point is not inside the partition's range")
	case len(e.Ranges)+len(e.Changes) >= MaxRanges:
		return fmt.Errorf("the limit of %d partitions is reached", len(e.Ranges))
	}
	if err := e.begin(Change{Kind: Split, Range: r.ID, Other: e.NextID, At: decision.At, Began: e.now}); err != nil {
		return err
	}
	e.NextID++
	return nil
}

func (e *editor) merge(decision Decision) error {
	l, err := e.find(decision.Range)
	if err != nil {
		return err
	}
	r, err := e.find(decision.Other)
	switch {
	case err != nil:
		return err
	case fsm.IsEnd(l.To) || fsm.Compare(l.To, r.From) != 0:
		return fmt.Errorf("partition %d does not begin where partition %d ends", r.ID, l.ID)
	case !slices.Equal(l.Replicas, r.Replicas):
		return errors.New("their replicas are not on the same nodes")
	case e.Change(r.ID) != nil:
		return fmt.Errorf("%w: partition %d has a pending change", ErrBusy, r.ID)
	}
	return e.begin(Change{Kind: Merge, Range: l.ID, Other: r.ID, Began: e.now})
}

func (e *editor) finish(decision Decision) error {
	c := e.Change(decision.Range)
	if c == nil || (c.Kind == SetReplicas) != (decision.Kind == EndMove) {
		return errors.New("there is no such change")
	}
	if decision.Kind == Cancel {
		c.Cancel = true
		return nil
	}
	e.end(c, decision.Until)
	return nil
}

// swap returns the sorted IDs with from replaced by to.
func swap(ids []string, from, to string) ([]string, error) {
	if from != "" && !slices.Contains(ids, from) || to != "" && slices.Contains(ids, to) {
		return ids, fmt.Errorf("the voters %v have changed since the decision was made", ids)
	}
	next := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id == from })
	if to != "" {
		next = append(next, to)
	}
	slices.Sort(next)
	return next, nil
}
