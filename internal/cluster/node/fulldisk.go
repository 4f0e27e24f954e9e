package node

import (
	"slices"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

// checkDisk returns an error if this node's disk is too full for an operation, unless other nodes can commit it alone.
// The node then forwards the operation, and its own replica stops following before it takes the store's headroom.
func (n *Node) checkDisk(o op.Op) error {
	err := n.disk.CheckOp(o)
	if err == nil {
		return nil
	}
	routes := n.router.Routes()
	if len(routes.State.Ranges) == 0 { // The node is still joining.
		return err
	}
	needed := n.needsOwnDisk(routes.Find(o))
	if op.Is(o, op.FanOut) {
		needed = slices.ContainsFunc(routes.State.Ranges, func(r placement.Range) bool { return n.needsOwnDisk(r.ID) })
	}
	if needed {
		return err
	}
	return nil
}

// needsOwnDisk reports whether this node leads a partition, or the other replicas with free space are no majority. More
// data would then use up the reserve in which the partition still renews and releases locks.
func (n *Node) needsOwnDisk(id uint32) bool {
	self, members := n.Identity().Node(), n.router.Routes().Members(id)
	withRoom := 0
	for _, member := range members {
		if member != self && !n.status.Unreachable(member) && !n.status.Condition(member).DiskFull {
			withRoom++
		}
	}
	return 2*withRoom <= len(members) || n.router.KnownLeader(id) == self
}
