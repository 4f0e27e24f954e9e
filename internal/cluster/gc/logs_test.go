package gc_test

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/raftgroup"
)

// laggingCluster has three nodes with small logs and one partition.
type laggingCluster struct {
	*clustertest.Cluster
	leader, follower int
	free, logFree    atomic.Uint64
	written          int
}

func runLagging(t *testing.T, copyBytesPerSec int64, test func(t *testing.T, c *laggingCluster)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := &laggingCluster{Cluster: clustertest.New(t, dir, 3, 1, 1)}
		c.free.Store(2000 * unit)
		c.logFree.Store(2000 * unit)
		c.Tune = func(_ int, cfg *node.Config) {
			cfg.Log.SegmentBytes, cfg.Timing.TrailingLogs, cfg.GC.CheckpointInterval = 256<<10, 2, time.Second
			cfg.LogDiskFree = func() (uint64, error) { return c.logFree.Load(), nil }
			cfg.Limits.CopyBytesPerSec = copyBytesPerSec
			cfg.DiskFree, cfg.DiskReserveBytes = func() (uint64, error) { return c.free.Load(), nil }, 1000*unit
		}
		defer c.Close()
		c.OpenAll()
		c.WaitPlaced()
		c.leader = c.AwaitLeader(1)
		c.follower = (c.leader + 1) % 3
		test(t, c)
	})
}

// write adds keys of 50 kB, one log entry each.
func (c *laggingCluster) write(keys int) {
	for range keys {
		c.written++
		c.Do(c.leader, clustertest.Set(fmt.Sprint("k", c.written), strings.Repeat("v", 50_000)))
	}
}

func (c *laggingCluster) status(i int) raftgroup.Status {
	return c.Nodes[i].Replica(1).Group().Status()
}

// The copy takes several rounds of truncation, and each round has enough writes for one.
func TestReplicaCatchesUpUnderLoad(t *testing.T) {
	runLagging(t, 400_000, func(t *testing.T, c *laggingCluster) {
		last := c.status(c.follower).Last
		c.Stop(c.follower)
		c.write(30)
		c.Wait(func() error {
			if first := c.status(c.leader).First; first <= last+1 {
				return fmt.Errorf("the log begins at index %d, so the follower needs no snapshot", first)
			}
			return nil
		})
		c.Open(c.follower)
		for range 60 {
			before := c.status(c.leader).Last
			c.write(4)
			time.Sleep(250 * time.Millisecond)
			if c.status(c.follower).Applied > before {
				return
			}
		}
		t.Errorf("the follower has applied %d of %d entries", c.status(c.follower).Applied, c.status(c.leader).Last)
	})
}

func TestLogIsKeptForReplicaOfLargePartition(t *testing.T) {
	t.Run("data volume", func(t *testing.T) { logIsKeptUntil(t, func(c *laggingCluster) { c.free.Store(1000*unit + 1<<20) }) })
	t.Run("log volume", func(t *testing.T) { logIsKeptUntil(t, func(c *laggingCluster) { c.logFree.Store(1 << 20) }) })
}

func logIsKeptUntil(t *testing.T, fill func(*laggingCluster)) {
	runLagging(t, 0, func(t *testing.T, c *laggingCluster) {
		c.write(200)
		time.Sleep(5 * time.Second)
		last := c.status(c.follower).Last
		c.Stop(c.follower)
		c.write(40)
		time.Sleep(5 * time.Second)
		if first := c.status(c.leader).First; first > last+1 {
			t.Fatalf("the log begins at index %d, and the follower's ends at %d", first, last)
		}
		fill(c)
		time.Sleep(5 * time.Second)
		if first := c.status(c.leader).First; first <= last+1 {
			t.Errorf("the log still begins at index %d, although it is larger than the remaining space", first)
		}
	})
}

// The entries are few enough for Raft to keep them as trailing entries, and take several segments.
func TestFullLogVolumeDropsEntriesOfStoppedFollower(t *testing.T) {
	runLagging(t, 0, func(t *testing.T, c *laggingCluster) {
		c.Stop(c.follower)
		for range 2 {
			c.Do(c.leader, clustertest.Set("k", strings.Repeat("v", 200_000)))
		}
		time.Sleep(5 * time.Second)
		kept := c.status(c.leader).First
		c.logFree.Store(0)
		time.Sleep(5 * time.Second)
		if first := c.status(c.leader).First; first <= kept {
			t.Errorf("the log still begins at index %d", first)
		}
	})
}

// Each truncation takes several syncs, so a whole round on a slow disk would make the stop grow with the partitions.
func TestStopEndsARoundOfTruncation(t *testing.T) {
	const partitions = 12
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var syncTime atomic.Int64
		c := &laggingCluster{Cluster: clustertest.New(t, dir, 1, partitions, 1)}
		c.Tune = func(_ int, cfg *node.Config) {
			cfg.Log.SegmentBytes, cfg.Timing.TrailingLogs, cfg.GC.CheckpointInterval = 256<<10, 2, time.Minute
			cfg.Log.Sync = func(*os.File) error {
				time.Sleep(time.Duration(syncTime.Load()))
				return nil
			}
		}
		defer c.Close()
		c.OpenAll()
		c.WaitPlaced()
		c.write(10 * partitions)
		replicas := c.Nodes[0].Replicas()
		before := map[uint32]uint64{}
		for _, r := range replicas {
			before[r.ID()] = r.Group().Status().SnapshotIndex
		}
		compacted := func() (n int) {
			for _, r := range replicas {
				if r.Group().Status().SnapshotIndex > before[r.ID()] {
					n++
				}
			}
			return n
		}
		syncTime.Store(int64(time.Second))
		for end := time.Now().Add(2 * time.Minute); compacted() == 0; time.Sleep(time.Second / 10) {
			if time.Now().After(end) {
				t.Fatal("no round of truncation has begun")
			}
		}
		began := time.Now()
		c.Stop(0)
		if took := time.Since(began); took > partitions/2*time.Second {
			t.Errorf("the stop took %v", took)
		}
	})
}
