package gc_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// quietNode runs a test on a node whose timers are slow, so that virtual minutes are cheap.
func quietNode(t *testing.T, tune func(*node.Config), test func(t *testing.T, n *node.Node)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 1)
		cfg.Timing.HeartbeatTimeout, cfg.Timing.ElectionTimeout, cfg.TSO.BoundAhead = 10*time.Second, 10*time.Second, 20*time.Second
		tune(&cfg)
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		test(t, n)
	})
}

// overwrite writes a key ten times with 10 kB, and returns a timestamp after the first write.
func overwrite(t *testing.T, n *node.Node, key string) (first op.Timestamp) {
	for i := range 10 {
		clustertest.Do(t, n, clustertest.Set(key, strings.Repeat("v", 10_000)))
		if i == 0 {
			first, _ = n.Router().Now(t.Context(), 1)
		}
	}
	return first
}

// Beyond the limit the oldest history goes, but only once it is ten minutes old and not held.
func TestHistoryBytesMax(t *testing.T) {
	quietNode(t, func(cfg *node.Config) { cfg.GC.HistoryBytesMax = 120_000 }, func(t *testing.T, n *node.Node) {
		h := n.GC().History()
		old := overwrite(t, n, "old")
		time.Sleep(30 * time.Second)
		hold, err := h.Hold(t.Context(), gc.Holder{}, old, time.Hour.Milliseconds())
		if err != nil {
			t.Fatal(err)
		}
		recent := overwrite(t, n, "recent")
		for _, wait := range []time.Duration{time.Minute, 10 * time.Minute} {
			time.Sleep(wait)
			if s := n.Stats(); readAt(t, n, "old", old) == "collected" || s.GC.HistoryExcess == 0 || s.GC.SafePoint != 0 && s.SafeAge < gc.MinRetention {
				t.Fatalf("after %v the excess is %d bytes and the safe point is %d ms old", wait, s.GC.HistoryExcess, s.SafeAge)
			}
		}
		if _, err := h.Release(t.Context(), gc.Holder{}, hold.ID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if s := n.Stats(); readAt(t, n, "old", old) != "collected" || s.GC.HistoryExcess != 0 || s.GC.EarlyAdvances == 0 || s.GC.Collected != 9 {
			t.Errorf("%d versions were collected in %d advances; the excess is %d bytes", s.GC.Collected, s.GC.EarlyAdvances, s.GC.HistoryExcess)
		}
		if readAt(t, n, "recent", recent) == "collected" {
			t.Error("history within the limit was collected")
		}
	})
}

func TestSetRetention(t *testing.T) {
	quietNode(t, func(*node.Config) {}, func(t *testing.T, n *node.Node) {
		h := n.GC().History()
		old := overwrite(t, n, "k")
		time.Sleep(time.Minute)
		for _, step := range []struct {
			set, want time.Duration
			collected bool
		}{{time.Hour, time.Hour, false}, {30 * time.Second, 30 * time.Second, true}, {0, gc.DefaultConfig().Retention, true}} {
			if err := h.SetRetention(t.Context(), step.set); err != nil || h.Retention() != step.want {
				t.Fatalf("after setting %v the retention is %v: %v", step.set, h.Retention(), err)
			}
			time.Sleep(20 * time.Second)
			if got := readAt(t, n, "k", old) == "collected"; got != step.collected {
				t.Errorf("after setting %v, collected is %v", step.set, got)
			}
		}
	})
}

// A cluster that is younger than the retention has collected nothing, so reads from the beginning work.
func TestYoungClusterHasNoSafePoint(t *testing.T) {
	quietNode(t, func(cfg *node.Config) { cfg.GC.Retention = time.Minute }, func(t *testing.T, n *node.Node) {
		h := n.GC().History()
		old := overwrite(t, n, "k")
		time.Sleep(30 * time.Second)
		if err := h.SetRetention(t.Context(), 50*time.Second); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		out := n.Router().ChangesUpTo(t.Context(), &op.Changes{Space: op.SpaceKey, Since: 1, Limit: 1, MaxBytes: 1}, old)
		if safe, _ := h.Local(); safe != 0 || readAt(t, n, "k", 1) == "collected" || out.Status != op.OK || len(out.Items) == 0 {
			t.Errorf("the safe point is %d, and the feed from the beginning has status %d and %d changes", safe, out.Status, len(out.Items))
		}
		time.Sleep(20 * time.Second)
		if got := readAt(t, n, "k", 1); got != "collected" {
			t.Errorf("after the retention, a read from the beginning returned %q", got)
		}
	})
}

// An idle node removes the segments that only its trailing entries keep.
func TestIdleNodeShrinksLog(t *testing.T) {
	quietNode(t, func(cfg *node.Config) { cfg.Log.SegmentBytes = 1 << 20 }, func(t *testing.T, n *node.Node) {
		for range 25 {
			overwrite(t, n, "k")
		}
		before := n.Stats().Log.DiskBytes
		time.Sleep(time.Minute)
		if after := n.Stats().Log.DiskBytes; before <= 2<<20 || after != 2<<20 {
			t.Errorf("the log had %d bytes, and has %d after an idle minute", before, after)
		}
	})
}

// In the upper part of the reserve a node refuses new data but can be emptied.
func TestDeletionsOnLowDisk(t *testing.T) {
	var free atomic.Uint64
	free.Store(2000 * unit)
	quietNode(t, func(cfg *node.Config) {
		cfg.DiskFree, cfg.DiskReserveBytes = func() (uint64, error) { return free.Load(), nil }, 1000*unit
	}, func(t *testing.T, n *node.Node) {
		clustertest.Do(t, n, clustertest.Set("a", "1"), clustertest.Set("b", "1"), clustertest.Set("c", "1"))
		del := func(key string) op.Op { return &op.Delete{Key: []byte(key)} }
		for i, c := range []struct {
			free    uint64
			op      op.Op
			refused bool
		}{
			{600, del("a"), true},
			{900, del("a"), false},
			{900, &op.Multi{Ops: []op.Op{del("b"), clustertest.Set("b", "2")}}, true},
			{900, &op.Multi{Ops: []op.Op{clustertest.Get("b"), del("b")}}, false},
			{900, &op.DeleteRange{Space: op.SpaceKey, UpTo: op.MaxTimestamp, Limit: 10}, false},
		} {
			free.Store(c.free * unit)
			time.Sleep(time.Second)
			if err := n.Router().Do(t.Context(), []op.Op{c.op})[0].Err; errors.Is(err, router.ErrTryAgain) != c.refused {
				t.Errorf("operation %d returned %v", i, err)
			}
		}
		if left := clustertest.Do(t, n, &op.Count{Space: op.SpaceKey})[0].Int; left != 0 {
			t.Errorf("%d keys are left", left)
		}
	})
}

// A follower with a full disk stops storing entries, still serves reads through the leader, and
// catches up when there is space.
func TestFollowerOnFullDisk(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Int32 // 1 + the index of the node whose disk is full
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(i int, cfg *node.Config) {
			cfg.DiskReserveBytes = 1000 * unit
			cfg.DiskFree = func() (uint64, error) {
				if full.Load() == int32(i)+1 {
					return 400 * unit, nil
				}
				return 2000 * unit, nil
			}
		}
		defer c.Close()
		c.OpenAll()
		c.WaitPlaced()
		leader := c.AwaitLeader(1)
		follower := (leader + 1) % 3
		full.Store(int32(follower) + 1)
		time.Sleep(time.Second)
		before := c.Nodes[follower].Stats().Log.Bytes
		for i := range 40 {
			c.Do(leader, clustertest.Set(fmt.Sprint("k", i), strings.Repeat("v", 100_000)))
		}
		time.Sleep(time.Second)
		if written := c.Nodes[follower].Stats().Log.Bytes - before; written > 3<<20 {
			t.Errorf("the follower wrote %d bytes to a full disk", written)
		}
		if !c.Do(follower, clustertest.Get("k39"))[0].Found {
			t.Error("a read through the follower missed the last key")
		}
		full.Store(0)
		c.Wait(func() error {
			if got, want := c.Nodes[follower].Replica(1).Machine().Applied(), c.Nodes[leader].Replica(1).Machine().Applied(); got < want {
				return fmt.Errorf("the follower has applied %d of %d entries", got, want)
			}
			return nil
		})
	})
}

// The size of the history is reported even if the store is too small to exceed the limit.
func TestHistoryIsMeasuredFarBelowTheLimit(t *testing.T) {
	quietNode(t, func(cfg *node.Config) { cfg.GC.HistoryBytesMax = 1 << 40 }, func(t *testing.T, n *node.Node) {
		overwrite(t, n, "key")
		time.Sleep(2 * time.Minute)
		if bytes := n.Stats().GC.HistoryBytes; bytes < 90_000 || bytes > 100_000 {
			t.Errorf("the history has %d bytes, want nine versions of 10 kB", bytes)
		}
	})
}

// The space of large values comes back without a forced compaction, which would stall writes and free nothing.
func TestLargeValuesNeedNoCompaction(t *testing.T) {
	longtest.SkipIfShort(t)
	var compactions atomic.Int64
	tune := func(cfg *node.Config) {
		cfg.GC.Retention = testRetention
		cfg.Logger = zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(_ *zerolog.Event, _ zerolog.Level, message string) {
			if message == "forced compaction finished" {
				compactions.Add(1)
			}
		}))
	}
	quietNode(t, tune, func(t *testing.T, n *node.Node) {
		const keys, valueBytes = 40, 200_000
		for i := range 4 * keys {
			clustertest.Do(t, n, clustertest.Set(fmt.Sprint(i%keys), strings.Repeat("v", valueBytes)))
		}
		time.Sleep(2 * testRetention)
		if size := n.Stats().StoreBytes; size < keys*valueBytes || size > keys*valueBytes*3/2 || compactions.Load() > 0 {
			t.Errorf("after %d forced compactions, the store has %d bytes", compactions.Load(), size)
		}
	})
}
