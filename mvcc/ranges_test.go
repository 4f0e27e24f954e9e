package mvcc_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// counted counts the keys that walks and scans visit, apart from the name index.
type counted struct {
	*storage.Snapshot
	keys *int
}

func (c counted) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (bool, error)) error {
	return c.Snapshot.Scan(lo, hi, reverse, keysOnly, func(key, value []byte) (bool, error) {
		*c.keys++
		return fn(key, value)
	})
}

func (c counted) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	return c.Snapshot.WalkLive(lo, hi, at, func(key, value []byte) (storage.Visit, error) {
		if storage.Kind(key[0]) != storage.KindName {
			*c.keys++
		}
		return fn(key, value)
	})
}

// Validating a range visits only its own names and one or two more per slot. Otherwise a
// transaction that read by prefix could not commit in time in a large partition.
func TestUnchangedRangeSkipsOtherNames(t *testing.T) {
	longtest.SkipIfShort(t)
	s := storetest.Open(t, disktest.Dir(t))
	written := map[string]op.Timestamp{}
	slots := map[uint16]bool{}
	b := s.NewBatch()
	for i := range 3000 {
		n, at := op.Key(fmt.Appendf(nil, "{%d}%04d", i%7, i)), op.Timestamp(i+1)
		var w mvcc.Working
		w.Reset(b, at)
		if _, err := w.Put(n, mvcc.Record{Type: op.TypeString}); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(mvcc.Writer{Batch: b}); err != nil {
			t.Fatal(err)
		}
		written[string(n.Key)], slots[n.Slot()] = at, true
	}
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
	snap := s.Snapshot()
	defer snap.Close()
	r := rand.New(rand.NewPCG(1, 1))
	part := func() []byte { return fmt.Appendf(nil, "{%d}%04d", r.IntN(8), r.IntN(3000))[:r.IntN(8)] }
	for range 2000 {
		seen := op.ScannedRange{Space: op.SpaceKey, Start: part(), End: part(), Prefix: part()}
		within, since := 0, op.Timestamp(3000-r.IntN(100))
		want := true
		for name, at := range written {
			if mvcc.InRange(&seen, op.Key([]byte(name))) {
				within++
				want = want && at <= since
			}
		}
		looked := 0
		same, err := mvcc.UnchangedRange(counted{snap, &looked}, &seen, 1, since, 5000)
		if err != nil || same != want {
			t.Fatalf("%+v since %d is unchanged: %t, %v; want %t", seen, since, same, err, want)
		}
		if looked > within+2*len(slots) {
			t.Fatalf("%+v has %d names, and %d were looked at", seen, within, looked)
		}
	}
}
