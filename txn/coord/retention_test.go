package coord_test

import (
	"errors"
	"sort"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// leastRetention returns the shortest history retention, in whole minutes, that the settings allow.
func leastRetention() time.Duration {
	allowed := func(minutes int) bool {
		_, err := config.Load(config.Sources{Flag: func(key string) (string, bool) {
			return strconv.Itoa(minutes * 60_000), key == "history-retention-ms"
		}})
		return err == nil
	}
	return time.Duration(sort.Search(24*60, allowed)) * time.Minute
}

// withLeastHistory runs fn on a node with the shortest history retention.
func withLeastHistory(t *testing.T, fn func(t *testing.T, n *node.Node, w *world, kept time.Duration)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 4)
		cfg.GC.Retention = leastRetention()
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		w := newWorld(t, n)
		defer w.other.Close()
		defer w.c.Close()
		fn(t, n, w, cfg.GC.Retention)
	})
}

// With the shortest retention, the longest possible transaction can still read its snapshot after
// everything was overwritten. Open transactions therefore need no GC holds.
func TestCollectionOfVersionThatALiveSnapshotNeeds(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	withLeastHistory(t, func(t *testing.T, n *node.Node, w *world, kept time.Duration) {
		a, gone := w.keys[0], w.keys[1]
		w.must(set(a, "before"), set(gone, "before"))
		var open []session
		for _, o := range []coord.BeginOptions{{}, {ReadOnly: true}} {
			o.Timeout = options().TimeoutMax
			open = append(open, w.begin(w.c, o))
		}
		w.must(set(a, "after"), &op.Delete{Key: []byte(gone)})
		time.Sleep(options().TimeoutMax - time.Second)
		for _, x := range open {
			w.want([]string{x.text(a), x.text(gone)}, "before", "before")
			x.mustCommit()
		}
		time.Sleep(2 * kept)
		if found, err := clustertest.Inspect(n); err != nil || found.Versions != 1 {
			t.Errorf("what was replaced is not collected: %+v, %v", found, err)
		}
	})
}

// A write gets the revision that the transaction returned, even if the key's tombstone was
// collected meanwhile. Otherwise a later IFREV could match a different value.
func TestRevisionAfterTombstoneGC(t *testing.T) {
	longtest.SkipIfShort(t)
	withLeastHistory(t, func(t *testing.T, n *node.Node, w *world, kept time.Duration) {
		a := w.keys[0]
		w.must(set(a, "1"), &op.Delete{Key: []byte(a)})
		time.Sleep(kept - time.Minute)
		x := w.begin(w.c, coord.BeginOptions{Timeout: options().TimeoutMax})
		returned := x.do(set(a, "2"))[0].Rev
		time.Sleep(options().TimeoutMax - time.Second)
		if _, err := x.Commit(t.Context()); err != nil {
			if !errors.Is(err, coord.ErrConflict) {
				t.Error(err)
			}
			return
		}
		if got := w.must(get(a))[0]; got.Rev != returned {
			t.Errorf("the write returned revision %d and has %d", returned, got.Rev)
		}
	})
}
