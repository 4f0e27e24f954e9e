package replicas_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// A new replica replays a short log, and receives a snapshot instead of a long one.
func TestNewReplicaGetsLogOrSnapshot(t *testing.T) {
	for writes, restores := range map[int]uint64{20: 0, 400: 2} { // once while streaming, once when complete
		t.Run(fmt.Sprint(writes, " writes"), func(t *testing.T) {
			dir := disktest.Dir(t)
			synctest.Test(t, func(t *testing.T) {
				c := clustertest.New(t, dir, 2, 1, 1)
				defer c.Close()
				c.Open(0)
				c.WaitReady(0)
				for i := range writes {
					c.Do(0, clustertest.Set(fmt.Sprint("k", i%7), fmt.Sprint(i)))
				}
				c.Open(1)
				c.WaitReady(1)
				c.WaitPlaced()
				r := c.Nodes[1].Replica(1)
				c.Wait(func() error {
					if at, all := r.Machine().Applied(), c.Nodes[0].Replica(1).Machine().Applied(); at < all {
						return fmt.Errorf("%d of %d entries are there", at, all)
					}
					return nil
				})
				if got := r.Machine().Restores(); got != restores {
					t.Errorf("%d snapshots were restored, want %d", got, restores)
				}
			})
		})
	}
}

// breaking cuts each of a node's streams after its first frames.
type breaking struct{ raftgroup.Network }

func (b breaking) Stream(ctx context.Context, addr string, request []byte, body io.Reader) ([]byte, error) {
	return b.Network.Stream(ctx, addr, request, io.LimitReader(body, 200<<10))
}

// A new replica whose snapshot was interrupted cannot use the log. The next leader sends a snapshot
// although it has the whole log.
func TestNextLeaderResendsInterruptedSnapshot(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		c.Tune = func(i int, cfg *node.Config) {
			if cfg.KeepLeaders = true; i == 0 {
				cfg.Network = breaking{cfg.Network}
			}
		}
		for i := range 2 {
			c.Open(i)
			c.WaitReady(i)
		}
		c.WaitPlaced()
		for i := range 400 {
			c.Do(0, clustertest.Set(fmt.Sprint("k", i), strings.Repeat("v", 1000)))
		}
		c.Open(2)
		await := func(filled bool) {
			c.Wait(func() error {
				if r := c.Nodes[2].Replica(1); r == nil || r.Machine().Initialized() != filled {
					return fmt.Errorf("initialized is not %t", filled)
				}
				return nil
			})
		}
		await(false)
		if err := c.Nodes[0].Replica(1).Group().TransferLeadership(t.Context(), c.Nodes[1].Stats().NodeID); err != nil {
			t.Fatal(err)
		}
		await(true)
		c.WaitPlaced()
	})
}

// Moving a replica away frees its disk space.
func TestDestroyedReplicaFreesDiskSpace(t *testing.T) {
	longtest.SkipIfShort(t)
	t.Run("in tables", func(t *testing.T) { destroyReplicaWith(t, 64, 1<<10) })
	t.Run("in value files", func(t *testing.T) { destroyReplicaWith(t, 1, 64<<10) })
}

// destroyReplicaWith moves a replica away after 400 writes of several values each.
func destroyReplicaWith(t *testing.T, values, valueBytes int) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 2, 1, 1)
		defer c.Close()
		c.Tune = func(_ int, cfg *node.Config) { cfg.Replication, cfg.GC.Retention = 1, 10*time.Minute }
		c.OpenAll()
		for i := range 400 {
			var writes []op.Op
			for k := range values {
				writes = append(writes, clustertest.Set(fmt.Sprint("k", i, "-", k), strings.Repeat("v", valueBytes)))
			}
			c.Do(0, writes...)
		}
		had := storedBytes(filepath.Join(dir, "0"))
		c.EditReplicas(1, func([]string) []string { return []string{c.Nodes[1].Stats().NodeID} })
		c.Wait(func() error {
			if has := storedBytes(filepath.Join(dir, "0")); has >= had/4 {
				return fmt.Errorf("the node still has %d of %d bytes", has, had)
			}
			return nil
		})
	})
}

func storedBytes(dataDir string) (n int64) {
	files, _ := filepath.Glob(filepath.Join(dataDir, "store", "*.sst"))
	values, _ := filepath.Glob(filepath.Join(dataDir, "store", "*.val"))
	for _, path := range append(files, values...) {
		if f, err := os.Stat(path); err == nil {
			n += f.Size()
		}
	}
	return n
}

// A node with a nearly full disk spools a snapshot, and applies it only if all of it fits.
func TestNearlyFullDiskSpoolsSnapshot(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 2, 1, 1)
		defer c.Close()
		c.Tune = func(i int, cfg *node.Config) {
			if cfg.Replication = 1; i == 1 {
				cfg.DiskReserveBytes, cfg.DiskFree = 1<<30, func() (uint64, error) { return 3 << 28, nil }
			}
		}
		c.OpenAll()
		for i := range 400 {
			c.Do(0, clustertest.Set("k", fmt.Sprint(i)))
		}
		c.EditReplicas(1, func([]string) []string { return []string{c.Nodes[1].Stats().NodeID} })
		c.Wait(func() error {
			if r := c.Nodes[1].Replica(1); r == nil || r.Machine().Applied() == 0 || r.Machine().Restores() != 1 {
				return errors.New("the replica applied no snapshot, or streamed it into the store")
			}
			return nil
		})
	})
}
