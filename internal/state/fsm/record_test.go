package fsm

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// The partition's record is written in every batch, in addition to the entries' writes. The bounds
// of its children can make it large.
func TestLargeRecordFitsFullBatch(t *testing.T) {
	storetest.AllowLargeBatches(t)
	r := newReplica(t, op.Position{}, op.Position{})
	for i := range childrenMax {
		where := op.Position{Slot: op.Slots - 1 - uint16(i), Name: bytes.Repeat([]byte("n"), 8<<10)}
		if res := r.split(uint32(i+2), where, Member{"a", true}); !res.Done {
			t.Fatalf("%d: %+v", i, res)
		}
	}
	for _, n := range []int{37, 70} {
		var entries []LogEntry
		for i := range n {
			entries = append(entries, r.entry(RequestBatch{&op.Set{Key: fmt.Append(nil, i), Value: big[:7000]}}))
		}
		entries = append(entries, r.entry(RequestBatch{&op.Set{Key: []byte("a"), Value: big}, &op.Set{Key: []byte("b"), Value: big[:250<<10]}}))
		if _, err := r.Apply(entries); err != nil {
			t.Fatalf("%d entries: %v", n, err)
		}
	}
}

// Version tells a watcher whether a key has expired but is not deleted yet.
func TestVersionOfExpiredKey(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.one(&op.Set{Key: []byte("a"), Value: []byte("1"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1}})
	version := &op.Version{Name: op.Key([]byte("a"))}
	seen := r.read(version)
	r.now = r.now.Add(1)
	if gone := r.read(version); !seen.Found || seen.ExpireAt != 0 || gone.Found || gone.ExpireAt == 0 || gone.TS != seen.TS {
		t.Errorf("%+v, then %+v", seen, gone)
	}
	if res := r.one(&op.DeleteExpired{Name: version.Name, TS: seen.TS}); !res.Done {
		t.Errorf("%+v", res)
	}
	if swept := r.read(version); swept.Found || swept.ExpireAt != 0 || swept.TS == seen.TS {
		t.Errorf("%+v", swept)
	}
}

func TestPartitionRowsArePinned(t *testing.T) {
	from, to := op.Position{Slot: 300, Name: []byte("f")}, op.Position{Slot: 400, Name: []byte("t")}
	state := State{
		Index: 1, Term: 2, Epoch: 3, From: from, To: to, Last: 4, Live: [spaces]int64{1: -5}, Intents: 6, Safe: 7, RangeIndex: 8,
		Empty: true, Children: []Child{{ID: 9, From: from, To: to, Epoch: 10}},
		Frozen: Frozen{By: 11, Epoch: 12}, Subsumed: []Subsumed{{ID: 13, Epoch: 14}}, Version: op.V3,
		Leases:  LeaseClock{term: 15, served: servedUnknown, segments: []leaseSegment{{from: to, now: 16, origin: 17}}, permanent: true},
		Flushes: FlushState{Pending: mvcc.Flushes{{At: 18, Databases: 1 << 15}}, Changes: 19, Uncounted: true},
	}
	state.DatabaseKeys[2] = 20
	state.Flushes.Hidden[3] = 21
	tombstone := Tombstone{ID: 2, From: from, To: to, Subsumed: true}
	split := SplitRecord{ID: 2, Parent: 200, Members: []Member{{ID: "a", Voter: true}, {ID: "b"}}}
	b := storetest.Open(t, disktest.Dir(t)).NewBatch()
	defer b.Discard()
	saveState(b, 2, &state)
	saveTombstone(b, &tombstone)
	saveSplitRecord(b, &split)
	for what, want := range map[byte]string{
		whatState: "0501020304ac0201669003017400090000000c07080201090aac020166900301740b0c010d0e020000280000000000000000" +
			"000000000fffffffffffffffff7f0190030174202201130101128080020000002a000000000000000000000000",
		whatTombstone:   "0102ac02016690030174",
		whatSplitRecord: "01c80102016101016200",
	} {
		got, _, err := b.Get(storage.AppendPartition(nil, 2, what))
		if err != nil || hex.EncodeToString(got) != want {
			t.Errorf("row %d is %x (%v), want %s", what, got, err, want)
		}
	}
	got := fmt.Sprint(LoadState(b, 2)) + fmt.Sprint(LoadTombstone(b, 2)) + fmt.Sprint(LoadSplitRecord(b, 2))
	want := fmt.Sprint(state, true, nil) + fmt.Sprint(tombstone, true, nil) + fmt.Sprint(split, true, nil)
	if got != want {
		t.Errorf("the rows decode to %s, want %s", got, want)
	}
}
