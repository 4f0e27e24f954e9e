package compat

import (
	"testing"

	"kahuna/internal/base/testutil/longtest"
)

// TestBullMQ runs BullMQ through a follower, and kills the leader of all partitions meanwhile.
func TestBullMQ(t *testing.T) {
	longtest.SkipIfShort(t)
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
