package membership

import (
	"context"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
)

// handleLeaders shows that this node responds.
func (m *Manager) handleLeaders(_ context.Context, req leadersRequest) (rpc.Empty, error) {
	if req.transferee && m.stopping.Load() {
		return rpc.Empty{}, rpc.Refuse(partition.ErrStopped)
	}
	return rpc.Empty{}, nil
}

// transfereeTimeout is how long AcceptsLeadership waits for a response.
const transfereeTimeout = 300 * time.Millisecond

// AcceptsLeadership reports whether a node responds and is not shutting down. A transfer to any
// other node would leave the group without a leader for an election timeout.
func (m *Manager) AcceptsLeadership(ctx context.Context, node string) bool {
	_, err := leadersRPC.CallWithin(ctx, m.cfg.Endpoint, node, transfereeTimeout, leadersRequest{transferee: true})
	return err == nil
}

// RefuseLeadership makes AcceptsLeadership report false for this node from now on.
func (m *Manager) RefuseLeadership() { m.stopping.Store(true) }

// RefusesLeadership reports whether RefuseLeadership has been called.
func (m *Manager) RefusesLeadership() bool { return m.stopping.Load() }
