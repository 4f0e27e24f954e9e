package gc_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

func pagedHash(key string) *op.HashSet {
	o := &op.HashSet{Key: []byte(key)}
	for i := range 300 { // more pages than one sweep deletes
		o.Fields = append(o.Fields, op.Field{Name: fmt.Append(nil, i), Value: bytes.Repeat([]byte{byte(i)}, 600)})
	}
	return o
}

func livePages(t *testing.T, n *node.Node) int64 {
	return clustertest.Do(t, n, &op.Count{Space: op.SpacePage})[0].Int
}

func TestAbandonedPagesAreCollected(t *testing.T) {
	withHistory(t, func(t *testing.T, n *node.Node) {
		whole := func(key string) op.Op { return &op.GetRaw{Key: []byte(key), Values: true} }
		want := clustertest.Do(t, n, pagedHash("kept"), whole("kept"))[1].Value
		pages := livePages(t, n)
		gone := []string{"deleted", "expired", "overwritten", "recreated"}
		for _, key := range gone {
			clustertest.Do(t, n, pagedHash(key))
		}
		before := clustertest.Now(t, n)
		clustertest.Do(t, n, &op.Delete{Key: []byte("deleted")}, clustertest.Set("overwritten", "x"),
			&op.Expire{Key: []byte("expired"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 100}},
			&op.Multi{Ops: []op.Op{&op.Delete{Key: []byte("recreated")}, pagedHash("recreated")}})

		time.Sleep(testRetention / 2)
		if got := livePages(t, n); got != 2*pages {
			t.Errorf("%d pages are live, want the %d of two hashes", got, 2*pages)
		}
		for _, key := range gone {
			old := n.Router().ReadAt(t.Context(), before, []op.Op{whole(key)}, true)[0]
			first := clustertest.Do(t, n, &op.GetRaw{Key: []byte(key), Values: true, AtRev: 1})[0]
			if !bytes.Equal(old.Value, want) || !bytes.Equal(first.Value, want) {
				t.Errorf("after the sweep, %s had %d bytes as of before and %d at revision 1, want %d (%v)",
					key, len(old.Value), len(first.Value), len(want), old.Err)
			}
		}

		time.Sleep(2 * testRetention)
		if left, err := clustertest.Inspect(n); err != nil || left.Versions != 3+2*int(pages) {
			t.Errorf("left: %+v, %v; want 3 keys and %d pages", left, err, 2*pages)
		}
		for _, out := range clustertest.Do(t, n, whole("kept"), whole("recreated")) {
			if !bytes.Equal(out.Value, want) {
				t.Errorf("a live hash has %d bytes, want %d", len(out.Value), len(want))
			}
		}
	})
}

// Only the TSO leader knows the time without a request, and the sweep needs it for keys that expire.
func TestSweepOnAnotherNodeThanTheTSOLeader(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 2, 1)
		defer c.Close()
		c.Tune = func(_ int, cfg *node.Config) { cfg.GC.Retention, cfg.KeepLeaders = testRetention, true }
		c.OpenAll()
		n, other := c.Nodes[0], fmt.Sprint("n", (c.AwaitLeader(fsm.Meta)+1)%3)
		c.Wait(func() error {
			return n.Operator().Lead(t.Context(), n.Router().Partition(op.Key([]byte("{k}"))), other)
		})
		expire := func(key string, milli int64) op.Op {
			return &op.Expire{Key: []byte(key), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: milli}}
		}
		clustertest.Do(t, n, pagedHash("{k}kept"), expire("{k}kept", time.Hour.Milliseconds()))
		pages := livePages(t, n)
		clustertest.Do(t, n, pagedHash("{k}expired"), expire("{k}expired", 100))

		time.Sleep(testRetention / 2)
		if got := livePages(t, n); got != pages {
			t.Errorf("%d pages are live, want the %d of one hash", got, pages)
		}
	})
}
