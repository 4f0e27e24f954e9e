package membership_test

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

// awaitDescribed waits until the cluster state has the present description of each running node.
func awaitDescribed(c *clustertest.Cluster) {
	c.Wait(func() error {
		for i, n := range c.Nodes {
			if n == nil {
				continue
			}
			self := n.Membership().Self()
			if known := n.Router().State().Node(self.ID); *known != self {
				return fmt.Errorf("node %d is known as %+v", i, *known)
			}
		}
		return nil
	})
}

// setAddress writes a peer address for node i, as a process with a wrong setting does. The node is stopped, so its own
// state keeps the right address.
func setAddress(t *testing.T, c *clustertest.Cluster, i int, addr string) {
	id := c.Nodes[i].Identity().Node()
	c.Stop(i)
	c.Wait(func() error {
		return c.Nodes[0].Meta().UpdateState(t.Context(), func(s *placement.State) error {
			s.Node(id).PeerAddr = addr
			return nil
		})
	})
	time.Sleep(2 * time.Second) // The followers apply the entry.
}

func TestCorrectedAddressIsAnnouncedWithoutALeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		setAddress(t, c, 2, "nowhere:1")
		c.Stop(1)
		time.Sleep(5 * time.Second)
		c.Open(2)
		c.Wait(func() error { return c.Nodes[2].Router().Do(t.Context(), []op.Op{clustertest.Set("a", "1")})[0].Err })
		awaitDescribed(c)
	})
}

// The others have moved while the node received no entries, so only its join list has their addresses.
func TestCorrectedNodeFindsMovedMembers(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		setAddress(t, c, 2, "nowhere:1")
		c.Stop(0)
		c.Stop(1)
		c.Moved = map[int]string{0: "moved:0", 1: "moved:1"}
		for i := range c.Nodes {
			cfg := c.Config(i)
			cfg.Join = []string{"moved:0", "moved:1"}
			c.OpenWith(i, cfg)
			if i == 1 {
				c.WaitReady(i)
			}
		}
		c.WaitReady(2)
		awaitDescribed(c)
	})
}

// The registration of an earlier process commits after the node has found its description correct.
func TestLateDescriptionIsCorrected(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[1]
		err := n.Meta().UpdateState(t.Context(), func(s *placement.State) error {
			s.Node(n.Identity().Node()).ClientAddr = "former:1"
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second) // The node applies the entry.
		awaitDescribed(c)
	})
}

// A node's status is not part of its description, so a draining node has nothing to announce.
func TestDrainingNodeWritesNoState(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Wait(func() error { return c.Nodes[0].Operator().Drain(t.Context(), "n1", false) })
		time.Sleep(2 * time.Second)
		before := c.Nodes[0].Router().Routes().Version
		time.Sleep(10 * time.Second)
		if after := c.Nodes[0].Router().Routes().Version; after != before {
			t.Errorf("the version of the cluster state went from %d to %d", before, after)
		}
	})
}
