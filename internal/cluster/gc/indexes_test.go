package gc_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

// Deletions of version 1 become cheap to skip without a scan. The change index is written only from
// version 2 on, and then lists them too.
func TestIndexesCoverVersion1(t *testing.T) {
	const names = 1100
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartV1(t, dir, 1, 1)
		defer c.Close()
		n := c.Nodes[0]
		since := clustertest.Now(t, n)
		var ops []op.Op
		for i := range names {
			key := fmt.Sprint("job/", i)
			ops = append(ops, clustertest.Set(key, "v"), &op.Delete{Key: []byte(key)})
		}
		c.Do(0, ops...)
		time.Sleep(time.Second)

		snap, rows := n.Store().Snapshot(), 0
		lo, hi := storage.NameBounds(op.SpaceKey, nil, nil, nil)
		err := snap.WalkLive(lo, hi, op.MaxTimestamp, func(_, _ []byte) (storage.Visit, error) {
			rows++
			return storage.Visit{}, nil
		})
		if snap.Close(); err != nil || rows > 0 {
			t.Errorf("a scan visits %d deleted names: %v", rows, err)
		}
		if rows := storetest.Pairs(t, n.Store(), storage.KindChange); len(rows) > 0 {
			t.Errorf("the change index has %d rows at version 1", len(rows))
		}

		c.Finalize()
		time.Sleep(time.Second)
		snap = n.Store().Snapshot()
		_, complete, err := storage.ChangeFloor(snap)
		if snap.Close(); err != nil || !complete {
			t.Fatalf("the change index is not complete: %v", err)
		}
		out := n.Router().Changes(t.Context(), &op.Changes{Space: op.SpaceKey, Since: since, Limit: 3 * names})
		if out.Err != nil || len(out.Items) != 2*names {
			t.Errorf("got %d changes, want %d: %v", len(out.Items), 2*names, out.Err)
		}
	})
}
