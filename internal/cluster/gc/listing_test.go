package gc_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

func TestNodeKeepsCopiesWhileListingsNeedThemAndTheDiskHasRoom(t *testing.T) {
	longtest.SkipIfShort(t)
	const keys = 5000
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var free atomic.Uint64
		free.Store(1 << 40)
		cfg := clustertest.Config(dir, 1)
		cfg.Partition.Caches = fsm.NewCaches(1, 0)
		cfg.DiskFree = func() (uint64, error) { return free.Load(), nil }
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		var writes []op.Op
		for i := range keys {
			writes = append(writes, clustertest.Set(fmt.Sprint("k", i), "v"))
		}
		clustertest.Do(t, n, writes...)
		copies := n.Store().Copies()
		// list returns how many records a number of full listings have read from copies.
		list := func(times int) uint64 {
			if err := n.Store().Checkpoint(nil); err != nil {
				t.Fatal(err)
			}
			_, before := copies.Reads()
			for range times {
				scan := &op.Scan{Space: op.SpaceKey, ByName: true, Limit: keys}
				if out := n.Router().ReadAt(t.Context(), clustertest.Now(t, n), []op.Op{scan}, true)[0]; len(out.Items) != keys {
					t.Fatalf("listed %d keys: %v", len(out.Items), out.Err)
				}
			}
			_, after := copies.Reads()
			time.Sleep(5 * time.Second)
			return after - before
		}
		if list(2); copies.State() != storage.CopiesAbsent {
			t.Errorf("after two listings, the state is %d", copies.State())
		}
		list(15)
		if read := list(1); read < keys/2 {
			t.Errorf("after many listings, %d records came from copies in state %d", read, copies.State())
		}
		free.Store(n.GC().Disk().Reserved() + 100<<20)
		list(15)
		if left := storetest.Pairs(t, n.Store(), storage.KindCopy); len(left) > 0 || n.GC().Disk().Low() {
			t.Errorf("with little room, %d copies remain in state %d", len(left), copies.State())
		}
		// The store is so small that only a forced compaction writes tables.
		if sizes, err := n.Store().TableSizes(); err != nil || sizes.KeyRecords == 0 || sizes.Copies > 0 {
			t.Errorf("after the copies were dropped, the tables have %+v: %v", sizes, err)
		}
	})
}
