package fsm

import (
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// A record that was evicted from the cache is not mistaken for a missing one.
func TestTxnCacheEviction(t *testing.T) {
	var r txnCache
	r.clear()
	r.complete = true
	key := func(i int) []byte {
		return storage.AppendRecord(nil, op.Key(fmt.Append(nil, i)), op.TxnID(i))
	}
	if _, exists, known := r.read(key(0)); exists || !known {
		t.Fatal("it does not know what it knows")
	}
	for i := range 2 * txnCacheBytesMax / 10_000 {
		r.wrote(key(i), make([]byte, 10_000), true)
		if r.bytes > txnCacheBytesMax {
			t.Fatalf("%d bytes", r.bytes)
		}
	}
	if _, exists, known := r.read(key(0)); exists || known {
		t.Error("an evicted record is reported as missing")
	}
	if r.missed > 0 {
		t.Error("all records would be read again, with as little room for them as before")
	}
}

// The first miss loads all records, however many transactions share the entry.
func TestRecordsAreLoaded(t *testing.T) {
	for perEntry := range 5 {
		r := newReplica(t, op.Position{}, op.Position{})
		for entry := range 2 {
			var batches []RequestBatch
			for i := range perEntry {
				key := fmt.Sprint(entry, i)
				batches = append(batches, RequestBatch{&op.CommitMulti{
					Multi: op.Multi{Ops: []op.Op{set(key, "v")}}, Txn: op.TxnID(1 + entry*perEntry + i), Primary: op.Key([]byte(key)),
					Deadline: 1 << 60, Names: []op.Name{op.Key([]byte(key))},
				}})
			}
			r.do(batches...)
		}
		if r.applier.txns.complete != (perEntry > 0) || len(r.applier.txns.kept) != 2*perEntry {
			t.Errorf("%d in each of two entries: complete %v, %d records", perEntry, r.applier.txns.complete, len(r.applier.txns.kept))
		}
	}
}
