package scale

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// link adds to simnet's 0.1 ms, for a round trip of 1 ms on average. The jitter keeps the clients
// from moving in lockstep.
var link = simnet.Faults{Latency: 300 * time.Microsecond, DelayMax: 200 * time.Microsecond}

// shape describes a cluster.
type shape struct {
	nodes, partitions int
}

// cluster is a running cluster whose traffic is counted.
type cluster struct {
	*clustertest.Cluster
	shape
	t     *testing.T
	meter meter
}

// run starts a cluster with the default timeouts, waits until it is balanced, and calls f.
func run(t *testing.T, s shape, f func(*cluster)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Cluster: clustertest.New(t, dir, s.nodes, s.partitions, 1), shape: s, t: t, meter: meter{flows: traffic{}}}
		c.Tune = c.tune
		defer c.Close()
		for i := range c.Nodes {
			c.Open(i)
			time.Sleep(time.Second / time.Duration(s.nodes)) // This spreads the nodes' periodic work.
		}
		c.awaitBalance()
		c.Net.SetFaults(link)
		f(c)
	})
}

func (c *cluster) tune(_ int, cfg *node.Config) {
	cfg.Network, cfg.Timing = meteredNetwork{cfg.Network, &c.meter}, raftgroup.Timing{}
	cfg.Log.SegmentBytes, cfg.Store.MemTableBytes = 1<<20, 1<<20
	// These limits only shorten the time until the cluster is balanced.
	cfg.Limits.ChangesAtOnce, cfg.Limits.Cooldown = 4*c.partitions, time.Second
}

// awaitBalance waits until every replica is placed and the planner has stopped moving replicas and
// leaders.
func (c *cluster) awaitBalance() {
	const quietRounds, roundsMax = 4, 300
	var last []int
	var err error
	for round, quiet := 0, 0; quiet < quietRounds; round++ {
		if round == roundsMax {
			c.t.Fatalf("the cluster is not balanced after %d s: %v", round, err)
		}
		time.Sleep(time.Second)
		now := []int{int(c.Nodes[0].Router().Routes().Version)}
		for id := range uint32(c.partitions + 1) {
			now = append(now, c.Leader(id))
		}
		if err = c.placed(); err == nil && slices.Equal(now, last) {
			quiet++
		} else {
			quiet = 0
		}
		last = now
	}
}

func (c *cluster) placed() error {
	for i, n := range c.Nodes {
		if err := n.Ready(); err != nil {
			return fmt.Errorf("node %d: %w", i, err)
		}
	}
	return c.Nodes[c.AwaitLeader(fsm.Meta)].Stats().Placement
}

// cost is what a cluster did in a period.
type cost struct {
	traffic    traffic
	metaLeader string // its address
	entries    int    // committed log entries of all groups, each counted once
	logBytes   int    // written to the logs of all nodes
	units      int    // the seconds or operations that the period had
}

// per returns an amount for each second or operation.
func (c cost) per(amount int) float64 { return float64(amount) / float64(c.units) }

// measure returns the cost of work, which returns its number of seconds or operations.
func (c *cluster) measure(work func() int) cost {
	entries, logBytes := c.logs()
	c.meter.take()
	m := cost{units: work(), traffic: c.meter.take(), metaLeader: clustertest.Address(c.AwaitLeader(fsm.Meta))}
	m.entries, m.logBytes = c.logs()
	m.entries, m.logBytes = m.entries-entries, m.logBytes-logBytes
	return m
}

func (c *cluster) logs() (entries, bytes int) {
	for id := range uint32(c.partitions + 1) {
		entries += int(c.Nodes[c.AwaitLeader(id)].Replica(id).Group().Status().Commit)
	}
	for _, n := range c.Nodes {
		bytes += int(n.Stats().Log.Bytes)
	}
	return entries, bytes
}

// idle measures a period without clients.
func (c *cluster) idle(seconds int) cost {
	return c.measure(func() int {
		time.Sleep(time.Duration(seconds) * time.Second)
		return seconds
	})
}

// rewriteState measures one write of the cluster state by the meta leader.
func (c *cluster) rewriteState() cost {
	store := c.Nodes[c.AwaitLeader(fsm.Meta)].Meta()
	return c.measure(func() int {
		if err := store.UpdateState(c.t.Context(), func(*placement.State) error { return nil }); err != nil {
			c.t.Error(err)
		}
		time.Sleep(cleanupTime)
		return 1
	})
}
