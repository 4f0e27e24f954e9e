package node

import (
	"context"

	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

// notifyConfigApplied asks the meta leader to poll this node and plan again. A replica change
// blocks other changes until the planner sees it finished, so this speeds up rebalancing. If the
// notification is lost or unsupported, the next regular pass has the same effect.
func (n *Node) tellTended() {
	n.refresh(true)
	ctx, cancel := context.WithTimeout(n.ctx, lookTimeout)
	defer cancel()
	if n.leadsMeta() {
		wake(n.tended)
	} else if leader := n.router.KnownLeader(fsm.Meta); leader != "" {
		_, _ = n.hub.Call(ctx, leader, rpc.ConfigApplied, []byte(n.identity.Node()))
	}
}

// handleConfigApplied polls the node that changed a group's members and wakes the planner.
func (n *Node) handleTended(ctx context.Context, node []byte) ([]byte, error) {
	n.lookAt(ctx, string(node))
	wake(n.tended)
	return nil, nil
}
