package membership_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
)

// All nodes may have the same join list. A node skips itself, nodes that have not joined, and
// unreachable nodes.
func TestJoinListOfAllNodes(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Nodes = append(c.Nodes, nil, nil)
		for i := 1; i <= 2; i++ {
			cfg := c.Config(i)
			cfg.Join = []string{clustertest.Address(2), clustertest.Address(1), clustertest.Address(9), clustertest.Address(0)}
			c.OpenWith(i, cfg)
		}
		for i := 1; i <= 2; i++ {
			c.WaitReady(i)
		}
		c.WaitPlaced()
		c.Do(2, clustertest.Set("a", "1"))
		if nodes := c.Nodes[2].Router().State().Members(); len(nodes) != 3 {
			t.Errorf("the members are %v", nodes)
		}
	})
}

// While a node receives its replicas, the placement status describes what is pending and uses node
// names.
func TestPlacementStatusUsesNodeNames(t *testing.T) {
	clustertest.Run(t, 2, 2, func(t *testing.T, c *clustertest.Cluster) {
		c.Nodes = append(c.Nodes, nil)
		c.Open(2)
		id, named := c.Nodes[2].Stats().NodeID, false
		c.Wait(func() error {
			err := errors.Join(c.Nodes[0].Stats().Placement, c.Nodes[1].Stats().Placement, c.Nodes[2].Ready())
			if text := fmt.Sprint(err); strings.Contains(text, id) || strings.Contains(text, "nothing") {
				t.Errorf("the placement status is %q", text)
			} else if strings.Contains(text, "n2 cannot become a voter") {
				named = true
			}
			return err
		})
		if !named {
			t.Error("no placement status mentioned the new voter")
		}
	})
}

// A node with a wrong join address logs the reason soon, but not at every attempt.
func TestWaitingToJoinIsLogged(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		var log logtest.Buffer
		c.Nodes = append(c.Nodes, nil)
		cfg := c.Config(1)
		cfg.Join, cfg.Logger = []string{clustertest.Address(9)}, zerolog.New(&log)
		c.OpenWith(1, cfg)
		time.Sleep(50 * time.Second)
		c.Stop(1)
		if reported := strings.Count(log.String(), "cannot join the cluster; check that an address in --join"); reported != 1 {
			t.Errorf("logged %d times:\n%s", reported, log.String())
		}
	})
}

// A cluster whose nodes all have new addresses recovers through the join list.
func TestAllNodesChangeAddress(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, clustertest.Set("a", "1"))
		for i := range c.Nodes {
			c.Stop(i)
		}
		moved := func(i int) string { return clustertest.Address(10 + i) }
		for i := range c.Nodes {
			cfg := c.Config(i)
			cfg.Network = c.Net.Node(moved(i))
			cfg.Join = []string{moved(0), moved(1), moved(2)}
			c.OpenWith(i, cfg)
		}
		for i := range c.Nodes {
			c.WaitReady(i)
			var out op.Outcome
			for range 6 { // Each attempt takes seconds, and leaders may still change.
				if out = c.Nodes[i].Router().Do(t.Context(), []op.Op{clustertest.Get("a")})[0]; out.Err == nil {
					break
				}
			}
			if string(out.Value) != "1" {
				t.Errorf("node %d reads %q, %v", i, out.Value, out.Err)
			}
		}
	})
}

// Nodes that restart with each other's addresses keep their identities, and none is removed.
func TestNodesSwapAddresses(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, clustertest.Set("a", "1"))
		for i := range c.Nodes {
			c.Stop(i)
		}
		all := []string{clustertest.Address(0), clustertest.Address(1), clustertest.Address(2)}
		cfgs := []node.Config{c.Config(0), c.Config(1), c.Config(2)}
		for i, cfg := range cfgs {
			cfg.Network, cfg.Join = cfgs[(i+1)%3].Network, all
			c.Net.Up(all[(i+1)%3])
			c.OpenWith(i, cfg)
		}
		for i := range c.Nodes {
			c.WaitReady(i)
		}
		c.Wait(func() error {
			for i, n := range c.Nodes {
				if known := n.Router().State().Node(n.Stats().NodeID); known.PeerAddr != all[(i+1)%3] {
					return fmt.Errorf("node %d is known at %s", i, known.PeerAddr)
				}
			}
			return nil
		})
		time.Sleep(time.Minute)
		for _, n := range c.Nodes[0].Router().State().Nodes {
			if n.Status != placement.Active {
				t.Errorf("node %s is %s", n.Name, n.Status)
			}
		}
		if out := c.Do(1, clustertest.Get("a")); string(out[0].Value) != "1" {
			t.Errorf("the value is %q", out[0].Value)
		}
	})
}

// A new node may take the address of a member that has not announced its new one yet. That member
// stays.
func TestNewNodeAtOldAddressOfMember(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		moved := c.Nodes[1].Stats().NodeID
		c.Stop(1)
		fresh, back := c.Config(3), c.Config(1)
		fresh.Network, back.Network = c.Net.Node(clustertest.Address(1)), c.Net.Node("node:moved")
		c.Nodes = append(c.Nodes, nil)
		c.OpenWith(3, fresh)
		c.Wait(func() error {
			if c.Nodes[0].Router().State().Node(moved).Status != placement.Leaving {
				return errors.New("the new node has not joined")
			}
			return nil
		})
		c.OpenWith(1, back)
		c.WaitReady(1)
		time.Sleep(time.Minute)
		c.WaitPlaced()
		for _, n := range c.Nodes[0].Router().State().Nodes {
			if n.Status != placement.Active {
				t.Errorf("node %s is %s", n.Name, n.Status)
			}
		}
		c.Do(1, clustertest.Set("a", "1"))
	})
}

// A cluster on several machines refuses a node that advertises 127.0.0.1, and says how to fix it.
func TestJoinFromALoopbackAddress(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		cfg := c.Config(1)
		cfg.Network = c.Net.Node("127.0.0.1:7401")
		c.Nodes = append(c.Nodes, nil)
		c.OpenWith(1, cfg)
		time.Sleep(10 * time.Second)
		if err := c.Nodes[1].Ready(); err == nil || !strings.Contains(err.Error(), "advertise-host") {
			t.Errorf("Ready returned %v", err)
		}
		if all := c.Nodes[0].Router().State().Nodes; len(all) != 1 {
			t.Errorf("the node became a member: %+v", all)
		}
	})
}

// Two processes on copies of one data directory would vote as one node, so this is logged. Without
// a copy nothing is logged.
func TestCopiedNodeIsLogged(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		var log logtest.Buffer
		logged := func(i int) node.Config {
			cfg := c.Config(i)
			cfg.Logger = zerolog.New(&log)
			return cfg
		}
		c.Stop(2)
		moved := logged(2)
		moved.Network = c.Net.Node(clustertest.Address(12))
		c.OpenWith(2, moved)
		c.WaitReady(2)
		time.Sleep(time.Minute)
		c.Stop(2)
		if strings.Contains(log.String(), "another process") {
			t.Errorf("an address change was logged as a duplicate node:\n%s", &log)
		}
		copied := logged(3)
		if err := os.CopyFS(copied.DataDir, os.DirFS(moved.DataDir)); err != nil {
			t.Fatal(err)
		}
		c.OpenWith(2, logged(2))
		c.WaitReady(2)
		c.Nodes = append(c.Nodes, nil)
		c.OpenWith(3, copied)
		time.Sleep(time.Minute)
		for _, i := range []int{2, 3} {
			if c.Nodes[i].Membership().Duplicate(10*time.Second) == "" {
				t.Errorf("process %d has not found the other one lately", i)
			}
		}
		c.Stop(3)
		time.Sleep(20 * time.Second)
		if addr := c.Nodes[2].Membership().Duplicate(10 * time.Second); addr != "" {
			t.Errorf("the stopped process at %s still counts", addr)
		}
		if !strings.Contains(log.String(), "another process uses this node's ID") {
			t.Errorf("the duplicate node was not logged:\n%s", &log)
		}
	})
}

// A member without a leader logs that once, with the address at which the others must reach it.
func TestWaitingForALeaderIsLogged(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		var log logtest.Buffer
		for i := range c.Nodes {
			c.Stop(i)
		}
		cfg := c.Config(2)
		cfg.Logger = zerolog.New(&log)
		c.OpenWith(2, cfg)
		time.Sleep(time.Minute)
		c.Stop(2)
		want := "has no leader yet; check that the other nodes are running and can reach this node at " + clustertest.Address(2)
		if reported := strings.Count(log.String(), want); reported != 1 {
			t.Errorf("logged %d times:\n%s", reported, &log)
		}
	})
}

// A node that started without --join and stopped before it created a cluster has a meta log that
// looks like a prefix of any other. It must not join with that log.
func TestNoJoinAfterUnfinishedBootstrap(t *testing.T) {
	longtest.SkipIfShort(t)
	unmade := 0
	for _, after := range []time.Duration{0, time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond, 50 * time.Millisecond} {
		t.Run(after.String(), func(t *testing.T) {
			clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
				c.Nodes = append(c.Nodes, nil)
				alone := c.Config(1)
				alone.Join = nil
				// If syncs took no time, the node could create its cluster before even the earliest stop.
				alone.Log.Sync = func(*os.File) error {
					time.Sleep(time.Millisecond)
					return nil
				}
				c.OpenWith(1, alone)
				time.Sleep(after)
				c.Stop(1)
				fault := c.Expect(1)
				c.Open(1)
				time.Sleep(time.Minute)
				if n := len(c.Nodes[0].Router().State().Nodes); n != 1 {
					t.Errorf("the cluster has %d nodes", n)
				}
				select {
				case err := <-fault:
					unmade++
					if !strings.Contains(err.Error(), "empty data directory") {
						t.Error(err)
					}
				default:
					if !c.Nodes[1].Meta().HasState() {
						t.Error("the node neither joined nor failed")
					}
				}
			})
		})
	}
	if unmade == 0 {
		t.Error("the node created a cluster in every run, so the test checked nothing")
	}
}

// If all nodes are started with --join, none creates the cluster, and each reports that.
func TestAllNodesWaitToJoin(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 2, 1, 1)
		defer c.Close()
		c.Tune = func(_ int, cfg *node.Config) { cfg.Join = []string{clustertest.Address(0), clustertest.Address(1)} }
		c.Open(0)
		c.Open(1)
		time.Sleep(2 * time.Second)
		for i, n := range c.Nodes {
			if err := n.Ready(); err == nil || !strings.Contains(err.Error(), "no cluster exists yet") {
				t.Errorf("node %d: Ready returned %v", i, err)
			}
		}
	})
}

// A join must not commit a cluster state that the members would refuse to decode.
func TestInvalidNodeIsRefused(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Nodes = append(c.Nodes, nil)
		cfg := c.Config(1)
		cfg.ClientAddr = strings.Repeat("h", placement.MaxTextBytes) + ":6379"
		c.OpenWith(1, cfg)
		time.Sleep(3 * time.Second)
		if err := c.Nodes[0].Ready(); err != nil {
			t.Errorf("the member is not ready: %v", err)
		}
		if err := c.Nodes[1].Ready(); !strings.Contains(fmt.Sprint(err), "address or zone of 517 bytes") {
			t.Errorf("the joining node reports %v", err)
		}
		c.Stop(1)
	})
}
