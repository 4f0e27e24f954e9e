package operator_test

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
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
)

// refuses checks that a request was refused for the given reason.
func refuses(t *testing.T, err error, why string) {
	t.Helper()
	if !errors.Is(err, operator.ErrRefused) || !strings.Contains(err.Error(), why) {
		t.Errorf("%v, want a refusal: %s", err, why)
	}
}

func overview(t *testing.T, n *node.Node) *operator.Overview {
	t.Helper()
	all, err := n.Operator().Overview(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// status returns a node's status in the cluster state.
func status(t *testing.T, n *node.Node, node string) placement.NodeStatus {
	t.Helper()
	at, err := overview(t, n).Find(node)
	if err != nil {
		t.Fatal(err)
	}
	return at.Status
}

// A name matches the node that has it, then the last node that had it, and only then a node whose
// name starts with it.
func TestFindByName(t *testing.T) {
	all := operator.Overview{State: &placement.State{Nodes: []placement.Node{
		{ID: "a1", Name: "n4", Status: placement.Left, Departed: 2},
		{ID: "b2", Name: "n4", Status: placement.Left, Departed: 1},
		{ID: "c3", Name: "n42", Status: placement.Active},
		{ID: "d4", Name: "n5", Status: placement.Left, Departed: 3},
		{ID: "e5", Name: "n5", Status: placement.Active},
	}}}
	for what, want := range map[string]string{"n4": "a1", "b2": "b2", "n42": "c3", "n5": "e5", "c": "c3"} {
		if n, err := all.Find(what); err != nil || n.ID != want {
			t.Errorf("%s: %v, %v, want %s", what, n, err, want)
		}
	}
	for what, why := range map[string]string{"n": "2 nodes", "n6": "no such node"} {
		_, err := all.Find(what)
		refuses(t, err, why)
	}
}

func TestFindStrictly(t *testing.T) {
	all := operator.Overview{State: &placement.State{Nodes: []placement.Node{
		{ID: "1a", Name: "db-20", ClientAddr: "a:1", Status: placement.Active},
		{ID: "2b", Name: "web-3.example", Status: placement.Active},
		{ID: "34c", Name: "10.0.0.12", ClientAddr: "c:1", Status: placement.Active},
		{ID: "5d", Name: "7", Status: placement.Active},
	}}, Reports: placement.Reports{"1a": {}}}
	for what, want := range map[string]string{"db-20": "1a", "db-": "1a", "web-3": "2b", "34": "34c", "10": "34c", "7": "5d", "2b": "2b"} {
		if n, err := all.FindStrictly(what); err != nil || n.ID != want {
			t.Errorf("%s: %v, %v, want %s", what, n, err, want)
		}
	}
	for what, candidates := range map[string]string{
		"db-2": `"db-20" (ID 1a,`, "10.0.0.1": `"10.0.0.12" (ID 34c,`, "2": `"web-3.example" (ID 2b,`,
		"1": `"db-20" (ID 1a, at a:1, active, up), "10.0.0.12" (ID 34c, at c:1, active, down)`,
	} {
		_, err := all.FindStrictly(what)
		refuses(t, err, candidates)
	}
}

func TestDrainAndLeaveRefuseAPartOfANumber(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 2, 1, 1)
		defer c.Close()
		c.Tune = func(i int, cfg *node.Config) { cfg.Name = fmt.Sprint("db-", 1+19*i) }
		c.OpenAll()
		o := c.Nodes[0].Operator()
		refuses(t, o.Leave(t.Context(), "db-2"), "db-20")
		refuses(t, o.Drain(t.Context(), "db-2", false), "db-20")
		if got := status(t, c.Nodes[0], "db-2"); got != placement.Active {
			t.Errorf("the node is %s", got)
		}
	})
}

// A node that has never reached a member must still learn that it is dead, and so no spare node.
func TestDrainFinishesBesideAMemberThatNeverAnswered(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 4, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Stop(3)
		c.Stop(1)
		c.Open(1)
		c.WaitReady(1)
		c.Wait(func() error { return c.Nodes[1].Operator().Drain(t.Context(), "n2", false) })
		c.Wait(func() error {
			if p := overview(t, c.Nodes[1]).Drained(c.Nodes[2].Stats().NodeID); p.Done < p.Total {
				return errors.New(p.WaitsFor)
			}
			return nil
		})
	})
}

// A node is drained, reactivated, and then leaves and stops, without data loss. A request that
// would lose a quorum is refused.
func TestDrainAndLeave(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 20 {
			c.Do(0, clustertest.Set(fmt.Sprint("k", i), fmt.Sprint(i)))
		}
		n := c.Nodes[1]
		if err := n.Operator().Drain(t.Context(), "n0", false); err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if p := overview(t, n).Drained(c.Nodes[0].Stats().NodeID); p.Done < p.Total || p.Total == 0 {
				return fmt.Errorf("the drain is at %+v", p)
			}
			return nil
		})
		for id := range uint32(5) {
			if r := c.Nodes[0].Replica(id); r == nil || r.Leads() {
				t.Errorf("the drained node has lost its replica of group %d, or leads it", id)
			}
		}
		refuses(t, n.Operator().Drain(t.Context(), "nobody", false), "no such node")
		refuses(t, n.Operator().Drain(t.Context(), "n1", false), "one node would hold all data; run NODE DRAIN n0 OFF first")
		if err := n.Operator().Drain(t.Context(), "n0", true); err != nil {
			t.Fatal(err)
		}
		c.WaitPlaced()
		leaves(t, c, 2)
		for i := range 20 {
			if out := c.Do(i%2, clustertest.Get(fmt.Sprint("k", i))); string(out[0].Value) != fmt.Sprint(i) {
				t.Errorf("k%d is %q", i, out[0].Value)
			}
		}
	})
}

// leaves removes a node, and checks that it stops and cannot rejoin.
func leaves(t *testing.T, c *clustertest.Cluster, victim int) {
	t.Helper()
	name := fmt.Sprint("n", victim)
	reported := c.Expect(victim)
	n := c.Nodes[(victim+1)%3]
	// A new leader may not have polled the others yet.
	c.Wait(func() error { return n.Operator().Leave(t.Context(), name) })
	if err := n.Operator().Leave(t.Context(), name); err != nil {
		t.Errorf("repeated request: %v", err)
	}
	c.Wait(func() error {
		if s := status(t, n, c.Nodes[victim].Stats().NodeID); s != placement.Left {
			return fmt.Errorf("the node's status is %s", s)
		}
		return nil
	})
	left := time.Now()
	clustertest.AwaitRemoval(t, reported)
	if took := time.Since(left); took > 6*time.Second { // in virtual time
		t.Errorf("the node kept running for %v after it had left", took)
	}
	c.Stop(victim)
	again := c.Expect(victim)
	switch node, err := node.Open(c.Config(victim)); {
	case err == nil: // It learned of the removal from another node, not from its own log.
		c.Net.Up(clustertest.Address(victim))
		clustertest.AwaitRemoval(t, again)
		clustertest.Close(t, node)
	case !errors.Is(err, placement.ErrRemoved):
		t.Errorf("the node that was removed starts: %v", err)
	}
}

// A dead node can leave if the others have a quorum. If it returns, it learns that it was removed.
func TestDeadNodeLeaves(t *testing.T) {
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[0]
		c.Net.Isolate(clustertest.Address(2))
		c.Wait(func() error {
			if overview(t, n).Live(c.Nodes[2].Stats().NodeID) {
				return errors.New("the node answers")
			}
			return nil
		})
		refuses(t, n.Operator().Leave(t.Context(), "n1"), "cannot drain or remove")
		reported := c.Expect(2)
		if err := n.Operator().Leave(t.Context(), "n2"); err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if s := status(t, n, c.Nodes[2].Stats().NodeID); s != placement.Left {
				return fmt.Errorf("the node's status is %s", s)
			}
			return n.Controller().Pending()
		})
		c.Net.Heal()
		clustertest.AwaitRemoval(t, reported)
	})
}

// An operator can move replicas and leaderships, and invalid requests are refused.
func TestMoveAndLead(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 4, 4, func(t *testing.T, c *clustertest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		all := overview(t, n)
		r := all.State.FindRange(1)
		outside := slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return !slices.Contains(r.Replicas, n.Stats().NodeID) })
		inside, to := c.AwaitLeader(1), fmt.Sprint("n", outside)
		from := fmt.Sprint("n", inside)
		for why, err := range map[string]error{
			"no such partition":                n.Operator().Lead(ctx, 99, to),
			"no voting replica of partition 1": n.Operator().Lead(ctx, 1, to),
			"no replica of partition 1":        n.Operator().Move(ctx, 1, to, from),
			"already has a replica":            n.Operator().Move(ctx, 1, from, from),
			"the meta group":                   n.Operator().Move(ctx, 0, from, to),
			"nodes match":                      n.Operator().Lead(ctx, 1, "n"),
			"there is no such node":            n.Operator().Move(ctx, 1, from, "x"), "there is no such partition": n.Operator().Move(ctx, 99, from, to),
		} {
			refuses(t, err, why)
		}
		c.Wait(func() error { // The controller may be moving the partition too.
			r = overview(t, n).State.FindRange(1)
			outside = slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return !slices.Contains(r.Replicas, n.Stats().NodeID) })
			inside = slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n.Stats().NodeID == r.Replicas[0] })
			from, to = fmt.Sprint("n", inside), fmt.Sprint("n", outside)
			return n.Operator().Move(ctx, 1, from, to)
		})
		if err := n.Operator().Move(ctx, 1, to, from); !errors.Is(err, router.ErrTryAgain) {
			t.Errorf("during the move: %v", err)
		}
		c.Wait(func() error {
			if c.Nodes[outside].Replica(1) == nil || c.Nodes[inside].Replica(1) != nil {
				return errors.New("the replica is where it was")
			}
			return nil
		})
		leadership(t, c, ctx, to)
	})
}

// A partition's replication factor can be raised and lowered. A split child inherits it, and every
// replica has the data.
func TestSetReplication(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 5, 1, func(t *testing.T, c *clustertest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		refuses(t, n.Operator().SetReplication(ctx, 0, 3), "the meta group")
		refuses(t, n.Operator().SetReplication(ctx, 9, 3), "no such partition")
		refuses(t, n.Operator().SetReplication(ctx, 1, placement.MaxReplicas+1), "invalid replica count 10")
		names := c.NewKeys()
		names.Write(0, 20, "k%d")
		replicas := func(id uint32, want int) {
			t.Helper()
			c.Wait(func() error {
				r := overview(t, n).State.FindRange(id)
				if leader := c.Leader(id); leader < 0 || len(r.Replicas) != want || len(c.Nodes[leader].Replica(id).Group().Status().Peers) != want {
					return fmt.Errorf("partition %d is to have %d replicas and has %d", id, want, len(r.Replicas))
				}
				return nil
			})
			names.Check(0)
		}
		set := func(id uint32, want int) {
			t.Helper()
			if err := n.Operator().SetReplication(ctx, id, want); err != nil {
				t.Fatal(err)
			}
		}
		replicas(1, 3)
		set(1, 5)
		replicas(1, 5)
		child := c.Split(0, 1, nil)
		replicas(child, 5)
		set(1, 1)
		set(child, 0)
		replicas(1, 1)
		replicas(child, 3)
		c.CheckReplicas()
	})
}

// leadership transfers partition 1 to a node, and waits until that node has led it.
func leadership(t *testing.T, c *clustertest.Cluster, ctx context.Context, to string) {
	t.Helper()
	c.Wait(func() error {
		err := c.Nodes[0].Operator().Lead(ctx, 1, to)
		if errors.Is(err, operator.ErrRefused) {
			t.Fatal(err)
		}
		return err
	})
	c.Wait(func() error {
		all := overview(t, c.Nodes[0])
		leader, said := all.Leader(1)
		at, err := all.Find(to)
		if err != nil || leader != at.ID || len(said.Members) != 3 {
			return fmt.Errorf("%q leads, %+v, %v", leader, said, err)
		}
		return nil
	})
}
