package membership_test

import (
	"errors"
	"fmt"
	"testing"

	"kahuna/internal/cluster/clustertest"
)

// A node stays ready during an election, but not for long if it has no leader afterwards.
func TestReadyDuringElection(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		old := c.AwaitLeader(1)
		next, last := c.Nodes[(old+1)%3], (old+2)%3
		c.Stop(old)
		c.Wait(func() error {
			if err := next.Ready(); err != nil {
				t.Fatal("while there is no leader:", err)
			}
			if next.Replica(1).Leads() || c.Nodes[last].Replica(1).Leads() {
				return nil
			}
			return errors.New("there is no leader")
		})
		c.Stop(last)
		c.Wait(func() error {
			if next.Ready() == nil {
				return errors.New("a node without a quorum is ready")
			}
			return nil
		})
	})
}

// Every node reports which nodes are unreachable, and notices when they return.
func TestUnreachableNodesAreReported(t *testing.T) {
	clustertest.Run(t, 4, 2, func(t *testing.T, c *clustertest.Cluster) {
		shown := func(want bool) func() error {
			return func() error {
				for i, n := range c.Nodes[:3] {
					all := n.Operator().Topology()
					for place := range all.Nodes {
						if all.Unreachable[place] != (want && all.Nodes[place].Name == "n3") {
							return fmt.Errorf("node %d reports %s as unreachable: %v", i, all.Nodes[place].Name, all.Unreachable[place])
						}
					}
				}
				return nil
			}
		}
		c.Wait(shown(false))
		c.Stop(3)
		c.Wait(shown(true))
		c.Open(3)
		c.Wait(shown(false))
	})
}
