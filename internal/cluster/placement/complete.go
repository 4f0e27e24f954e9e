package placement

import (
	"errors"
	"fmt"
	"strings"
)

// Complete returns nil if every group has as many members as it can and no change is in flight.
// Otherwise the error describes one incomplete group. Unreachable nodes count as able to hold
// replicas; CheckReachable reports them.
func (s *State) Complete() error {
	active := s.ActiveNodes()
	if len(s.MetaVoters) < s.WantedMetaVoters() {
		return fmt.Errorf("the meta group has only %d voters with %d active nodes", len(s.MetaVoters), active)
	}
	for i := range s.Ranges {
		r := &s.Ranges[i]
		if len(r.Replicas) < min(s.Wanted(r), active) {
			return fmt.Errorf("partition %d has only %d replicas with %d active nodes", r.ID, len(r.Replicas), active)
		}
	}
	if len(s.Changes) > 0 {
		c := &s.Changes[0]
		what := map[DecisionKind]string{SetReplicas: "replicas are moving", Split: "split in progress", Merge: "merge in progress"}[c.Kind]
		if others := len(s.Changes) - 1; others > 0 {
			what += fmt.Sprintf("; %d more partitions are being changed", others)
		}
		return fmt.Errorf("partition %d: %s", c.Range, what)
	}
	return nil
}

// ErrUnreachable reports unreachable nodes. Their names follow it. INFO shows this text.
var ErrUnreachable = errors.New("no answer from")

// CheckReachable returns ErrUnreachable if a node that has replicas is unreachable, because its
// groups then tolerate fewer failures. Nodes without replicas are ignored.
func (s *State) CheckReachable(silent func(node string) bool) error {
	var names []string
	for _, id := range s.Members() {
		if silent(id) && s.groupsOf(id) > 0 {
			names = append(names, s.DisplayName(id))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%w %s", ErrUnreachable, strings.Join(names, ", "))
}
