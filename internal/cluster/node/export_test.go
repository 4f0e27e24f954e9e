package node

import (
	"context"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
)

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

// Deliver handles the birth of a partition on this node.
func (n *Node) Deliver(parent, child uint32) error { return n.deliver(birth{parent, child}) }

// Admit claims what a snapshot of a partition has that was received.
func (n *Node) Admit(id uint32) error {
	s := n.Replica(id).Machine().State()
	return n.admitState(id, &s)
}
