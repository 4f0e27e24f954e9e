package scale

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// A node that relies on the meta leader's summary shows the same failures and leaders as one that
// polls all others. The cases share a cluster, and each leaves it healthy.
func TestViewsFollowTheSummary(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	run(t, shape{nodes: 15, partitions: 15}, func(c *cluster) {
		for _, test := range []func(*cluster){stoppedNode, stuckReplica, linkToMetaLeader, linkToRemoteLeader, stoppedMetaLeader, isolatedNode} {
			test(c)
			c.within(20*time.Second, c.everywhere(func(i int) error { return c.checkView(i, 1) }))
		}
	})
}

func stoppedNode(c *cluster) {
	time.Sleep(10 * time.Second) // The polls from the start of the cluster grow old.
	victim := c.plainLeader()
	id, stopped := c.id(victim), time.Now()
	c.Stop(victim)
	c.within(6*time.Second, c.everywhere(func(i int) error { return c.checkView(i, 0, victim) }))
	c.within(0, c.everywhere(func(i int) error {
		if ago, ok := c.Nodes[i].Status().LastSeen(id); !ok || (ago-time.Since(stopped)).Abs() > 3*time.Second {
			return fmt.Errorf("the node that stopped %v ago was last seen %v ago (%v)", time.Since(stopped), ago, ok)
		}
		return nil
	}))
	c.Open(victim)
}

func stuckReplica(c *cluster) {
	key := clustertest.Set("key", "value")
	id := c.Nodes[0].Router().Partition(key.Target())
	leader := c.AwaitLeader(id)
	stuck := c.find(func(i int) bool { return i != leader && c.Nodes[i].Replica(id) != nil })
	release := make(chan struct{})
	defer close(release)
	c.Nodes[stuck].Replica(id).Machine().Observe(func([]mvcc.Change) { <-release })
	for range 5 {
		c.Do(leader, key)
	}
	c.within(10*time.Second, c.everywhere(func(i int) error {
		lag := c.Nodes[leader].Replica(id).Group().Status().Applied - c.Nodes[stuck].Replica(id).Group().Status().Applied
		for _, g := range c.groups(i) {
			for _, v := range g.Voters {
				if behind := g.ID == id && v.Node == c.id(stuck); v.CaughtUp == behind || behind && v.Lag != lag {
					return fmt.Errorf("partition %d has the voter %+v", g.ID, v)
				}
			}
		}
		return nil
	}))
}

// A relay keeps both ends of a broken link reachable, even if one is the meta leader.
func linkToMetaLeader(c *cluster) {
	meta := c.AwaitLeader(fsm.Meta)
	other := c.find(func(i int) bool { return c.leadsAny(i) && !c.votes(i) && !c.sharePartition(i, meta) })
	c.Net.CutBoth(clustertest.Address(meta), clustertest.Address(other))
	defer c.heal()
	c.within(5*time.Second, func() error { return errors.Join(c.checkRelayed(meta, other), c.checkRelayed(other, meta)) })
	c.within(5*time.Second, c.everywhere(func(i int) error { return c.checkView(i, 1) }))
}

// checkRelayed returns an error unless the only broken link of a node leads to another.
func (c *cluster) checkRelayed(from, to int) error {
	if broken := c.Nodes[from].Endpoint().BrokenLinks(); len(broken) != 1 || broken[0].To != c.id(to) {
		return fmt.Errorf("node %d has the broken links %+v, want one to node %d", from, broken, to)
	}
	return nil
}

// A node finds a broken link to a node that it does not poll once a request over it has failed.
func linkToRemoteLeader(c *cluster) {
	var get *op.Get
	from, leader := -1, -1
	for k := 0; from < 0; k++ {
		get = clustertest.Get(fmt.Sprint("key", k))
		leader = c.AwaitLeader(c.Nodes[0].Router().Partition(get.Target()))
		if !c.votes(leader) {
			from = c.find(func(i int) bool { return !c.votes(i) && !c.sharePartition(i, leader) })
		}
	}
	c.Net.CutBoth(clustertest.Address(from), clustertest.Address(leader))
	defer c.heal()
	c.Do(from, get)
	c.within(0, func() error { return c.checkRelayed(from, leader) })
}

func stoppedMetaLeader(c *cluster) {
	victim := c.AwaitLeader(fsm.Meta)
	c.Stop(victim)
	c.within(8*time.Second, c.everywhere(func(i int) error { return c.checkView(i, 0, victim) }))
	c.Open(victim)
}

// A node that gets no summary polls all others again.
func isolatedNode(c *cluster) {
	victim := c.plainLeader()
	c.Net.Isolate(clustertest.Address(victim))
	defer c.heal()
	var others []int
	for i := range c.nodes {
		if i != victim {
			others = append(others, i)
		}
	}
	c.within(15*time.Second, func() error { return c.checkUnreachable(victim, others...) })
	if tolerance := c.Nodes[victim].Stats().FaultTolerance; tolerance != 0 {
		c.t.Errorf("the isolated node reports a fault tolerance of %d", tolerance)
	}
}

// checkView compares a node's unreachable nodes, fault tolerance and leaders with the truth.
func (c *cluster) checkView(i, tolerance int, unreachable ...int) error {
	n := c.Nodes[i]
	if got := n.Stats().FaultTolerance; got != tolerance {
		return fmt.Errorf("the fault tolerance is %d, want %d", got, tolerance)
	}
	for _, g := range c.groups(i) {
		leader := c.Leader(g.ID)
		if hint := n.Router().KnownLeader(g.ID); leader < 0 || hint != c.id(leader) || g.Leader != hint {
			return fmt.Errorf("node %d leads partition %d, but the router has %q and the status %q", leader, g.ID, hint, g.Leader)
		}
	}
	return c.checkUnreachable(i, unreachable...)
}

func (c *cluster) groups(i int) []nodestatus.Group {
	n := c.Nodes[i]
	return n.Status().Groups(n.Router().State(), n.Status().Unreachable)
}

func (c *cluster) checkUnreachable(i int, want ...int) error {
	topology := c.Nodes[i].Operator().Topology()
	for at, n := range topology.Nodes {
		wanted := slices.ContainsFunc(want, func(k int) bool { return clustertest.Address(k) == n.PeerAddr })
		if topology.Unreachable[at] != wanted {
			return fmt.Errorf("%s is reported as unreachable: %v, want %v", n.Name, topology.Unreachable[at], wanted)
		}
	}
	return nil
}

// everywhere returns a check of all running nodes.
func (c *cluster) everywhere(check func(i int) error) func() error {
	return func() error {
		for i, n := range c.Nodes {
			if n == nil {
				continue
			}
			if err := check(i); err != nil {
				return fmt.Errorf("node %d: %w", i, err)
			}
		}
		return nil
	}
}

// within fails the test unless check returns nil before limit has passed.
func (c *cluster) within(limit time.Duration, check func() error) {
	c.t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(250 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if !time.Now().Before(deadline) {
			c.t.Fatalf("after %v: %v", limit, err)
		}
	}
}

func (c *cluster) heal() {
	c.Net.Heal()
	c.Net.SetFaults(link)
}

// find returns the first node that matches.
func (c *cluster) find(match func(i int) bool) int {
	c.t.Helper()
	for i := range c.nodes {
		if match(i) {
			return i
		}
	}
	c.t.Fatal("no node has the role that the test needs")
	return -1
}

// plainLeader returns a node that leads a partition and is no meta voter.
func (c *cluster) plainLeader() int {
	return c.find(func(i int) bool { return c.leadsAny(i) && !c.votes(i) })
}

func (c *cluster) id(i int) string     { return c.Nodes[i].Identity().Node() }
func (c *cluster) leadsAny(i int) bool { return c.Nodes[i].Stats().Leaders > 0 }

func (c *cluster) votes(i int) bool {
	return slices.Contains(c.Nodes[i].Router().State().MetaVoters, c.id(i))
}

func (c *cluster) sharePartition(a, b int) bool {
	for _, r := range c.Nodes[a].Replicas() {
		if r.ID() != fsm.Meta && c.Nodes[b].Replica(r.ID()) != nil {
			return true
		}
	}
	return false
}
