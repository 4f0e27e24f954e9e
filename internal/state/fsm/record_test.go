package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"kahuna/internal/op"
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
