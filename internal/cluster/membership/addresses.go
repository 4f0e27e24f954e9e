package membership

import (
	"context"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
)

// A node learns the address of a member from its own cluster state, from that member's join request, and from the
// response to its own join request. Any of these can be older than the others, so none takes precedence. The address
// book changes in two cases only: the local cluster state has changed the member's address, or the member has answered
// at another one.

// peerAddresses returns the addresses of the members by their IDs.
func peerAddresses(s *placement.State) map[string]string {
	addresses := map[string]string{}
	for _, node := range s.Nodes {
		if node.Status != placement.Left {
			addresses[node.ID] = node.PeerAddr
		}
	}
	return addresses
}

// tryAddresses adopts those addresses of a cluster state at which their members answer.
func (m *Manager) tryAddresses(ctx context.Context, s *placement.State) {
	var differing []*placement.Node
	for i := range s.Nodes {
		node := &s.Nodes[i]
		if node.Status != placement.Left && node.ID != m.cfg.Self.ID && node.PeerAddr != m.cfg.Endpoint.Address(node.ID) {
			differing = append(differing, node)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	taskgroup.Each(differing, len(differing), func(node *placement.Node) {
		m.cfg.Endpoint.AddAddressIfCurrent(ctx, node.ID, node.PeerAddr)
	})
}

// watchAddresses returns to the addresses of the local cluster state once their members answer there. A member that has
// used another address without committing it finds its description correct, so it announces nothing.
func (m *Manager) watchAddresses(ctx context.Context) {
	for clock.Pause(ctx, nodestatus.PollInterval) {
		m.tryAddresses(ctx, m.cfg.Router.State())
	}
}
