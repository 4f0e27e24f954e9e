package compat

import (
	"testing"
)

// TestBullMQ runs BullMQ through a follower, and kills the leader of all partitions meanwhile.
func TestBullMQ(t *testing.T) {
	modules := nodeLibraries(t)
	nodes, admin := startPlacedCluster(t)
	partitions := []string{"0", "1"}
	for _, slot := range []int{12288, 8192, 4096} {
		partitions = append(partitions, operate(t, admin, "PARTITION SPLIT 1 AT ", slot))
	}
	runThroughFailover(t, []string{"NODE_PATH=" + modules}, []string{"node", "testdata/clients/bullmq.js", nodes[2].Listen}, func() {
		killLeader(t, nodes, admin, partitions...)
	})
}
