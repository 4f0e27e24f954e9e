package gc_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// unit makes the reserve of these tests far larger than the headroom of the store.
const unit = 16 << 20

// While the disk is nearly full, writes are refused and change nothing, and reads succeed. Writes
// resume when there is space again.
func TestWritesRefusedOnLowDisk(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(2000 * unit)
		cfg := clustertest.Config(dir, 4)
		cfg.DiskFree, cfg.DiskReserveBytes = func() (uint64, error) { return free.Load(), nil }, 1000*unit
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		clustertest.Do(t, n, clustertest.Set("a", "1"))
		free.Store(999 * unit)
		time.Sleep(time.Second)
		if err := n.Router().Do(t.Context(), []op.Op{clustertest.Set("a", "2")})[0].Err; !errors.Is(err, router.ErrTryAgain) {
			t.Errorf("a write to a full disk ends with %v", err)
		}
		if got := clustertest.Do(t, n, clustertest.Get("a"))[0]; string(got.Value) != "1" {
			t.Errorf("the refused write is there: %q", got.Value)
		}
		out := n.Router().Do(t.Context(), []op.Op{clustertest.Get("a"), clustertest.Set("a", "2"), &op.LockRelease{Name: []byte("l"), Owner: []byte("o")}, clustertest.Get("a")})
		for i, refused := range []bool{false, true, false, false} {
			if errors.Is(out[i].Err, router.ErrTryAgain) != refused {
				t.Errorf("operation %d of a call with one write ends with %v", i, out[i].Err)
			}
		}
		if string(out[0].Value) != "1" || string(out[3].Value) != "1" {
			t.Errorf("reads in a call with a refused write returned %q and %q", out[0].Value, out[3].Value)
		}
		free.Store(1000 * unit)
		time.Sleep(time.Second)
		clustertest.Do(t, n, clustertest.Set("a", "3"))
	})
}

// A disk that is nearly full of expired keys frees itself, as long as there is room to write the
// deletions.
func TestExpiryFreesFullDisk(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(2000 * unit)
		cfg := clustertest.Config(dir, 1)
		cfg.DiskFree, cfg.DiskReserveBytes, cfg.GC.Retention = func() (uint64, error) { return free.Load(), nil }, 1000*unit, time.Minute
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		clustertest.Do(t, n, &op.Set{Key: []byte("a"), Value: []byte("1"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 5000}})
		for _, at := range []struct {
			free   uint64
			stored int
		}{{400, 1}, {700, 0}} {
			free.Store(at.free * unit)
			time.Sleep(5 * time.Minute)
			if found, err := clustertest.Inspect(n); err != nil || found.Versions != at.stored {
				t.Errorf("with %d bytes free there are %d versions, want %d: %v", at.free, found.Versions, at.stored, err)
			}
		}
	})
}

// An expired key is invisible immediately. It leaves the store and the expiry index a little later.
func TestExpiry(t *testing.T) {
	clustertest.RunNode(t, 4, func(t *testing.T, n *node.Node) {
		var ops []op.Op
		for i := range 1500 {
			ops = append(ops, &op.Set{Key: fmt.Append(nil, "k", i), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: int64(10_000 + i%7)}})
		}
		clustertest.Do(t, n, append(ops, clustertest.Set("stays", "v"))...)
		time.Sleep(9900 * time.Millisecond)
		if !clustertest.Do(t, n, clustertest.Get("k1"))[0].Found {
			t.Error("the key expired too early")
		}
		time.Sleep(107 * time.Millisecond)
		for i := range 1500 {
			if clustertest.Do(t, n, clustertest.Get(fmt.Sprint("k", i)))[0].Found {
				t.Fatal("the key is present after its expiry time")
			}
		}
		if got := clustertest.Do(t, n, &op.Scan{Space: op.SpaceKey, Limit: 5000})[0]; len(got.Items) != 1 {
			t.Errorf("a scan returned %d keys", len(got.Items))
		}
		time.Sleep(10 * time.Second)
		found, err := clustertest.Inspect(n)
		if err != nil || found.ExpiryEntries != 0 || len(found.Problems) > 0 {
			t.Errorf("after expiry: %+v, %v", found, err)
		}
		if got := clustertest.Do(t, n, &op.Count{Space: op.SpaceKey})[0].Int; got != 1 {
			t.Errorf("%d keys are counted", got)
		}
	})
}

// Renewed keys are deleted on time, although their index entries become due before they expire.
func TestExpiryAfterRenewal(t *testing.T) {
	clustertest.RunNode(t, 2, func(t *testing.T, n *node.Node) {
		const keys = 1200
		for _, ttl := range []int64{10_000, 14_000} {
			var ops []op.Op
			for i := range keys {
				ops = append(ops, &op.Set{Key: fmt.Append(nil, "k", i), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: ttl}})
			}
			clustertest.Do(t, n, ops...)
		}
		for _, step := range []struct {
			pause   time.Duration
			entries int
		}{{13 * time.Second, keys}, {2 * time.Second, 0}} {
			time.Sleep(step.pause)
			found, err := clustertest.Inspect(n)
			if err != nil || found.ExpiryEntries != step.entries || len(found.Problems) > 0 {
				t.Fatalf("got %+v, %v, want %d entries in the expiry index", found, err, step.entries)
			}
		}
	})
}

// Expiry follows the TSO. A jump of the wall clock neither delays it nor makes it propose keys that
// are not due.
func TestExpiryIgnoresWallClock(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg, c := clustertest.Config(dir, 2), clustertest.Clock()
		cfg.Clock = c
		cfg.TSO.MaxJump = time.Hour // Cluster time does not follow the jump below.
		cfg.TSO.BoundAhead = 6 * time.Second
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		clustertest.Do(t, n, &op.Set{Key: []byte("late"), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 3_600_000}})
		c.Set(clustertest.Epoch + 5*time.Hour)
		before := n.Stats().OpsWritten
		time.Sleep(20 * time.Second)
		if written := n.Stats().OpsWritten - before; written > 25 { // The TSO raises its bound every second.
			t.Errorf("%d operations in 20 s in which nothing was due", written)
		}
		c.Set(clustertest.Epoch - 5*time.Hour)
		clustertest.Do(t, n, &op.Set{Key: []byte("soon"), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 100}})
		time.Sleep(5 * time.Second)
		if found, err := clustertest.Inspect(n); err != nil || found.ExpiryEntries != 1 {
			t.Errorf("%+v, %v", found, err)
		}
	})
}
