package placement

import (
	"fmt"

	"kahuna/internal/op"
)

// New returns the first State of a cluster, which has one node. It divides the slots evenly among
// partitions numbered from 1.
func New(clusterID string, first Node, partitions, replication int) (*State, error) {
	if partitions < 1 || partitions > op.Slots {
		return nil, fmt.Errorf("placement: invalid number of partitions %d: a new cluster may have 1 to %d", partitions, op.Slots)
	}
	first.Status = Active
	s := &State{
		ClusterID: clusterID, Replication: replication, MinRanges: partitions, NextID: uint32(partitions + 1),
		Nodes: []Node{first}, MetaVoters: []string{first.ID},
	}
	for i := range partitions {
		s.Ranges = append(s.Ranges, Range{
			ID: uint32(i + 1), Epoch: 1, From: slotStart(i * op.Slots / partitions), To: slotStart((i + 1) * op.Slots / partitions),
			Replicas: []string{first.ID}, BootstrapPeers: []string{first.ID},
		})
	}
	return s, s.Validate()
}

// slotStart returns the start of a slot, or the end of the key space for op.Slots.
func slotStart(slot int) op.Position { return op.Position{Slot: uint16(slot % op.Slots)} }

// odd returns the largest odd number up to n, for n >= 1. An even number of voters tolerates no
// more failures than one fewer.
func odd(n int) int { return n - 1 + n%2 }
