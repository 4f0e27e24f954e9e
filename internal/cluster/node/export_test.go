package node

import (
	"context"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// KindClock is the kind of call by which nodes ask for timestamps.
const KindClock = rpc.Timestamps

// AskClock takes timestamps from a node at an address.
func (n *Node) AskClock(ctx context.Context, node, addr string, count int) (op.Timestamp, error) {
	n.hub.AddAddress(node, addr)
	return n.askClock(ctx, node, count)
}

// CallClock asks a node for timestamps with a request of one's own making.
func (n *Node) CallClock(ctx context.Context, node string, body []byte) ([]byte, error) {
	return n.hub.Call(ctx, node, rpc.Kind(rpc.Timestamps), body)
}

// CarryOut carries on a split or a merge of a partition that this node leads, as the state said once.
func (n *Node) CarryOut(ctx context.Context, c *placement.Change) error {
	if c.Kind == placement.Merge {
		return n.mergeStep(ctx, n.Replica(c.Range), c)
	}
	return n.splitStep(ctx, n.Replica(c.Range), c)
}

// AskMerge asks this node for a step of a merge of two partitions at their epochs, and gives that of the right one.
func (n *Node) AskMerge(ctx context.Context, act string, left, right *partition.Replica, at uint64) (epoch uint64, err error) {
	s := left.Machine().State()
	said, err := n.askMember(ctx, n.identity.Node(), mergeAct(act), &mergeCall{Left: left.ID(), Right: right.ID(), Epoch: s.Epoch, From: s.To, At: at})
	return said.Epoch, err
}

// Houses tells whether a partition that this node leads is the resident of its clock.
func (n *Node) Houses(id uint32) bool {
	t, _ := n.Replica(id).Tenure()
	return t.Term > 0 && n.oracle.houses(t)
}

// Settle has a resident admitted to this node's clock, if that may be.
func (n *Node) Settle(ctx context.Context) { n.settle(ctx, n.router.State()) }

// Deliver handles the birth of a partition on this node.
func (n *Node) Deliver(parent, child uint32) error { return n.deliver(birth{parent, child}) }

// Admit claims what a snapshot of a partition has that was received.
func (n *Node) Admit(id uint32) error {
	s := n.Replica(id).Machine().State()
	return n.admitState(id, &s)
}
