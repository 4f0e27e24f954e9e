package fsm

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// A pipeline is acknowledged before its intents are resolved. A read from the cache during the
// resolution must not return one of the pipeline's earlier versions.
func TestCachedReadDuringResolutionOfAPipeline(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.one(set("k", "0"))
	n, id, commit := op.Key([]byte("k")), r.now+1, r.now+10
	var writes []op.PipelinedWrite
	for i, value := range []string{"1", "2", "3"} {
		writes = append(writes, op.PipelinedWrite{Type: op.TypeString, Value: []byte(value), Behind: uint32(2 - i)})
	}
	read := func() (served int) {
		get := []op.Op{&op.Get{Key: n.Key}}
		latest, _, _ := r.ReadCached(get, nil)
		snapshot, _ := r.ReadCachedAt(commit, get, nil)
		for _, res := range append(latest, snapshot...) {
			served++
			if string(res.Value) != "3" {
				t.Errorf("a read after the commit returned %q, want 3", res.Value)
			}
		}
		return served
	}
	b := r.store.NewBatch()
	defer b.Discard()
	w := mvcc.Writer{Batch: &entryBatch{Batch: b, cache: r.cache, flushes: new(mvcc.Flushes)}, Version: op.V3,
		Notify: func(mvcc.Change) { read() }}
	if err := w.PutPipelinedIntent(id+1, id, n, op.Write{Name: n, Value: op.EncodePipelinedWrites(writes)}); err != nil {
		t.Fatal(err)
	}
	if found, err := w.Resolve(n, id, true, commit); err != nil || !found {
		t.Fatalf("Resolve returned %v, %v", found, err)
	}
	if served := read(); served != 2 {
		t.Errorf("the cache served %d of 2 reads after the resolution", served)
	}
}

func TestCachedPagesAreReadOnlyBetweenBatches(t *testing.T) {
	r, ops := replicaAt(t, op.V3), []op.Op{&op.GetRaw{Key: []byte("list"), Values: true}}
	r.one(pushPaged("list"))
	if res, _, ok := r.ReadCached(ops, nil); !ok || len(res[0].Value) != 1+pagedBytes {
		t.Errorf("between batches: %d results", len(res))
	}
	r.cache.beginBatch()
	defer r.cache.endBatch()
	_, _, ok := r.ReadCached(ops, nil)
	expectEqual(t, "served during a batch", ok, false)
}

func TestExpiryHint(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.do(RequestBatch{set("plain", ""), setUntil("expiring", 1000)})
	for want, o := range map[ExpiryHint]op.Op{SomeExpire: get("expiring"), NotCached: get("other"), NoneExpire: incr("expiring")} {
		expectEqual(t, o, r.ExpiryHint([]op.Op{get("plain"), o}), want)
	}
}

func TestCachedReadAtATimestamp(t *testing.T) {
	r := replicaAt(t, op.V3)
	served := func(ts op.Timestamp) bool {
		_, ok := r.ReadCachedAt(ts, []op.Op{get("a")}, nil)
		return ok
	}
	r.one(set("a", "1"))
	written := r.now
	expectEqual(t, "at the write", served(written), true)
	expectEqual(t, "before it", served(written-1), false)
	r.one(set("b", "1"))
	r.safePoint(written + 1)
	expectEqual(t, "below the safe point", served(written), false)
	r.split(2, at("a"))
	expectEqual(t, "after the key has moved", served(r.now), false)
}

// The absence of a record answers a read only between batches, because a batch may collect a deletion
// before it publishes its safe point.
func TestCachedAbsenceAtATimestamp(t *testing.T) {
	r := replicaAt(t, op.V3)
	absent := func(key string, ts op.Timestamp) bool {
		results, ok := r.ReadCachedAt(ts, []op.Op{get(key)}, nil)
		return ok && !results[0].Found
	}
	r.do(RequestBatch{set("deleted", "1"), &op.Delete{Key: []byte("missing")}})
	before := r.now
	r.one(&op.Delete{Key: []byte("deleted")})
	expectEqual(t, "without a record", absent("missing", before), true)
	expectEqual(t, "before the deletion", absent("deleted", before), false)
	expectEqual(t, "not cached", absent("other", before), false)
	r.safePoint(before + 1)
	expectEqual(t, "below the safe point", absent("missing", before), false)
	r.cache.beginBatch()
	defer r.cache.endBatch()
	expectEqual(t, "during a batch", absent("missing", r.now), false)
}

// The cache may be ahead of a snapshot. A scan takes only the records that its timestamp selects.
func TestScanIgnoresNewerCachedRecords(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.do(RequestBatch{set("a", "old"), set("b", "unchanged")})
	snap, before := r.store.Snapshot(), r.now
	defer snap.Close()
	r.one(set("a", "new"))
	reads := &countingReader{Reader: snap}
	res, err := r.Read(reads, before, &op.Scan{Space: op.SpaceKey, ByName: true, Values: true, Limit: 9})
	r.must(err)
	expectEqual(t, "the first value", string(res.Items[0].Value), "old")
	record, _, err := snap.Get(storage.AppendCurrent(nil, op.Key([]byte("a"))))
	r.must(err)
	expectEqual(t, "bytes from the store", reads.bytes, len(record))
}
