package nodestatus_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/state/fsm"
)

func nodeID(n *node.Node) string { return n.Identity().Node() }

func groups(n *node.Node) []nodestatus.Group {
	return n.Status().Groups(n.Router().State(), n.Status().Unreachable)
}

// withoutReplica returns a node that has no replica of partition 1.
func withoutReplica(c *clustertest.Cluster) *node.Node {
	return c.Nodes[slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n.Replica(1) == nil })]
}

// A meta leader that hangs delays no poll, so the others report it after two timeouts. The isolated
// node has no majority and no summary, and still reports what it can reach.
func TestSurveyWithoutMetaLeader(t *testing.T) {
	clustertest.Run(t, 5, 1, func(t *testing.T, c *clustertest.Cluster) {
		awaitHealth(c, 1, "<nil>")
		isolated := c.AwaitLeader(fsm.Meta)
		c.Net.Isolate(clustertest.Address(isolated))
		time.Sleep(nodestatus.PollInterval + 2*nodestatus.PollTimeout + time.Millisecond)
		for i, n := range c.Nodes {
			for k, other := range c.Nodes {
				want := (i == isolated) != (k == isolated)
				if got := n.Status().Unreachable(nodeID(other)); got != want {
					t.Errorf("node %d reports node %d as unreachable: %v, want %v", i, k, got, want)
				}
			}
		}
		for _, g := range groups(c.Nodes[isolated]) {
			if g.Leader != "" {
				t.Errorf("the isolated node reports a leader of group %d", g.ID)
			}
		}
		c.Net.Heal()
		awaitHealth(c, 1, "<nil>")
	})
}

// A node without a replica has the new leader after one round, which is sooner than the summary has it.
func TestHintFollowsTransfer(t *testing.T) {
	clustertest.Run(t, 4, 1, func(t *testing.T, c *clustertest.Cluster) {
		awaitHealth(c, 1, "<nil>")
		observer := withoutReplica(c)
		for range 5 {
			to := transfer(t, c)
			time.Sleep(nodestatus.PollInterval + 10*time.Millisecond)
			if hint := observer.Router().Hint(1); hint != nodeID(to) {
				t.Fatalf("the hint is %q, want %q", hint, nodeID(to))
			}
		}
	})
}

// A node caches its status, but not across a change of leadership.
func TestStatusNamesCurrentLeader(t *testing.T) {
	clustertest.Run(t, 4, 1, func(t *testing.T, c *clustertest.Cluster) {
		awaitHealth(c, 1, "<nil>")
		observer := withoutReplica(c)
		for _, n := range c.Nodes {
			n.Status().Refresh(true)
		}
		to := transfer(t, c)
		nodestatus.CallEach(t.Context(), observer.Status().Peers(), observer.Status().Poll)
		if leader := groups(observer)[1].Leader; leader != nodeID(to) {
			t.Errorf("the leader is %q, want %q", leader, nodeID(to))
		}
	})
}

// transfer moves the leadership of partition 1 to another replica, and returns its node.
func transfer(t *testing.T, c *clustertest.Cluster) *node.Node {
	from := c.Nodes[c.AwaitLeader(1)]
	to := c.Nodes[slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n != from && n.Replica(1) != nil })]
	if err := from.Replica(1).TransferLeadership(t.Context(), nodeID(to)); err != nil {
		t.Fatal(err)
	}
	c.Wait(func() error {
		if !to.Replica(1).Leads() {
			return fmt.Errorf("node %s does not lead", nodeID(to))
		}
		return nil
	})
	return to
}
