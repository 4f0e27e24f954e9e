package operator_test

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

func ledByFirstNode(nodes int) operator.Topology {
	t := operator.Topology{Slots: []operator.SlotRange{{To: op.Slots - 1, Led: true}}, Unreachable: make([]bool, nodes)}
	for i := range nodes {
		t.Nodes = append(t.Nodes, placement.Node{Status: placement.Active, ClusterAddr: fmt.Sprint("cluster:", i)})
	}
	return t
}

func TestLendSlots(t *testing.T) {
	const toBoth, toSecond = "0-16380:0 16381-16381:2 16382-16382:1 16383-16383:0", "0-16381:0 16382-16382:1 16383-16383:0"
	for _, c := range []struct {
		name   string
		change func(*operator.Topology)
		want   string // FROM-TO:NODE
	}{
		{"one leader", func(*operator.Topology) {}, toBoth},
		{"its successor", func(all *operator.Topology) { all.Slots[0].Node = 1 }, "0-16380:1 16381-16381:2 16382-16382:1 16383-16383:0"},
		{"an unreachable node", func(all *operator.Topology) { all.Unreachable[2] = true }, toSecond},
		{"a draining node", func(all *operator.Topology) { all.Nodes[2].Status = placement.Draining }, toSecond},
		{"a node without an address", func(all *operator.Topology) { all.Nodes[2].ClusterAddr = "" }, toSecond},
		{"this node is cut off", func(all *operator.Topology) { all.Unreachable = []bool{false, true, true} }, toBoth},
		{"every node leads", func(all *operator.Topology) {
			all.Slots = []operator.SlotRange{{To: 9}, {From: 10, To: 19, Node: 1}, {From: 20, To: op.Slots - 1, Node: 2}}
		}, "0-9:0 10-19:1 20-16381:2 16382-16382:1 16383-16383:0"},
		{"a leader's only slot is lent", func(all *operator.Topology) {
			all.Slots = []operator.SlotRange{{To: 16380}, {From: 16381, To: 16381, Node: 1}, {From: 16382, To: 16383}}
		}, toBoth},
	} {
		t.Run(c.name, func(t *testing.T) {
			all := ledByFirstNode(3)
			c.change(&all)
			all.LendSlots()
			var got []string
			for _, r := range all.Slots {
				got = append(got, fmt.Sprintf("%d-%d:%d", r.From, r.To, r.Node))
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// A large cluster lends only the slots from FirstLendableSlot on.
func TestLendSlotsInLargeCluster(t *testing.T) {
	all := ledByFirstNode(100)
	all.LendSlots()
	covered(t, all)
	if own := all.Slots[0]; own.To != operator.FirstLendableSlot-1 || len(all.Slots) != 1+op.Slots-operator.FirstLendableSlot {
		t.Errorf("the leader's first range ends at %d, and there are %d ranges", own.To, len(all.Slots))
	}
}
