package operator_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/op"
)

// agree returns an error unless each slot's leader serves it and all other nodes redirect to that
// leader.
func agree(c *clustertest.Cluster, not int) error {
	for i, n := range c.Nodes {
		if n == nil {
			continue
		}
		t := n.Operator().Topology()
		next := 0
		for _, r := range t.Slots {
			if int(r.From) != next || r.To < r.From {
				return fmt.Errorf("node %d: slots from %d to %d follow slot %d", i, r.From, r.To, next-1)
			}
			next = int(r.To) + 1
			if !r.Led {
				return fmt.Errorf("node %d knows no leader for slot %d", i, r.From)
			}
			if t.Nodes[r.Node].Name == fmt.Sprint("n", not) {
				return fmt.Errorf("node %d sends clients to node %d", i, not)
			}
			if err := agreeOn(c, i, r, t.Nodes[r.Node].ClusterAddr); err != nil {
				return err
			}
		}
		if next != op.Slots {
			return fmt.Errorf("node %d reports %d slots", i, next)
		}
	}
	return nil
}

func agreeOn(c *clustertest.Cluster, reporter int, r operator.SlotRange, addr string) error {
	for i, n := range c.Nodes {
		if n == nil {
			continue
		}
		for _, slot := range []uint16{r.From, r.To} {
			to, own := n.Operator().Redirect(slot), fmt.Sprint("cluster:", i)
			if own == addr && to != "" || own != addr && to != addr {
				return fmt.Errorf("node %d sends slot %d to %q, node %d says %s", i, slot, to, reporter, addr)
			}
		}
	}
	return nil
}

// Nodes redirect clients to the current leader and never to themselves, even if they have no
// replica of the partition.
func TestRedirectsToLeaders(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 4, 6, 1)
		defer c.Close()
		// Otherwise the leadership may move back before all nodes know of the change.
		c.Tune = func(_ int, cfg *node.Config) { cfg.KeepLeaders = true }
		c.OpenAll()
		c.Wait(func() error { return agree(c, -1) })
		leader := c.AwaitLeader(1)
		to := -1
		for i, n := range c.Nodes {
			if i != leader && n.Replica(1) != nil {
				to = i
			}
		}
		if err := c.Nodes[leader].Operator().Lead(t.Context(), 1, fmt.Sprint("n", to)); err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if c.Nodes[leader].Operator().Redirect(0) == "" {
				return errors.New("the old leader does not redirect yet")
			}
			return agree(c, -1)
		})
		c.Stop(to)
		for _, n := range c.Nodes {
			if n != nil {
				covered(t, n.Operator().Topology())
			}
		}
		c.Wait(func() error { return agree(c, to) })
	})
}

// covered checks that every slot has a node.
func covered(t *testing.T, all operator.Topology) {
	t.Helper()
	next := 0
	for _, r := range all.Slots {
		if int(r.From) != next {
			t.Errorf("slots from %d on are missing", next)
		}
		next = int(r.To) + 1
	}
	if next != op.Slots {
		t.Errorf("slots from %d on are missing", next)
	}
}

// A node that has not joined yet claims all slots.
func TestSlotsOfStartingNode(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 2)
		cfg.Join = []string{"nowhere"}
		n, err := node.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer clustertest.Close(t, n)
		began := time.Now()
		n.Operator().AwaitLeaders()
		n.Operator().AwaitLeaders()
		if waited := time.Since(began); waited != time.Second {
			t.Errorf("two calls of AwaitLeaders took %v, want 1s", waited)
		}
		all := n.Operator().Topology()
		covered(t, all)
		if all.Nodes[all.Self].ID != n.Stats().NodeID || n.Operator().Redirect(77) != "" {
			t.Errorf("%+v", all)
		}
	})
}

func TestRestartedNodeAwaitsTheLeaders(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		c.Tune = func(_ int, cfg *node.Config) { cfg.KeepLeaders = true }
		c.OpenAll()
		follower := (c.AwaitLeader(1) + 1) % 3
		c.Stop(follower)
		time.Sleep(time.Second)
		c.Open(follower)
		began := time.Now()
		c.Nodes[follower].Operator().AwaitLeaders()
		if waited := time.Since(began); waited >= time.Second {
			t.Errorf("AwaitLeaders took %v", waited)
		}
		if err := agree(c, follower); err != nil {
			t.Error(err)
		}
	})
}
