package upgrade_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/net/transport"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// onOldCluster runs a test on a cluster at each version below op.Oldest. The cluster has a key, and
// nodes 0 to 2 are running. A node that the test opens is configured as in production.
// The quick suite uses only the first version.
func onOldCluster(t *testing.T, test func(t *testing.T, c *cluster)) {
	for old := range longtest.Pick(1, op.Oldest) {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			c := &cluster{Cluster: clustertest.New(t, dir, 4, 2, 1), dir: dir, old: old}
			defer c.Close()
			c.Version = old
			for i := range 3 {
				c.Open(i)
				c.WaitReady(i)
			}
			c.WaitPlaced()
			c.Do(0, clustertest.Set("k", "old"))
			c.Version = op.Newest
			test(t, c)
		})
	}
}

func (c *cluster) stop(nodes ...int) {
	for _, i := range nodes {
		c.Stop(i)
	}
}

// expectUpgraded checks that the nodes reach a version and serve the key.
func (c *cluster) expectUpgraded(t *testing.T, v op.ClusterVersion, nodes ...int) {
	t.Helper()
	c.WaitVersion(v)
	for _, i := range nodes {
		c.WaitReady(i)
		if got := c.Do(i, &op.Get{Key: []byte("k")})[0].Value; string(got) != "old" {
			t.Errorf("node %d reads %q", i, got)
		}
		if got := c.pinned(t, i); got != v.Number() {
			t.Errorf("node %d is pinned to version %d, want %s", i, got, v)
		}
	}
}

// expectUnchanged checks that a node has neither opened a replica nor pinned its directory.
func (c *cluster) expectUnchanged(t *testing.T, i int) {
	t.Helper()
	if replicas, pinned := len(c.Nodes[i].Replicas()), c.pinned(t, i); replicas > 0 || pinned != c.old.Number() {
		t.Errorf("node %d has opened %d replicas and is pinned to version %d", i, replicas, pinned)
	}
}

func TestOldClusterWaitsForAllMembers(t *testing.T) {
	longtest.SkipIfShort(t)
	for manual, want := range map[bool]op.ClusterVersion{false: op.Newest, true: op.Oldest} {
		onOldCluster(t, func(t *testing.T, c *cluster) {
			c.stop(0, 1, 2)
			c.Tune = func(_ int, cfg *node.Config) { cfg.ManualFinalize = manual }
			c.Open(0)
			c.Open(1)
			time.Sleep(10 * time.Second)
			for i := range 2 {
				if err := c.Nodes[i].Ready(); err == nil || !strings.Contains(err.Error(), "node n2 at node:2 has not responded") {
					t.Errorf("node %d: Ready returned %v", i, err)
				}
				c.expectUnchanged(t, i)
			}
			c.Open(2)
			c.expectUpgraded(t, want, 0, 1, 2)
		})
	}
}

// The transport demands proofs once the cluster state has op.Oldest, so a member without the key would be shut out.
func TestOldClusterGivesAllMembersThePeerKey(t *testing.T) {
	onOldCluster(t, func(t *testing.T, c *cluster) {
		c.stop(0, 1, 2)
		c.Tune = func(_ int, cfg *node.Config) { cfg.ManualFinalize, cfg.UsesPeerKey = true, true }
		for i := range 3 {
			c.Open(i)
		}
		isUpgraded := func(n *node.Node) bool { return n.Upgrading() == nil }
		for !slices.ContainsFunc(c.Nodes[:3], isUpgraded) {
			time.Sleep(time.Millisecond)
		}
		for i := range 3 {
			if c.Nodes[i].Identity().PeerKey() == "" {
				t.Errorf("the cluster has reached version %s, but node %d has no key", op.Oldest, i)
			}
		}
	})
}

// Node 1 was down when the last member joined.
func TestOldClusterWaitsForAMemberThatOnlyOthersKnow(t *testing.T) {
	onOldCluster(t, func(t *testing.T, c *cluster) {
		c.Stop(1)
		c.Version = c.old
		c.Open(3)
		c.WaitReady(3)
		c.stop(0, 2, 3)
		c.Version = op.Newest
		for i := range 3 {
			c.Open(i)
		}
		time.Sleep(10 * time.Second)
		for i := range 3 {
			c.expectUnchanged(t, i)
		}
		c.Open(3)
		c.expectUpgraded(t, op.Newest, 0, 1, 2, 3)
	})
}

func TestOldClusterAtNewAddresses(t *testing.T) {
	onOldCluster(t, func(t *testing.T, c *cluster) {
		c.stop(0, 1, 2)
		c.Tune = func(i int, cfg *node.Config) {
			cfg.Network = c.Net.Node(fmt.Sprint("moved:", i))
			if i > 0 {
				cfg.Join = []string{"moved:0"}
			}
		}
		for i := range 3 {
			c.Open(i)
		}
		c.expectUpgraded(t, op.Newest, 0, 1, 2)
	})
}

// rollingRelease is the older release that a node's transport accepts.
const rollingRelease = "1.10.0"

// oldPeers makes the other nodes look like an older release.
type oldPeers struct {
	raftgroup.Network
	release string
}

func (n oldPeers) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	switch {
	case addr == n.LocalAddr():
	case n.release != rollingRelease:
		return nil, errors.Join(raftgroup.ErrUnreachable, transport.ErrOldRelease{Release: n.release})
	case rpc.Kind(request[0]) == rpc.UpgradeRoster:
		return []byte("\x00" + `{"Node":"","Revision":0,"Members":null,"Oldest":8}`), nil
	}
	return n.Network.Call(ctx, addr, request)
}

func (c *cluster) besideRelease(release string) {
	c.Tune = func(_ int, cfg *node.Config) { cfg.Network = oldPeers{cfg.Network, release} }
}

func TestOldClusterRefusesBesideAnOlderBuild(t *testing.T) {
	for _, release := range []string{"1.6.0", rollingRelease} {
		onOldCluster(t, func(t *testing.T, c *cluster) {
			c.Stop(2)
			c.besideRelease(release)
			fatal := c.Expect(2)
			c.Open(2)
			if err := <-fatal; !errors.Is(err, membership.ErrOldCluster) || !strings.Contains(err.Error(), "node n0 runs release "+release) {
				t.Errorf("the node stopped with %v", err)
			}
			c.expectUnchanged(t, 2)
		})
	}
}

// Release 1.10.0 finalized, and node 2 stopped before it learned of that.
func TestOldClusterThatOthersHaveLeft(t *testing.T) {
	onOldCluster(t, func(t *testing.T, c *cluster) {
		c.Stop(2)
		c.setVersion(t, op.Oldest)
		c.Version = op.Oldest
		c.besideRelease(rollingRelease)
		c.Open(2)
		c.expectUpgraded(t, op.Oldest, 2)
	})
}

func TestNewNodeDoesNotJoinAnOldCluster(t *testing.T) {
	onOldCluster(t, func(t *testing.T, c *cluster) {
		c.Open(3)
		time.Sleep(30 * time.Second)
		if err := c.Nodes[3].Ready(); err == nil || !strings.Contains(err.Error(), "has not confirmed cluster version 10") {
			t.Errorf("beside release 1.10.0, Ready returned %v", err)
		}
		c.Stop(3)
		c.besideRelease("1.6.0")
		fatal := c.Expect(3)
		c.Open(3)
		if err := <-fatal; !errors.Is(err, membership.ErrOldCluster) {
			t.Errorf("beside release 1.6.0, the node stopped with %v", err)
		}
		if got := c.Nodes[0].Stats().Nodes; got != 3 {
			t.Errorf("the cluster has %d members, want 3", got)
		}
	})
}
