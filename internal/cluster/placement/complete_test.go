package placement

import (
	"fmt"
	"strings"
	"testing"
)

func TestComplete(t *testing.T) {
	node := func(id string, status NodeStatus) Node { return Node{ID: id, Status: status} }
	three := []Node{node("a", Active), node("b", Active), node("c", Active)}
	full := []string{"a", "b", "c"}
	for name, test := range map[string]struct {
		s        State
		complete bool
	}{
		"alone":                         {State{Replication: 3, Nodes: three[:1], MetaVoters: full[:1], Ranges: []Range{{ID: 1, Replicas: full[:1]}}}, true},
		"full":                          {State{Replication: 3, Nodes: three, MetaVoters: full, Ranges: []Range{{ID: 1, Replicas: full}}}, true},
		"a replica is missing":          {State{Replication: 3, Nodes: three, MetaVoters: full, Ranges: []Range{{ID: 1, Replicas: full[:2]}}}, false},
		"fewer are wanted":              {State{Replication: 3, Nodes: three, MetaVoters: full, Ranges: []Range{{ID: 1, Replication: 1, Replicas: full[:1]}}}, true},
		"a voter is missing":            {State{Replication: 1, Nodes: three, MetaVoters: full[:1], Ranges: []Range{{ID: 1, Replicas: full[:1]}}}, false},
		"an even number of nodes":       {State{Replication: 1, Nodes: three[:2], MetaVoters: full[:1], Ranges: []Range{{ID: 1, Replicas: full[:1]}}}, true},
		"leaving nodes need no replica": {State{Replication: 3, Nodes: append(three[:2:2], node("c", Leaving)), MetaVoters: full[:1], Ranges: []Range{{ID: 1, Replicas: full[:2]}}}, true},
	} {
		if err := test.s.Complete(); (err == nil) != test.complete {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Complete describes one change, and counts the others if there are any.
func TestCompleteDescribesChanges(t *testing.T) {
	split := Change{Kind: Split, Range: 1}
	for want, changes := range map[string][]Change{
		"partition 1: split in progress":                                      {split},
		"partition 1: split in progress; 2 more partitions are being changed": {split, {Kind: SetReplicas, Range: 2}, {Kind: Merge, Range: 3}},
	} {
		s := State{Replication: 1, Nodes: []Node{{ID: "a", Status: Active}}, MetaVoters: []string{"a"}, Changes: changes}
		if err := s.Complete(); err == nil || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// Unreachable nodes are listed by name if they have a replica or a meta vote.
func TestCheckReachable(t *testing.T) {
	s := State{Nodes: []Node{{ID: "a", Name: "n1"}, {ID: "b", Name: "n2"}, {ID: "c"}, {ID: "d", Name: "n4"}}, MetaVoters: []string{"a", "b"},
		Ranges: []Range{{ID: 1, Replicas: []string{"a", "c"}}}}
	for silent, want := range map[string]string{"": "<nil>", "d": "<nil>", "b": "no answer from n2", "bcd": "no answer from n2, c"} {
		if err := s.CheckReachable(func(id string) bool { return strings.Contains(silent, id) }); fmt.Sprint(err) != want {
			t.Errorf("silent are %q: %v, want %s", silent, err, want)
		}
	}
}
