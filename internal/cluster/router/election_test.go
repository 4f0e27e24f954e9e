package router_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
	"kahuna/raftgroup/simnet"
)

// withDefaultTiming runs a test on three nodes that have the product's timeouts. wrap may be nil.
func withDefaultTiming(t *testing.T, partitions int, wrap func(raftgroup.Network) raftgroup.Network, test func(*testing.T, *clustertest.Cluster)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, partitions, 1)
		c.Tune = func(_ int, cfg *node.Config) {
			cfg.Timing, cfg.KeepLeaders = raftgroup.Timing{}, true
			if wrap != nil {
				cfg.Network, cfg.Store.MemTableBytes = wrap(cfg.Network), 32<<20
			}
		}
		c.OpenAll()
		defer c.Close()
		time.Sleep(2 * time.Second)
		test(t, c)
	})
}

// writeToEach returns one write for each partition.
func writeToEach(c *clustertest.Cluster) []op.Op {
	routes, writes := c.Nodes[0].Router().Routes(), map[uint32]op.Op{}
	for i := 0; len(writes) < len(routes.ByID); i++ {
		o := clustertest.Set(fmt.Sprint("k", i), "v")
		writes[routes.Find(o)] = o
	}
	return slices.Collect(maps.Values(writes))
}

// keepWriting runs writes on a node at an interval until stop is called.
func keepWriting(t *testing.T, n *node.Node, writes []op.Op, interval time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for clock.Pause(ctx, interval) {
			for _, out := range n.Router().Do(t.Context(), writes) {
				if out.Err != nil {
					t.Error(out.Err)
				}
			}
		}
	})
	return func() { cancel(); writer.Wait() }
}

// The time from the failure of the meta leader's node to a write on every partition is that of
// detection plus a few round trips. The bounds leave no room for a retry that waits for a timer.
func TestFailoverTime(t *testing.T) {
	longtest.SkipIfQuick(t)
	for _, partitions := range []int{1, 64} {
		t.Run(fmt.Sprint(partitions, " partitions"), func(t *testing.T) {
			if partitions > 1 {
				longtest.SkipIfShort(t)
			}
			withDefaultTiming(t, partitions, nil, func(t *testing.T, c *clustertest.Cluster) {
				for _, loaded := range []bool{false, true} {
					killed, cut := failover(t, c, c.Net.Down, loaded), failover(t, c, c.Net.Isolate, loaded)
					t.Logf("under load %t: %v after a kill, %v after a cut", loaded, killed, cut)
					if killed > 100*time.Millisecond || cut > 1200*time.Millisecond {
						t.Error("the failover took too long")
					}
				}
			})
		})
	}
}

// failover applies a fault to the meta leader's node, and returns the time until another node has
// written to every partition. It then repairs the fault.
func failover(t *testing.T, c *clustertest.Cluster, fault func(addr string), loaded bool) time.Duration {
	victim, writes := c.AwaitLeader(fsm.Meta), writeToEach(c)
	stop := func() {}
	if loaded {
		stop = keepWriting(t, c.Nodes[(victim+2)%3], writes, 10*time.Millisecond)
		time.Sleep(33 * time.Millisecond)
	}
	fault(clustertest.Address(victim))
	began := time.Now()
	c.Do((victim+1)%3, writes...)
	took := time.Since(began)
	stop()
	c.Net.Up(clustertest.Address(victim))
	c.Net.Heal()
	time.Sleep(4 * time.Second)
	return took
}

// terms returns the highest term of each group.
func terms(c *clustertest.Cluster) map[uint32]uint64 {
	highest := map[uint32]uint64{}
	for _, n := range c.Nodes {
		for _, r := range n.Replicas() {
			highest[r.ID()] = max(highest[r.ID()], r.Group().Status().Term)
		}
	}
	return highest
}

// linkFault disturbs the network for a while. a leads the meta group, and b is another node.
type linkFault func(net *simnet.Net, a, b string)

var harmlessFaults = map[string]linkFault{
	"broken link": func(net *simnet.Net, a, b string) {
		net.CutBoth(a, b)
		time.Sleep(8 * time.Second)
	},
	"link that drops one direction": func(net *simnet.Net, a, b string) {
		net.Cut(a, b)
		time.Sleep(4 * time.Second)
		net.Heal()
		time.Sleep(2 * time.Second)
		net.Cut(b, a)
		time.Sleep(4 * time.Second)
	},
	"flapping link that resets connections": func(net *simnet.Net, a, b string) {
		for i := range 10 {
			net.CutBoth(a, b)
			net.ReportDown(a, b)
			net.ReportDown(b, a)
			time.Sleep(time.Duration(i+1) * 170 * time.Millisecond)
			net.Heal()
			time.Sleep(time.Duration(10-i) * 60 * time.Millisecond)
		}
	},
	"busy machines": func(net *simnet.Net, _, _ string) {
		net.SetFaults(simnet.Faults{DelayMax: 200 * time.Millisecond})
		time.Sleep(15 * time.Second)
	},
	"round trip of 100 ms": func(net *simnet.Net, _, _ string) {
		net.SetFaults(simnet.Faults{Latency: 50 * time.Millisecond})
		time.Sleep(15 * time.Second)
	},
}

func TestHealthyLeaderIsNotDeposed(t *testing.T) {
	longtest.SkipIfShort(t)
	withDefaultTiming(t, 4, nil, func(t *testing.T, c *clustertest.Cluster) {
		leader, before := c.AwaitLeader(fsm.Meta), terms(c)
		a, b := clustertest.Address(leader), clustertest.Address((leader+1)%3)
		for name, fault := range harmlessFaults {
			stop := keepWriting(t, c.Nodes[(leader+2)%3], writeToEach(c), 700*time.Millisecond)
			fault(c.Net, a, b)
			c.Net.Heal()
			stop()
			time.Sleep(3 * time.Second)
			if after := terms(c); !maps.Equal(after, before) {
				t.Fatalf("%s: the terms went from %v to %v", name, before, after)
			}
		}
		c.Net.Isolate(a) // The control: this fault must cause an election.
		time.Sleep(2 * time.Second)
		if maps.Equal(terms(c), before) {
			t.Error("an isolated leader was not replaced")
		}
	})
}

// slowLink delays each request by its transfer time at 3 Mbit/s.
type slowLink struct{ raftgroup.Network }

func (l slowLink) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if !clock.Pause(ctx, time.Duration(len(request))*time.Second/(3_000_000/8)) {
		return nil, ctx.Err()
	}
	return l.Network.Call(ctx, addr, request)
}

// A large write succeeds through a follower and at the leader, although its transfer takes longer
// than the request timeout.
func TestLargeWriteOnSlowLinks(t *testing.T) {
	longtest.SkipIfShort(t)
	slow := func(n raftgroup.Network) raftgroup.Network { return slowLink{n} }
	withDefaultTiming(t, 1, slow, func(t *testing.T, c *clustertest.Cluster) {
		leader, before := c.AwaitLeader(1), terms(c)
		var write op.Multi
		for i := range 3 {
			write.Ops = append(write.Ops, clustertest.Set(fmt.Sprint("{k}", i), strings.Repeat("x", 800_000)))
		}
		c.Do((leader+1)%3, &write)
		c.Do(leader, &write)
		if after := terms(c); !maps.Equal(after, before) {
			t.Errorf("the terms went from %v to %v", before, after)
		}
	})
}
