package mvcc_test

import (
	"errors"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// The tombstone of a key that never had a value is invisible to earlier reads, and is collected.
func TestFirstTombstoneIsCollected(t *testing.T) {
	b := storetest.Open(t, disktest.Dir(t)).NewBatch()
	defer b.Discard()
	w, n := mvcc.Writer{Batch: b, Version: op.V2}, op.Key([]byte("k"))
	var work mvcc.Working
	work.SetVersion(op.V2)
	work.Reset(b, 100)
	_, putErr := work.Put(n, mvcc.Record{Type: op.TypeString})
	rev, deleteErr := work.Delete(n)
	if err := errors.Join(putErr, deleteErr, work.Flush(w)); err != nil || rev != 1 {
		t.Fatalf("the deletion has revision %d: %v", rev, err)
	}
	if seen, _, err := mvcc.NewAt(b, 99).Seen(n); err != nil || seen.TS != 0 {
		t.Errorf("an earlier read sees %+v: %v", seen, err)
	}
	for _, c := range []struct{ safe, want op.Timestamp }{{99, 100}, {100, 0}} {
		if _, err := w.Collect(op.SpaceKey, op.Position{}, nil, op.Position{}, c.safe, mvcc.CollectLimits{Bytes: 1 << 20, Rows: 100}); err != nil {
			t.Fatal(err)
		}
		if ts, err := mvcc.CurrentTimestamp(b, n); err != nil || ts != c.want {
			t.Errorf("at safe point %d the current version is %d, want %d: %v", c.safe, ts, c.want, err)
		}
	}
	if _, found, err := b.Get(storage.AppendHistory(nil, n, 0)); found || err != nil {
		t.Errorf("the placeholder remains: %v", err)
	}
}
