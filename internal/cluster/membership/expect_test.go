package membership_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
)

func addresses(nodes ...int) (addrs []string) {
	for _, i := range nodes {
		addrs = append(addrs, clustertest.Address(i))
	}
	return addrs
}

// runExpecting runs test on n nodes that are not open yet, have bootstrap-expect = 3 and random IDs.
func runExpecting(t *testing.T, n int, seed uint64, tune func(i int, cfg *node.Config), test func(t *testing.T, c *clustertest.Cluster)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, n, 1, seed)
		defer c.Close()
		ids := rand.New(rand.NewPCG(seed, 1))
		c.Tune = func(i int, cfg *node.Config) {
			own := rand.New(rand.NewPCG(ids.Uint64(), 2))
			cfg.BootstrapExpect, cfg.RandomID = 3, func() string { return fmt.Sprintf("%040x", own.Uint64()) }
			tune(i, cfg)
		}
		test(t, c)
	})
}

// oneCluster waits until all nodes are ready, and returns the ID of their cluster.
func oneCluster(t *testing.T, c *clustertest.Cluster) string {
	t.Helper()
	for i, n := range c.Nodes {
		c.WaitReady(i)
		if a, b := c.Nodes[0].Stats().ClusterID, n.Stats().ClusterID; a != b {
			t.Fatalf("node 0 is in cluster %s and node %d in %s", a, i, b)
		}
	}
	return c.Nodes[0].Stats().ClusterID
}

// stillWaiting checks that no open node gets a cluster, and that one of them reports reason.
func stillWaiting(t *testing.T, c *clustertest.Cluster, reason string) {
	t.Helper()
	time.Sleep(20 * time.Second)
	var reasons error
	for i, n := range c.Nodes {
		if n == nil {
			continue
		}
		if reasons = errors.Join(reasons, n.Ready()); n.Stats().ClusterID != "" {
			t.Fatalf("node %d has a cluster", i)
		}
	}
	if !strings.Contains(fmt.Sprint(reasons), reason) {
		t.Errorf("no node reports %q: %v", reason, reasons)
	}
}

// Nodes start and restart in a random order, and always form exactly one cluster.
func TestBootstrapInAnyOrder(t *testing.T) {
	longtest.SkipIfShort(t)
	for name, lists := range map[string][][]int{
		"same list":          {{0, 1, 2}, {0, 1, 2}, {0, 1, 2}},
		"first node only":    {{0}, {0}, {0}},
		"more than expected": {{0, 1, 2, 3}, {0, 1, 2, 3}, {0, 1, 2, 3}, {0, 1, 2, 3}},
		"overlapping lists":  {{0, 1, 2}, {0, 1, 2}, {0, 1, 2, 3, 4}, {2, 3, 4}, {2, 3, 4}},
	} {
		for seed := range uint64(2) {
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) {
				if name != "same list" {
					longtest.SkipIfQuick(t)
				}
				tune := func(i int, cfg *node.Config) { cfg.Join = addresses(lists[i]...) }
				runExpecting(t, len(lists), seed, tune, func(t *testing.T, c *clustertest.Cluster) {
					r := rand.New(rand.NewPCG(seed, 3))
					for _, i := range r.Perm(len(lists)) {
						c.Open(i)
						time.Sleep(time.Duration(seed*r.Uint64N(1000)) * time.Millisecond)
					}
					restarted := r.IntN(len(lists))
					c.Stop(restarted)
					c.Open(restarted)
					oneCluster(t, c)
				})
			})
		}
	}
}

// Wiped nodes wait for the node that has data, even if they reach the expected number without it.
func TestWipedNodesCreateNoCluster(t *testing.T) {
	tune := func(_ int, cfg *node.Config) { cfg.Join = addresses(0, 1, 2, 3) }
	runExpecting(t, 4, 1, tune, func(t *testing.T, c *clustertest.Cluster) {
		for i := range c.Nodes {
			c.Open(i)
		}
		cluster := oneCluster(t, c)
		c.WaitPlaced()
		wipe := func(i int) {
			c.Stop(i)
			if err := os.RemoveAll(c.Config(i).DataDir); err != nil {
				t.Fatal(err)
			}
		}
		wipe(0)
		c.Open(0)
		if oneCluster(t, c) != cluster {
			t.Fatal("a wiped node did not rejoin")
		}
		c.Stop(3)
		for i := range 3 {
			wipe(i)
		}
		for i := range 3 {
			c.Open(i)
		}
		stillWaiting(t, c, "waiting for node:3, which may hold data")
		c.Open(3)
		time.Sleep(20 * time.Second)
		for i, n := range c.Nodes {
			if id := n.Stats().ClusterID; id != "" && id != cluster {
				t.Errorf("node %d is in a second cluster", i)
			}
		}
	})
}

func TestBootstrapNeedsTheSameNumber(t *testing.T) {
	tune := func(i int, cfg *node.Config) { cfg.Join, cfg.BootstrapExpect = addresses(0, 1, 2), min(2+i, 3) }
	runExpecting(t, 3, 1, tune, func(t *testing.T, c *clustertest.Cluster) {
		for i := range c.Nodes {
			c.Open(i)
		}
		stillWaiting(t, c, "node:0 has bootstrap-expect = 2")
	})
}

func TestBootstrapWaitsWhileAMemberIsConnected(t *testing.T) {
	var stopped atomic.Bool
	tune := func(i int, cfg *node.Config) {
		cfg.Join, cfg.MemberCallers = addresses(0, 1, 2), func() []string {
			if i == 1 && !stopped.Load() {
				return addresses(7)
			}
			return nil
		}
	}
	runExpecting(t, 3, 1, tune, func(t *testing.T, c *clustertest.Cluster) {
		for i := range c.Nodes {
			c.Open(i)
		}
		stillWaiting(t, c, "node:7 belongs to a cluster")
		stopped.Store(true)
		oneCluster(t, c)
	})
}

// One name stands for all nodes. It resolves late, and at first has a stale address.
func TestBootstrapByName(t *testing.T) {
	var records atomic.Pointer[[]string]
	tune := func(_ int, cfg *node.Config) {
		cfg.Join, cfg.Resolve = []string{"all:1"}, func(context.Context, string) ([][]string, error) {
			if v4 := records.Load(); v4 != nil {
				return [][]string{*v4, {"unused-v6:1"}}, nil
			}
			return nil, errors.New("no such host")
		}
	}
	runExpecting(t, 3, 1, tune, func(t *testing.T, c *clustertest.Cluster) {
		for i := range c.Nodes {
			c.Open(i)
		}
		stillWaiting(t, c, "no such host")
		records.Store(new(addresses(0, 1, 2, 9)))
		stillWaiting(t, c, "waiting for all:1")
		records.Store(new(addresses(0, 1, 2)))
		oneCluster(t, c)
	})
}

func TestDuplicateNameIsLogged(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		var log logtest.Buffer
		c.Nodes = append(c.Nodes, nil)
		cfg := c.Config(1)
		cfg.Name, cfg.Logger = "n0", zerolog.New(&log)
		c.OpenWith(1, cfg)
		c.WaitReady(1)
		c.WaitPlaced()
		c.Stop(1)
		if n := strings.Count(log.String(), "duplicate node name"); n != 1 {
			t.Errorf("logged %d times:\n%s", n, log.String())
		}
	})
}

func TestFirstWriteSurvivesTheCreator(t *testing.T) {
	tune := func(_ int, cfg *node.Config) { cfg.Join = addresses(0, 1, 2) }
	runExpecting(t, 3, 1, tune, func(t *testing.T, c *clustertest.Cluster) {
		for i := range c.Nodes {
			c.Open(i)
		}
		first := -1
		c.Wait(func() error {
			first = slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n.Ready() == nil })
			return c.Nodes[max(first, 0)].Ready()
		})
		c.Do(first, clustertest.Set("k", "v"))
		lost := c.AwaitLeader(1)
		c.Stop(lost)
		if got := c.Do((lost+1)%3, clustertest.Get("k"))[0]; string(got.Value) != "v" {
			t.Errorf("read %q", got.Value)
		}
	})
}
