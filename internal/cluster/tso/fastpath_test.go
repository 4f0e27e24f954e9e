package tso_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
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
	"kahuna/tests/checker"
	"kahuna/tests/sim/fakegroup"
)

var errNoFastPath = errors.New("the fast path is not enabled")

// token acquires a new lock and returns its token, which is the timestamp of the log entry.
func token(t *testing.T, n *node.Node, i int) op.Timestamp {
	name := fmt.Appendf(nil, "lock %d", i)
	out := n.Router().Do(t.Context(), []op.Op{&op.LockAcquire{Name: name, Owner: name, TTLMilli: 60_000}})[0]
	if out.Err != nil || !out.Done {
		t.Fatalf("%+v", out)
	}
	return op.Timestamp(out.Int)
}

// overFakes runs test on three nodes with one partition. The test chooses the groups' leaders.
func overFakes(t *testing.T, test func(t *testing.T, c *clustertest.Cluster, lead func(group uint32, node int))) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		fabric := fakegroup.New(1, fakegroup.Options{Delay: 4 * time.Millisecond})
		defer fabric.Close()
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.Groups, cfg.KeepLeaders = fabric.Groups, true }
		c.OpenAll()
		defer c.Close()
		test(t, c, func(group uint32, node int) { fabric.Elect(group, c.Nodes[node].Stats().NodeID) })
	})
}

// A deposed TSO leader that still leads the only partition cannot enable the fast path.
func TestDeposedLeaderCannotEnableFastPath(t *testing.T) {
	overFakes(t, func(t *testing.T, c *clustertest.Cluster, lead func(uint32, int)) {
		tried := 0
		for range 10 {
			lead(1, 0)
			lead(fsm.Meta, 0)
			c.Wait(func() error {
				if !c.Nodes[0].TSO().FastPathEnabled(1) {
					return errNoFastPath
				}
				return nil
			})
			lead(fsm.Meta, 1)
			if _, err := c.Nodes[1].Router().Now(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			c.Nodes[0].TSO().MaintainFastPath(t.Context(), c.Nodes[0].Router().State())
			if c.Nodes[0].TSO().FastPathEnabled(1) {
				t.Fatal("a deposed TSO leader enabled the fast path")
			}
			if c.Nodes[0].Replica(fsm.Meta).Leads() {
				tried++
			}
		}
		if tried == 0 {
			t.Error("the node never acted as a deposed leader, so the test proves nothing")
		}
	})
}

// The TSO and the only partition repeatedly change leaders, together and apart, while deposed
// leaders believe that they still lead. Allocated timestamps and those of log entries must stay in
// one order.
func TestFastPathKeepsOrderAcrossLeaderChanges(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	overFakes(t, func(t *testing.T, c *clustertest.Cluster, lead func(uint32, int)) {
		began := time.Now()
		stop := make(chan struct{})
		stamps := make([][]checker.Range, 6)
		var asking sync.WaitGroup
		for i := range stamps {
			n := c.Nodes[i%3]
			asking.Go(func() {
				for k := 0; ; k++ {
					select {
					case <-stop:
						return
					default:
					}
					s := checker.Range{Call: time.Since(began), N: 1}
					if i < 3 {
						s.First = int64(token(t, n, 10*k+i))
					} else if ts, _ := n.Router().Now(t.Context(), 1); ts > 0 {
						s.First = int64(ts)
					} else {
						continue
					}
					s.Return = time.Since(began)
					stamps[i] = append(stamps[i], s)
					time.Sleep(8 * time.Millisecond)
				}
			})
		}
		enabled, rng := 0, rand.New(rand.NewPCG(1, 1))
		for range 30 {
			both := rng.IntN(3)
			lead(1, both)
			lead(fsm.Meta, both)
			time.Sleep(time.Duration(rng.IntN(2500)) * time.Millisecond)
			if c.Nodes[both].TSO().FastPathEnabled(1) {
				enabled++
			}
			lead(uint32(rng.IntN(2)), rng.IntN(3))
			time.Sleep(time.Duration(rng.IntN(500)) * time.Millisecond)
		}
		close(stop)
		asking.Wait()
		if found := checker.Monotonic("timestamps", slices.Concat(stamps...)); len(found) > 0 {
			t.Errorf("%d times, the first: %s", len(found), found[0])
		}
		if enabled < 5 {
			t.Errorf("the fast path was enabled only %d times, so the test proves little", enabled)
		}
	})
}

// The fast path follows the leader of the only partition, and ends with a split.
func TestFastPathFollowsPartitionLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		enabled := func() error {
			if i := c.Leader(1); i < 0 || !c.Nodes[i].TSO().FastPathEnabled(1) {
				return errNoFastPath
			}
			return nil
		}
		c.Wait(enabled)
		old := c.Leader(1)
		next := c.Nodes[(old+1)%3]
		if err := c.Nodes[old].Replica(1).Group().TransferLeadership(t.Context(), next.Stats().NodeID); err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if !next.Replica(1).Leads() {
				return errors.New("the partition was not handed over")
			}
			return enabled()
		})
		before, messages := token(t, next, 1), c.Net.Counters().Calls
		if after := token(t, next, 2); after <= before {
			t.Fatal(before, after)
		}
		if n := c.Net.Counters().Calls - messages; n > 2 {
			t.Errorf("%d messages for a write, want one to each follower", n)
		}
		if _, err := next.Operator().Split(t.Context(), 1, nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if enabled() == nil {
			t.Error("the fast path is still enabled with two partitions")
		}
	})
}

// farAway is a network with a latency of 200 ms.
type farAway struct{ raftgroup.Network }

func (f farAway) Call(ctx context.Context, addr string, request []byte) ([]byte, error) {
	if addr != f.LocalAddr() && !clock.Pause(ctx, 200*time.Millisecond) {
		return nil, ctx.Err()
	}
	return f.Network.Call(ctx, addr, request)
}

// A new TSO leader can revoke the fast path over a slow network.
func TestTakeoverOverSlowNetwork(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(_ int, cfg *node.Config) {
			cfg.Network, cfg.Timing, cfg.KeepLeaders = farAway{cfg.Network}, raftgroup.Timing{}, true
		}
		c.OpenAll()
		defer c.Close()
		next := c.Nodes[(c.AwaitLeader(1)+1)%3]
		if err := c.Nodes[c.AwaitLeader(fsm.Meta)].Replica(fsm.Meta).Group().TransferLeadership(t.Context(), next.Stats().NodeID); err != nil {
			t.Fatal(err)
		}
		if _, err := next.Router().Now(t.Context(), 1); err != nil {
			t.Error(err)
		}
	})
}

// The fast path is restored after a node without a replica of the partition led the TSO.
func TestFastPathAfterLeaderWithoutReplica(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 5, 1, func(t *testing.T, c *clustertest.Cluster) {
		without := slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n.Replica(1) == nil })
		c.Wait(func() error {
			return c.Nodes[c.AwaitLeader(fsm.Meta)].Replica(fsm.Meta).Group().TransferLeadership(t.Context(), c.Nodes[without].Stats().NodeID)
		})
		time.Sleep(30 * time.Second)
		if !c.Nodes[c.AwaitLeader(1)].TSO().FastPathEnabled(1) {
			t.Error(errNoFastPath)
		}
	})
}

// The cluster overview works while the only partition has no quorum and the TSO therefore no
// leader.
func TestOverviewWithoutPartitionQuorum(t *testing.T) {
	clustertest.Run(t, 5, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(fsm.Meta)
		c.Stop(slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n != c.Nodes[leader] && n.Replica(1) != nil }))
		c.Stop(leader)
		up := slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n != nil })
		time.Sleep(5 * time.Second)
		if _, err := c.Nodes[up].Operator().Overview(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// The only partition has no quorum and the TSO no leader until a node returns at a new address,
// with a shorter log than the surviving replica. The survivor must learn that address although the
// cluster state cannot change without timestamps.
func TestRecoveryWhenNodeChangesAddress(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 5, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(fsm.Meta)
		moved := slices.IndexFunc(c.Nodes, func(n *node.Node) bool { return n != c.Nodes[leader] && n.Replica(1) != nil })
		c.Stop(moved)
		c.Do(leader, clustertest.Set("k", "v"))
		c.Stop(leader)
		cfg := c.Config(moved)
		cfg.Network, cfg.Join = c.Net.Node("elsewhere"), nil
		c.OpenWith(moved, cfg)
		time.Sleep(20 * time.Second)
		c.Do(moved, clustertest.Set("k", "w"))
	})
}
