package nodestatus_test

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/internal/cluster/clustertest"
	"kahuna/mvcc"
)

// awaitHealth waits until every running node reports the fault tolerance and the placement problem.
func awaitHealth(c *clustertest.Cluster, tolerance int, problem string) {
	c.Wait(func() error {
		for i, n := range c.Nodes {
			if n == nil {
				continue
			}
			if s := n.Stats(); s.FaultTolerance != tolerance || !strings.Contains(fmt.Sprint(s.Placement), problem) {
				return fmt.Errorf("node %d tolerates %d faults, and its placement is %v", i, s.FaultTolerance, s.Placement)
			}
		}
		return nil
	})
}

func TestFaultTolerance(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) { awaitHealth(c, 0, "<nil>") })
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		awaitHealth(c, 1, "<nil>")
		c.Stop(2)
		awaitHealth(c, 0, "no answer from n2")
		c.Open(2)
		awaitHealth(c, 1, "<nil>")

		// A follower that answers polls but is stuck on one entry does not count, on any node.
		leader := c.AwaitLeader(1)
		stuck := (leader + 1) % 3
		release := make(chan struct{})
		c.Nodes[stuck].Replica(1).Machine().Observe(func([]mvcc.Change) { <-release })
		c.NewKeys().Write(leader, 10, "k%d")
		awaitHealth(c, 0, fmt.Sprintf("partition 1: the replica on n%d has not caught up", stuck))
		close(release)
		awaitHealth(c, 1, "<nil>")

		if err := c.Nodes[0].Operator().SetReplication(t.Context(), 2, 2); err != nil {
			t.Fatal(err)
		}
		awaitHealth(c, 0, "<nil>")
	})
}
