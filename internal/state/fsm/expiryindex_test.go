package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc/storetest"
)

// expireAt returns an expiry at a number of milliseconds after the epoch.
func expireAt(ms int64) op.Expiry { return op.Expiry{Mode: op.ExpiryAt, Milli: op.EpochUnixMilli + ms} }

func setUntil(key string, ms int64) op.Op {
	return &op.Set{Key: []byte(key), Value: []byte("1"), Expiry: expireAt(ms)}
}

// expectExpiryEntries checks the times in the expiry index, and that the index follows from the records.
func (r *replica) expectExpiryEntries(want ...int64) {
	r.t.Helper()
	var got []int64
	for _, p := range storetest.Pairs(r.t, r.store, storage.KindExpiry) {
		at, _, err := storage.ParseExpiry(p.Key)
		if err != nil {
			r.t.Fatal(err)
		}
		got = append(got, at.UnixMilli()-op.EpochUnixMilli)
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("the expiry index has entries at %v, want %v", got, want)
	}
	if text := recount(r.t.(*testing.T), r); text != "" {
		r.t.Error(text)
	}
}

// renewedReplica has the key "k", which expires at 1100 ms and was first set to expire at 1000 ms.
func renewedReplica(t *testing.T, rules op.ClusterVersion) *replica {
	r := newReplica(t, op.Position{}, op.Position{})
	r.rules = rules
	r.do(RequestBatch{setUntil("k", 1000), setUntil("k", 1100)})
	return r
}

func TestExpiryEntryAfterARenewal(t *testing.T) {
	k := []byte("k")
	for name, c := range map[string]struct {
		then op.Op
		want []int64
	}{
		"a small extension":         {&op.Expire{Key: k, Expiry: expireAt(1900)}, []int64{1000}},
		"a large extension":         {&op.Expire{Key: k, Expiry: expireAt(2100)}, []int64{2100}},
		"a time after the entry":    {setUntil("k", 1050), []int64{1000}},
		"a time before the entry":   {setUntil("k", 900), []int64{900}},
		"a write that keeps it":     {incr("k"), []int64{1000}},
		"a write without an expiry": {set("k", "v"), nil},
		"PERSIST":                   {&op.Expire{Key: k, Expiry: op.Expiry{Mode: op.ExpiryClear}}, nil},
		"DEL":                       {&op.Delete{Key: k}, nil},
		"a sweep before the entry":  {&op.DeleteExpired{Name: op.Key(k)}, []int64{1000}},
	} {
		t.Run(name, func(t *testing.T) {
			r := renewedReplica(t, op.V3)
			r.one(c.then)
			r.expectExpiryEntries(c.want...)
		})
	}
}

// Release 1.1.0 expects each entry at the expiry time.
func TestExpiryEntryIsExactAtVersion2(t *testing.T) {
	renewedReplica(t, op.V2).expectExpiryEntries(1100)
}

func TestSweepMovesAnEarlyEntry(t *testing.T) {
	r := renewedReplica(t, op.V3)
	version := &op.Version{Name: op.Key([]byte("k"))}
	before := r.read(version)
	sweep := &op.DeleteExpired{Name: version.Name, TS: before.TS}
	r.now = op.FromUnixMilli(op.EpochUnixMilli + 1050)
	if res := r.one(sweep); res.Done || !res.Found {
		t.Errorf("the sweep of a live key returned %+v", res)
	}
	r.expectExpiryEntries(1100)
	if after := r.read(version); after.TS != before.TS || after.Rev != before.Rev || after.ExpireAt != before.ExpireAt {
		t.Errorf("the sweep changed %+v to %+v", before, after)
	}
	r.now = op.FromUnixMilli(op.EpochUnixMilli + 1100)
	if res := r.one(sweep); !res.Done {
		t.Errorf("the sweep of an expired key returned %+v", res)
	}
	r.expectExpiryEntries()
}

func TestTransactionKeepsAnEarlyEntry(t *testing.T) {
	for _, committed := range []bool{false, true} {
		r := renewedReplica(t, op.V3)
		id, k := r.now, op.Key([]byte("k"))
		expect(t, r.do(RequestBatch{&op.Prepare{Ops: []op.Op{setUntil("k", 1200)}, Txn: id, Primary: op.Key([]byte("p"))}}), op.OK)
		r.expectExpiryEntries(1000)
		r.one(&op.Resolve{Txn: id, Names: []op.Name{k}, Committed: committed, At: r.now + 1})
		r.expectExpiryEntries(1000)
		if renewed := r.read(get("k")).ExpireAt.UnixMilli() == op.EpochUnixMilli+1200; renewed != committed {
			t.Errorf("committed: %v, renewed: %v", committed, renewed)
		}
	}
}

func TestSnapshotKeepsAnEarlyEntry(t *testing.T) {
	leader, r := renewedReplica(t, op.V3), renewedReplica(t, op.V3)
	leader.do(RequestBatch{setUntil("k", 5000), setUntil("k", 5100)})
	if err := r.Restore(bytes.NewReader(leader.snapshot())); err != nil {
		t.Fatal(err)
	}
	r.expectExpiryEntries(5000)
}

// The count reads the records one by one if few keys expire, and scans them otherwise.
func TestCountExpiriesIgnoresEntryTimes(t *testing.T) {
	for _, others := range []int{0, keysPerLookup} {
		r := renewedReplica(t, op.V3)
		for i := range others {
			r.one(set(fmt.Sprint("other", i), "v"))
		}
		if err := CountExpiries(t.Context(), r.store, []*Machine{r.Machine}); err != nil {
			t.Fatal(err)
		}
		want := DatabaseCounts{Keys: int64(others) + 1, Expiring: 1, MeanExpiry: op.EpochUnixMilli + 1100}
		if got, err := CountKeys(r.Machine); err != nil || got.Databases[0] != want {
			t.Errorf("got %+v, %v, want %+v", got.Databases[0], err, want)
		}
	}
}
