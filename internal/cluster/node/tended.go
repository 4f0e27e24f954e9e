package node

import (
	"context"

	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

// A change of replicas ends when the controller sees that the group has come to it, and until then it keeps others from beginning. So a leader
// that has changed members says so at once. When that is lost, or the other node does not know of it, the next look and the next plan see it.

// tellTended has the controller look at this node.
func (n *Node) tellTended() {
	n.refresh(true)
	ctx, cancel := context.WithTimeout(n.ctx, lookTimeout)
	defer cancel()
	if n.leadsMeta() {
		wake(n.tended)
	} else if leader := n.router.known(fsm.Meta); leader != "" {
		_, _ = n.hub.Call(ctx, leader, rpc.ConfigApplied, []byte(n.identity.Node()))
	}
}

// handleTended looks at a node that has changed members, and wakes the controller.
func (n *Node) handleTended(ctx context.Context, node []byte) ([]byte, error) {
	n.lookAt(ctx, string(node))
	wake(n.tended)
	return nil, nil
}
