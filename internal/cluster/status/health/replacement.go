package health

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
)

// Replacement describes a node that has started with an empty disk at the peer address of an earlier
// member. It lasts until the cluster has copied that member's replicas and removed it.
type Replacement struct {
	Node string `json:"node"` // the new node
	// Replicas is the number of groups in which the earlier member voted. Restored of them no longer need it.
	Replicas int `json:"replicas"`
	Restored int `json:"restored"`
	// ReceivedBytes is how much the new node has received in copies since its start. RemainingBytes
	// estimates the size of the groups that are not restored yet.
	ReceivedBytes  int64  `json:"received_bytes"`
	RemainingBytes uint64 `json:"remaining_bytes"`
}

// progress describes how far the copies are.
func (p *Replacement) progress() string {
	s := fmt.Sprintf("%d of %s restored", p.Restored, text.Count(p.Replicas, "replica"))
	if p.RemainingBytes > 0 {
		s += ", the rest hold about " + humanize.IBytes(p.RemainingBytes)
	}
	if p.ReceivedBytes > 0 {
		s += ", " + humanize.IBytes(uint64(p.ReceivedBytes)) + " received so far"
	}
	return s
}

// successor returns the ID of the member that has taken over the peer address of a leaving one, or "".
func successor(s *placement.State, id string) string {
	old := s.Node(id)
	if old == nil || old.Status != placement.Leaving {
		return ""
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.PeerAddr == old.PeerAddr && n.Status != placement.Leaving && n.Status != placement.Left {
			return n.ID
		}
	}
	return ""
}

// markReplaced returns s, or a copy in which the name of each replaced member says so. Such a member
// usually has the same name as its successor.
func markReplaced(s *placement.State) *placement.State {
	marked := s
	for i := range s.Nodes {
		id := s.Nodes[i].ID
		if s.Nodes[i].Status != placement.Leaving || successor(s, id) == "" {
			continue
		}
		if marked == s {
			marked = s.Clone()
		}
		marked.Nodes[i].Name = s.DisplayName(id) + " (replaced)"
	}
	return marked
}

func (v *view) replaced(id string) bool { return successor(v.state, id) != "" }

// dependsOn reports whether a node votes in the i-th group or is assigned to it.
func (v *view) dependsOn(i int, id string) bool {
	assigned, _ := v.assigned(i)
	return slices.Contains(assigned, id) || voterIndex(v.groups[i].Voters, id) >= 0
}

// replacements returns the replacements in progress.
func (v *view) replacements() (all []Replacement) {
	for _, id := range v.state.Members() {
		next := successor(v.state, id)
		if next == "" {
			continue
		}
		p := Replacement{Node: v.state.DisplayName(next), ReceivedBytes: v.nodes[next].CopiedBytes}
		remaining := 0
		for i := range v.groups {
			if v.dependsOn(i, id) {
				remaining++
				p.RemainingBytes += v.groups[i].Bytes
			}
		}
		p.Replicas = max(v.state.Node(id).DrainTotal, remaining) // A split adds a group.
		p.Restored = p.Replicas - remaining
		all = append(all, p)
	}
	return all
}
