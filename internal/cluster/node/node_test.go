package node_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/disktest"
	"kahuna/internal/base/longtest"
	"kahuna/internal/cluster/clustertest"
	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// onNode runs a test on a node with a number of partitions, in a bubble.
func onNode(t *testing.T, partitions int, test func(t *testing.T, n *cluster.Node)) {
	t.Helper()
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, partitions))
		defer clustertest.Close(t, n)
		test(t, n)
		clustertest.Settled(t, n)
	})
}

func do(t *testing.T, n *cluster.Node, ops ...op.Op) []op.Outcome {
	t.Helper()
	out := n.Router().Do(t.Context(), ops)
	for i := range out {
		if out[i].Err != nil {
			t.Fatalf("%T: %v", ops[i], out[i].Err)
		}
	}
	return out
}

func set(key, value string) *op.Set { return &op.Set{Key: []byte(key), Value: []byte(value)} }
func get(key string) *op.Get        { return &op.Get{Key: []byte(key)} }

// Closing a node under load ends every request with a result or a truthful error. After a restart,
// acknowledged writes are present and refused ones are not.
func TestCloseUnderLoad(t *testing.T) {
	for round := range 3 {
		t.Run(fmt.Sprint(round), func(t *testing.T) { closeUnderLoad(t, time.Duration(round*7)*time.Millisecond) })
	}
}

func closeUnderLoad(t *testing.T, after time.Duration) {
	dir := disktest.Dir(t)
	ends := make([]error, 600)
	ended := make([]bool, len(ends))
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 4))
		done := make(chan struct{})
		var next atomic.Int64
		for range 6 {
			go func() {
				defer func() { done <- struct{}{} }()
				for i := next.Add(1) - 1; i < int64(len(ends)); i = next.Add(1) - 1 {
					out := n.Router().Do(context.Background(), []op.Op{set(fmt.Sprint("k", i), "v"), get("other")})
					ends[i], ended[i] = out[0].Err, true
					if errors.Is(out[0].Err, router.ErrClusterDown) {
						return
					}
				}
			}()
		}
		time.Sleep(after)
		clustertest.Close(t, n)
		for range 6 {
			<-done
		}
		if _, err := n.Router().Now(context.Background(), 1); !errors.Is(err, router.ErrClusterDown) {
			t.Errorf("the clock of a closed node answers %v", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 4))
		defer clustertest.Close(t, n)
		for i, err := range ends {
			found := do(t, n, get(fmt.Sprint("k", i)))[0].Found
			if ended[i] && err == nil && !found {
				t.Errorf("write %d was acknowledged and is lost", i)
			}
			if err != nil && !errors.Is(err, router.ErrUncertain) && found {
				t.Errorf("write %d was done, and its client was told %v", i, err)
			}
		}
		clustertest.Settled(t, n)
	})
}

// While the disk is nearly full writes are refused and change nothing; reads go on; and it ends by itself.
func TestDiskLow(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(2000)
		cfg := clustertest.Config(dir, 4)
		cfg.DiskFree, cfg.DiskReserveBytes = func() (uint64, error) { return free.Load(), nil }, 1000
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		do(t, n, set("a", "1"))
		free.Store(999)
		time.Sleep(time.Second)
		if err := n.Router().Do(t.Context(), []op.Op{set("a", "2")})[0].Err; !errors.Is(err, router.ErrTryAgain) {
			t.Errorf("a write to a full disk ends with %v", err)
		}
		if got := do(t, n, get("a"))[0]; string(got.Value) != "1" {
			t.Errorf("the refused write is there: %q", got.Value)
		}
		out := n.Router().Do(t.Context(), []op.Op{get("a"), set("a", "2"), &op.LockRelease{Name: []byte("l"), Owner: []byte("o")}, get("a")})
		for i, refused := range []bool{false, true, false, false} {
			if errors.Is(out[i].Err, router.ErrTryAgain) != refused {
				t.Errorf("operation %d of a call with one write ends with %v", i, out[i].Err)
			}
		}
		if string(out[0].Value) != "1" || string(out[3].Value) != "1" {
			t.Errorf("beside a refused write %q and %q are read", out[0].Value, out[3].Value)
		}
		free.Store(1000)
		time.Sleep(time.Second)
		do(t, n, set("a", "3"))
	})
}

// A disk that is nearly full of what has expired gets free by itself, as long as there is room to write that.
func TestWhatHasExpiredLeavesAFullDisk(t *testing.T) {
	longtest.Mark(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(2000)
		cfg := clustertest.Config(dir, 1)
		cfg.DiskFree, cfg.DiskReserveBytes, cfg.HistoryRetention = func() (uint64, error) { return free.Load(), nil }, 1000, time.Minute
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		do(t, n, &op.Set{Key: []byte("a"), Value: []byte("1"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 5000}})
		for _, at := range []struct {
			free   uint64
			stored int
		}{{400, 1}, {600, 0}} {
			free.Store(at.free)
			time.Sleep(5 * time.Minute)
			if found, err := n.Inspect(); err != nil || found.Versions != at.stored {
				t.Errorf("with %d bytes free there are %d versions, want %d: %v", at.free, found.Versions, at.stored, err)
			}
		}
	})
}

func TestIdentityDamage(t *testing.T) {
	dir := disktest.Dir(t)
	path := filepath.Join(dir, "node.json")
	synctest.Test(t, func(t *testing.T) { clustertest.Close(t, clustertest.Open(t, clustertest.Config(dir, 1))) })
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for name, bad := range map[string]string{
		"empty": "", "cut": string(good[:20]), "no format": `{"node":"` + fmt.Sprintf("%040x", 1) + `"}`, "newer": `{"format":2,"node":"x"}`,
		"short": `{"format":1,"node":"00"}`, "not hexadecimal": `{"format":1,"node":"zz` + fmt.Sprintf("%038x", 1) + `"}`,
		"more behind": string(good) + "x", "zeroes": string(make([]byte, 64)),
	} {
		if err := os.WriteFile(path, []byte(bad), 0o600); err != nil {
			t.Fatal(err)
		}
		refused(t, dir, name)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	refused(t, dir, "missing")
	if err := os.WriteFile(path, good, 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) { clustertest.Close(t, clustertest.Open(t, clustertest.Config(dir, 1))) })
}

func refused(t *testing.T, dir, why string) {
	t.Helper()
	if n, err := cluster.Open(clustertest.Config(dir, 1)); err == nil {
		t.Errorf("%s: the identity was taken", why)
		n.Close()
	}
}

// A node stays ready during an election, but not for long if it has no leader afterwards.
func TestReadyThroughAnElection(t *testing.T) {
	inCluster(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		old := c.AwaitLeader(1)
		next, last := c.Nodes[(old+1)%3], (old+2)%3
		c.Stop(old)
		c.Wait(func() error {
			if err := next.Ready(); err != nil {
				t.Fatal("while there is no leader:", err)
			}
			if next.Replica(1).Leads() || c.Nodes[last].Replica(1).Leads() {
				return nil
			}
			return errors.New("nobody leads")
		})
		c.Stop(last)
		c.Wait(func() error {
			if next.Ready() == nil {
				return errors.New("a node without a quorum is ready")
			}
			return nil
		})
	})
}
