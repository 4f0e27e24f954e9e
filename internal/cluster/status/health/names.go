package health

import (
	"cmp"
	"fmt"
	"strings"

	"kahuna/internal/cluster/placement"
)

// labelIDBytes is the length of the part of an ID that a label shows. Commands accept such a prefix.
const labelIDBytes = 8

// markNamesakes returns s, or a copy in which the members that share a name have their labels as names. It also returns
// the names of these members by their IDs.
func markNamesakes(s *placement.State) (marked *placement.State, shared map[string]string) {
	members, counts := s.Members(), map[string]int{}
	for _, id := range members {
		counts[s.DisplayName(id)]++
	}
	if len(counts) == len(members) {
		return s, nil
	}
	marked, shared = s.Clone(), map[string]string{}
	for _, id := range members {
		if name := s.DisplayName(id); counts[name] > 1 {
			shared[id] = name
			marked.Node(id).Name = fmt.Sprintf("%s (%.*s)", name, labelIDBytes, id)
		}
	}
	return marked, shared
}

// DisplayName returns how the rest of the report refers to the node.
func (n *Node) DisplayName() string { return cmp.Or(n.Label, n.Name) }

// DisplayLeader returns the display name of the leader, or "".
func (p Partition) DisplayLeader() string { return cmp.Or(p.LeaderLabel, p.Leader) }

// DisplayReplicas returns the display names of the replicas' nodes.
func (p Partition) DisplayReplicas() []string {
	if p.ReplicaLabels != nil {
		return p.ReplicaLabels
	}
	return p.Replicas
}

// plainName returns the name of a node without a label, for the fields that programs compare with Node.Name.
func (v *view) plainName(id string) string { return cmp.Or(v.sharedNames[id], v.state.DisplayName(id)) }

// argument returns a word that selects the node in a command.
func (n *Node) argument() string {
	plain := func(r rune) bool { return strings.ContainsRune("-._0123456789", r) || 'a' <= r|0x20 && r|0x20 <= 'z' }
	if n.Label != "" || strings.TrimFunc(n.Name, plain) != "" {
		return n.ID
	}
	return n.Name
}

// firstWhere returns the first node that matches, or nil.
func (r *Report) firstWhere(match func(*Node) bool) *Node {
	for i := range r.Nodes {
		if match(&r.Nodes[i]) {
			return &r.Nodes[i]
		}
	}
	return nil
}

// namesakeWarnings describes the members that share a name.
func (r *Report) namesakeWarnings() (warnings []string) {
	var namesakes []string
	for i, n := range r.Nodes { // They are sorted by name.
		if n.Label == "" {
			continue
		}
		namesakes = append(namesakes, fmt.Sprintf("%.*s at %s is %s", labelIDBytes, n.ID, n.Address, n.State()))
		if i+1 == len(r.Nodes) || r.Nodes[i+1].Name != n.Name {
			warnings = append(warnings, fmt.Sprintf("several nodes are named %s, so commands need their IDs: %s; "+
				"give each a different node-name, or remove one that will not return", n.Name, strings.Join(namesakes, "; ")))
			namesakes = nil
		}
	}
	return warnings
}
