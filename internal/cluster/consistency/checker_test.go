package consistency_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
)

// run starts three nodes with one partition. Leaders move only when a repair or a fault moves them.
func run(t *testing.T, tune func(cfg *node.Config), test func(t *testing.T, c *clustertest.Cluster)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		c.Tune = func(_ int, cfg *node.Config) {
			if cfg.KeepLeaders = true; tune != nil {
				tune(cfg)
			}
		}
		c.OpenAll()
		test(t, c)
	})
}

func currentKey(key string) []byte {
	return storage.AppendCurrent(nil, op.Name{Space: op.SpaceKey, Key: []byte(key)})
}

// plant writes to one node's store behind the back of its replicas. A nil value deletes the key.
func plant(t *testing.T, n *node.Node, key, value []byte) {
	t.Helper()
	time.Sleep(2 * time.Second) // Let the replica apply its whole log.
	b := n.Store().NewBatch()
	defer b.Discard()
	if value == nil {
		b.Delete(key)
	} else {
		b.Set(key, value)
	}
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
}

func expect(t *testing.T, n *node.Node, id uint32, want consistency.Status) consistency.Report {
	t.Helper()
	reports, err := n.Operator().Check(t.Context(), id)
	if err != nil || reports[0].Status != want {
		t.Fatalf("got %+v, %v; want status %s", reports, err, want)
	}
	return reports[0]
}

// awaitConsistent waits until all partitions are consistent. None may differ meanwhile.
func awaitConsistent(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	c.Wait(func() error {
		reports, err := c.Nodes[0].Operator().Check(t.Context())
		for _, r := range reports {
			if r.Status == consistency.Mismatch || r.Status == consistency.Rebuilding {
				t.Fatalf("%+v", r)
			}
			if r.Status != consistency.Consistent {
				time.Sleep(time.Second)
				return fmt.Errorf("%+v", r)
			}
		}
		return err
	})
}

func rebuilds(c *clustertest.Cluster) (counts []uint64) {
	for _, n := range c.Nodes {
		counts = append(counts, n.Stats().Consistency.Rebuilds)
	}
	return counts
}

func TestPlantedDifferenceIsRepaired(t *testing.T) {
	longtest.SkipIfShort(t)
	run(t, nil, func(t *testing.T, c *clustertest.Cluster) {
		keys := c.NewKeys()
		keys.Write(0, 50, "k%d")
		c.Do(0, &op.Set{Key: []byte("ttl"), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 3_600_000}})
		awaitConsistent(t, c)
		want := make([]uint64, 3)
		for _, tt := range []struct {
			id         uint32
			fromLeader int
			key, value []byte
		}{
			{1, 1, currentKey("ttl"), []byte("undecodable")},
			{1, 0, currentKey("ttl"), nil},
			{fsm.Meta, 2, storage.AppendMeta(nil, 200), []byte{1}},
			{fsm.Meta, 0, storage.AppendMeta(nil, 200), []byte{1}},
		} {
			bad := (c.AwaitLeader(tt.id) + tt.fromLeader) % 3
			plant(t, c.Nodes[bad], tt.key, tt.value)
			term := c.Nodes[bad].Replica(tt.id).Group().Status().Term
			expect(t, c.Nodes[1], tt.id, consistency.Rebuilding)
			if want[bad]++; !slices.Equal(rebuilds(c), want) {
				t.Fatalf("the nodes have discarded %v replicas, want %v", rebuilds(c), want)
			}
			if s := c.Nodes[bad].Replica(tt.id).Group().Status(); s.Term < term || len(s.Peers) != 3 {
				t.Fatalf("the replica was in term %d, and now has status %+v", term, s)
			}
			if out := c.Do(bad, clustertest.Get("ttl")); string(out[0].Result.Value) != "v" {
				t.Fatalf("a read during the rebuild returned %+v", out[0])
			}
			c.Do(bad, clustertest.Set("k0", "overwritten"))
			awaitConsistent(t, c)
		}
		if s := c.Nodes[1].Stats().Consistency; s.Mismatches != 4 {
			t.Errorf("the coordinator has counted %+v", s)
		}
		c.CheckReplicas()
	})
}

// Each node decides by itself whether it keeps copies of its keys in name order.
func TestCopiesAreNoDifference(t *testing.T) {
	run(t, nil, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, clustertest.Set("a", "1"), clustertest.Set("b", "2"))
		plant(t, c.Nodes[1], []byte{byte(storage.KindCopy), byte(op.SpaceKey), 'a'}, []byte("copy"))
		expect(t, c.Nodes[0], 1, consistency.Consistent)
	})
}

func TestNothingIsDiscardedWithoutMajority(t *testing.T) {
	run(t, nil, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(1)
		a, b := (leader+1)%3, (leader+2)%3
		key := storage.AppendHistory(nil, op.Name{Space: op.SpaceKey, Key: []byte("k")}, 1)
		plant(t, c.Nodes[a], key, []byte{1})
		c.Stop(b)
		expect(t, c.Nodes[leader], 1, consistency.Mismatch) // one against one
		c.Open(b)
		c.WaitPlaced()
		plant(t, c.Nodes[b], key, []byte{2})
		expect(t, c.Nodes[leader], 1, consistency.Mismatch) // all differ
		if !slices.Equal(rebuilds(c), make([]uint64, 3)) {
			t.Errorf("the nodes have discarded %v replicas", rebuilds(c))
		}
	})
}

// A discarded replica has a complete log, but must not lead, also after a restart.
func TestDiscardedReplicaDoesNotLead(t *testing.T) {
	longtest.SkipIfShort(t)
	run(t, nil, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, clustertest.Set("k", "v"))
		leader := c.AwaitLeader(1)
		bad := (leader + 1) % 3
		plant(t, c.Nodes[bad], currentKey("k"), nil)
		c.Stop(leader)
		epoch := c.Nodes[bad].Replica(1).Machine().State().Epoch
		refused := errors.New("refused")
		if c.Nodes[bad].ReplicaManager().Discard(1, epoch+1, func() error { return nil }) == nil ||
			c.Nodes[bad].ReplicaManager().Discard(1, epoch, func() error { return refused }) != refused {
			t.Fatal("the replica was discarded at another epoch or without confirmation")
		}
		if err := c.Nodes[bad].ReplicaManager().Discard(1, epoch, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		c.Stop(bad)
		c.Open(bad)
		time.Sleep(8 * time.Second)
		if r := c.Nodes[bad].Replica(1); r.Machine().Initialized() || r.Group().Status().Leader {
			t.Fatalf("the discarded replica has status %+v", r.Group().Status())
		}
		c.Open(leader)
		awaitConsistent(t, c)
		c.CheckReplicas()
	})
}

func TestBackgroundCheck(t *testing.T) {
	longtest.SkipIfShort(t)
	for interval, want := range map[time.Duration]uint64{4 * time.Second: 1, 0: 0} {
		run(t, func(cfg *node.Config) { cfg.Consistency.Interval = interval }, func(t *testing.T, c *clustertest.Cluster) {
			c.Do(0, clustertest.Set("k", "v"))
			leader := c.AwaitLeader(1)
			plant(t, c.Nodes[leader], currentKey("k"), nil)
			time.Sleep(12 * time.Second)
			if s := c.Nodes[leader].Stats().Consistency; s.Mismatches != want || s.Rebuilds != want || s.Checks > 8*want {
				t.Errorf("with interval %v, the node has counted %+v", interval, s)
			}
		})
	}
}

// Hashing obeys the rate, may take longer than any timeout, and does not delay writes.
func TestSlowHashing(t *testing.T) {
	longtest.SkipIfShort(t)
	slow := func(cfg *node.Config) {
		cfg.Limits.CopyBytesPerSec = 32 << 10
	}
	run(t, slow, func(t *testing.T, c *clustertest.Cluster) {
		for i := range 24 {
			c.Do(0, clustertest.Set(fmt.Sprint("large", i), strings.Repeat("x", 16<<10)))
		}
		began := time.Now()
		var wg sync.WaitGroup
		wg.Go(func() {
			time.Sleep(time.Second)
			c.Do(0, clustertest.Set("k", "v"))
			if waited := time.Since(began); waited > 2*time.Second {
				t.Errorf("a write ended after %v of virtual time", waited)
			}
		})
		expect(t, c.Nodes[0], 1, consistency.Consistent)
		if wg.Wait(); time.Since(began) < 8*time.Second {
			t.Errorf("hashing took only %v of virtual time", time.Since(began))
		}
	})
}

func TestNoFalseAlarm(t *testing.T) {
	longtest.SkipIfShort(t)
	run(t, func(cfg *node.Config) { cfg.Consistency.Interval = time.Second }, func(t *testing.T, c *clustertest.Cluster) {
		var stop atomic.Bool
		var wg sync.WaitGroup
		var consistent int
		n := c.Nodes[0]
		wg.Go(func() {
			for i := 0; !stop.Load(); i++ {
				// Errors are expected while the cluster changes.
				n.Router().Do(t.Context(), []op.Op{clustertest.Set(fmt.Sprint("k", i%40), fmt.Sprint(i)),
					&op.Set{Key: fmt.Append(nil, "e", i), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 500}}})
				time.Sleep(50 * time.Millisecond)
			}
		})
		wg.Go(func() {
			for ; !stop.Load(); time.Sleep(200 * time.Millisecond) {
				reports, _ := n.Operator().Check(t.Context())
				for _, r := range reports {
					switch r.Status {
					case consistency.Consistent:
						consistent++
					case consistency.Mismatch, consistency.Rebuilding:
						t.Errorf("%+v", r)
					}
				}
			}
		})
		restart := func(i int, meanwhile func()) {
			if s := c.Nodes[i].Stats().Consistency; s.Mismatches+s.Rebuilds > 0 {
				t.Errorf("node %d has counted %+v", i, s)
			}
			c.Stop(i)
			meanwhile()
			c.Open(i)
			c.WaitPlaced()
		}
		child := c.Split(0, 1, &op.Position{Slot: 8000})
		restart(1, func() { time.Sleep(3 * time.Second) })
		c.Merge(0, 1, child)
		restart(2, func() { // The node misses a split and needs snapshots.
			c.Split(0, 1, &op.Position{Slot: 4000})
			r := c.Nodes[c.AwaitLeader(1)].Replica(1)
			c.Wait(func() error { return r.Group().CompactPast(r.Machine().State().RangeIndex) })
		})
		stop.Store(true)
		wg.Wait()
		awaitConsistent(t, c)
		for i, n := range c.Nodes {
			if s := n.Stats().Consistency; s.Mismatches+s.Rebuilds > 0 || consistent < 10 {
				t.Errorf("node %d has counted %+v, and %d checks were complete", i, s, consistent)
			}
		}
	})
}

func TestDataOfVersion1(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartV1(t, dir, 3, 2)
		defer c.Close()
		c.NewKeys().Write(1, 50, "k%d")
		c.Finalize()
		awaitConsistent(t, c)
	})
}
