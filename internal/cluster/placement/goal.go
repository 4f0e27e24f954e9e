package placement

import "slices"

// Goal is the target Raft configuration of a group, as node IDs. Raft addresses a node by its ID.
type Goal struct{ Voters, Nonvoters []string }

// RangeGoal returns the goal of a range's group: its replicas are voters, and there are no other
// members.
func (s *State) RangeGoal(r *Range) Goal { return Goal{Voters: r.Replicas} }

// MetaGoal returns the goal of the meta group: MetaVoters are voters, and all other members of the
// cluster are non-voters. A leaving node whose address another node has taken is left out.
func (s *State) MetaGoal() Goal {
	g := Goal{Voters: s.MetaVoters}
	holders := make(map[string]string, len(s.Nodes)) // Node IDs by address.
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Status != Left && (holders[n.PeerAddr] == "" || n.Status == Active) {
			holders[n.PeerAddr] = n.ID
		}
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		gone := n.Status == Left || n.Status == Leaving && holders[n.PeerAddr] != n.ID
		if !gone && !slices.Contains(s.MetaVoters, n.ID) {
			g.Nonvoters = append(g.Nonvoters, n.ID)
		}
	}
	return g
}
