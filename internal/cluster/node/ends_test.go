package node_test

import (
	"fmt"
	"testing"

	"kahuna/internal/cluster/clustertest"
)

// Every node reports which nodes are unreachable, and notices when they return.
func TestSilentNodesAreShown(t *testing.T) {
	inCluster(t, 4, 2, func(t *testing.T, c *clustertest.Cluster) {
		shown := func(want bool) func() error {
			return func() error {
				for i, n := range c.Nodes[:3] {
					all := n.Topology()
					for place := range all.Nodes {
						if all.Silent[place] != (want && all.Nodes[place].Name == "n3") {
							return fmt.Errorf("node %d shows that %s is silent: %v", i, all.Nodes[place].Name, all.Silent[place])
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
