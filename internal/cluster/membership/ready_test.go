package membership_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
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

// A node is ready while it serves some partition, also after a restart, and not when it serves none.
func TestReadyWithoutOnePartition(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		// Each partition keeps two replicas, so it loses its majority with either of them.
		shrink := func(id uint32) {
			if err := c.Nodes[0].Operator().SetReplication(t.Context(), id, 2); err != nil {
				t.Fatal(err)
			}
			c.Wait(func() error {
				if s := c.Nodes[0].Router().State(); len(s.FindRange(id).Replicas) != 2 {
					return fmt.Errorf("partition %d has not shrunk", id)
				}
				return nil
			})
			c.WaitPlaced()
			time.Sleep(5 * time.Second)
		}
		// stopAndCheck stops a node that has replicas of all the partitions and checks the others.
		stopAndCheck := func(ready bool, ids ...uint32) {
			down := slices.IndexFunc(c.Nodes, func(n *node.Node) bool {
				return !slices.ContainsFunc(ids, func(id uint32) bool { return n.Replica(id) == nil })
			})
			c.Stop(down)
			c.Stop((down + 1) % 3)
			c.Open((down + 1) % 3)
			time.Sleep(20 * time.Second)
			for i, n := range c.Nodes {
				if i != down && (n.Ready() == nil) != ready {
					t.Errorf("without a majority of partitions %v, node %d reports %v", ids, i, n.Ready())
				}
			}
			c.Open(down)
			c.WaitReady(down)
			c.WaitPlaced()
		}
		shrink(1)
		stopAndCheck(true, 1)
		shrink(2)
		stopAndCheck(false, 1, 2)
	})
}
