package membership

import (
	"maps"
	"slices"

	"kahuna/internal/cluster/nodestatus"
	"kahuna/internal/state/fsm"
)

// summaryFollower keeps the leader hints of a large cluster current from the meta leader's
// nodestatus.Summary, and selects the few nodes that this node must still poll. Only this node's own
// polls mark a node as unreachable.
type summaryFollower struct {
	m *Manager
	// leaders holds the leader of each partition without a local replica in the previous summary.
	leaders map[uint32]string
}

// follow applies a summary, which is nil after a failed fetch, and returns the nodes to poll in this
// round.
func (f *summaryFollower) follow(s *nodestatus.Summary, round int) []string {
	m := f.m
	suspects := m.liveness.failing()
	if s == nil {
		suspects[m.deps.Router.KnownLeader(fsm.Meta)] = true
	} else {
		for _, node := range s.Silent {
			suspects[node] = true
		}
		f.updateHints(s, suspects)
	}
	// Polling the nodes that share a partition with this one finds a broken link between replicas.
	neighbours := m.neighbours()
	var first, second []string
	for _, node := range m.Peers() {
		if suspects[node] {
			first = append(first, node)
		} else if neighbours[node] {
			second = append(second, node)
		}
	}
	return slices.Concat(inTurn(first, round, leaderPollsMax), inTurn(second, round, livenessPollsMax))
}

// updateHints sets the hint of each partition whose leader has changed in the summary. If only the
// hint has changed, a request has failed at that leader or was redirected, and the leader is added
// to suspects. The hints of suspects are left to the polls.
func (f *summaryFollower) updateHints(s *nodestatus.Summary, suspects map[string]bool) {
	router, failing := f.m.deps.Router, maps.Clone(suspects)
	leaders := make(map[uint32]string, len(f.leaders))
	for id := range router.Routes().ByID {
		if f.m.deps.Replicas.Get(id) != nil {
			continue
		}
		leader, before, hint := s.Groups[id].Leader, f.leaders[id], router.Hint(id)
		switch leaders[id] = leader; {
		case leader == hint || failing[leader]:
		case leader == "":
			suspects[hint] = true
		case leader == before:
			suspects[leader] = true
		case leader != f.m.cfg.Self.ID:
			router.SetHint(id, leader)
		}
	}
	f.leaders = leaders
}

// neighbours returns the nodes that are assigned a partition of which this node has a replica.
func (m *Manager) neighbours() map[string]bool {
	routes, nodes := m.deps.Router.Routes(), map[string]bool{}
	for _, r := range m.deps.Replicas.All() {
		if at := routes.ByID[r.ID()]; at != nil {
			for _, node := range at.Replicas {
				nodes[node] = true
			}
		}
	}
	return nodes
}
