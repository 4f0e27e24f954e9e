package placement

import (
	"errors"
	"fmt"
	"strings"
)

// Complete is nil when every group has as many members as it can have and none is being changed; else it tells of a group that is not
// so. A node that is away counts as one that could have replicas; Away tells of it.
func (s *State) Complete() error {
	active := 0
	for i := range s.Nodes {
		if s.Nodes[i].Status == Active {
			active++
		}
	}
	if len(s.MetaVoters) < odd(min(MaxMetaVoters, max(active, 1))) {
		return fmt.Errorf("the meta group has %d voters, of %d nodes", len(s.MetaVoters), active)
	}
	for i := range s.Ranges {
		r := &s.Ranges[i]
		if len(r.Replicas) < min(s.Wanted(r), active) {
			return fmt.Errorf("partition %d has %d replicas, of %d nodes", r.ID, len(r.Replicas), active)
		}
	}
	if len(s.Changes) > 0 {
		c := &s.Changes[0]
		what := map[StepKind]string{SetReplicas: "its replicas move", Split: "it is being split", Merge: "it is being merged"}[c.Kind]
		if others := len(s.Changes) - 1; others > 0 {
			what += fmt.Sprintf("; %d more partitions are being changed", others)
		}
		return fmt.Errorf("partition %d: %s", c.Range, what)
	}
	return nil
}

// ErrAway is for nodes that do not answer. Their names follow.
var ErrAway = errors.New("no answer from")

// Away is an ErrAway when nodes with replicas are silent: their groups stand the loss of fewer others. One that has none is not missed.
func (s *State) Away(silent func(node string) bool) error {
	var names []string
	for _, id := range s.Members() {
		if silent(id) && s.groupsOf(id) > 0 {
			names = append(names, s.Called(id))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%w %s", ErrAway, strings.Join(names, ", "))
}
