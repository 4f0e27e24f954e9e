package operator

import (
	"slices"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

// Redisson forgets a master that has no slots, and asks only the masters that it remembers for a new slot map. If one
// node leads every slot, Redisson therefore never learns of that node's successor. The map for such a client lends one
// slot to each of the other nodes, which forwards the slot's requests to the leader. Listing those nodes as replicas
// would not do, because Redisson prefers replicas for its reads, which would then be stale.
//
// The node at index i borrows the last slot but i. All nodes thus report the same map, and a change of leader moves no
// lent slot. A node that leads partitions borrows too. Redisson closes its client for a master that loses all its slots,
// and keeps using that closed client if the same map gives the master other slots.

// FirstLendableSlot is the lowest slot that can be lent. It limits the borrowers to the first 64 members.
const FirstLendableSlot = op.Slots - 64

// Borrower returns the index in Topology.Nodes of the node that may borrow a slot from FirstLendableSlot on.
func Borrower(slot uint16) int { return op.Slots - 1 - int(slot) }

// LendSlots gives each usable node its slot.
func (t *Topology) LendSlots() {
	// A node that is cut off must not make its clients forget the majority.
	cutOff := t.lacksMajority()
	for slot := uint16(FirstLendableSlot); slot < op.Slots; slot++ {
		i := Borrower(slot)
		if i >= len(t.Nodes) {
			continue
		}
		// Redisson does not start unless it can connect to every master that has slots.
		if n := &t.Nodes[i]; n.Status == placement.Active && n.ClusterAddr != "" && (cutOff || !t.IsUnreachable(i)) {
			t.assign(slot, i)
		}
	}
}

// lacksMajority reports whether this node reaches at most half of the members.
func (t *Topology) lacksMajority() bool {
	reached := 0
	for i := range t.Nodes {
		if !t.IsUnreachable(i) {
			reached++
		}
	}
	return 2*reached <= len(t.Nodes)
}

// assign gives one slot to a node, and splits the range that contains the slot.
func (t *Topology) assign(slot uint16, node int) {
	i := slices.IndexFunc(t.Slots, func(r SlotRange) bool { return slot <= r.To })
	if t.Slots[i].Node == node {
		return
	}
	before, after := t.Slots[i], t.Slots[i]
	parts := []SlotRange{{From: slot, To: slot, Node: node}}
	if before.From < slot {
		before.To = slot - 1
		parts = slices.Insert(parts, 0, before)
	}
	if slot < after.To {
		after.From = slot + 1
		parts = append(parts, after)
	}
	t.Slots = slices.Replace(t.Slots, i, i+1, parts...)
}
