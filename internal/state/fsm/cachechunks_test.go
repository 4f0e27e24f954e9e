package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// chunked returns a value that is stored in one chunk and can be cached.
func chunked(letter string) string { return strings.Repeat(letter, 4000) }

// cachedValue returns what a read from the cache alone returns, or "".
func (r *replica) cachedValue(key string) string {
	results, _, ok := r.ReadCached([]op.Op{get(key)}, nil)
	if !ok {
		return ""
	}
	return string(results[0].Value)
}

// readFilling runs a read that fills the cache. It also returns how many bytes it has looked up in the store.
func (r *replica) readFilling(at op.Timestamp, o op.Op) (op.Result, int) {
	ticket, snap := r.CacheTicket(), r.store.Snapshot()
	defer snap.Close()
	reads := &countingReader{Reader: snap}
	res, err := r.Read(Caching(reads, ticket), at, o)
	r.must(err)
	return res, reads.bytes
}

var scanValues = &op.Scan{Space: op.SpaceKey, ByName: true, Values: true, Limit: 10_000}

func TestWritesAndReadsCacheValuesUpToTheLimit(t *testing.T) {
	r := replicaAt(t, op.Newest)
	for size, fits := range map[int]bool{1025: true, 7 << 10: true, 7<<10 + 1: false} {
		value := strings.Repeat("v", size)
		r.one(set("k", value))
		expectEqual(t, fmt.Sprint(size, " bytes are cached after a write"), r.cachedValue("k") == value, fits)
		r.cache.clear()
		for _, fromStore := range []bool{true, !fits} {
			res, read := r.readFilling(r.now, scanValues)
			expectEqual(t, "the scanned value", string(res.Items[0].Value), value)
			expectEqual(t, fmt.Sprint(size, " bytes are scanned from the store"), read > 0, fromStore)
		}
		_, read := r.readFilling(mvcc.Latest, get("k"))
		expectEqual(t, fmt.Sprint(size, " bytes reach a reader of a snapshot from the cache"), read < size, fits)
	}
}

func TestOldVersionDoesNotKeepTheCurrentChunkOutOfTheCache(t *testing.T) {
	r := replicaAt(t, op.Newest)
	r.one(set("k", chunked("a")))
	before := r.now
	r.one(set("k", chunked("b")))
	for _, c := range []struct {
		at   op.Timestamp
		want string
	}{{before, "a"}, {r.now, "b"}} {
		res, _ := r.readFilling(c.at, scanValues)
		expectEqual(t, c.at, string(res.Items[0].Value), chunked(c.want))
	}
	expectEqual(t, "the cached value", r.cachedValue("k"), chunked("b"))
}

func TestReadDoesNotReplaceANewerChunk(t *testing.T) {
	r := replicaAt(t, op.Newest)
	r.one(set("k", chunked("a")))
	ticket, snap := r.CacheTicket(), r.store.Snapshot()
	defer snap.Close()
	r.one(set("k", chunked("b")))
	res, err := r.Read(Caching(snap, ticket), mvcc.Latest, get("k"))
	r.must(err)
	expectEqual(t, "the snapshot's value", string(res.Value), chunked("a"))
	expectEqual(t, "the cached value", r.cachedValue("k"), chunked("b"))
}

// An intent may be resolved after a scan has taken its snapshot, which then lacks the version's chunk.
func TestScanUsesNoCachedRecordWithoutItsChunk(t *testing.T) {
	r := replicaAt(t, op.Newest)
	r.one(set("k", "old"))
	n, id := op.Key([]byte("k")), r.now
	r.one(&op.Prewrite{Txn: id, Primary: n, Writes: []op.Write{{Name: n, Type: op.TypeString, Value: []byte(chunked("a"))}}})
	snap, commit := r.store.Snapshot(), r.now+1
	defer snap.Close()
	b := r.store.NewBatch()
	defer b.Discard()
	w := mvcc.Writer{Batch: &entryBatch{Batch: b, cache: r.cache, flushes: new(mvcc.Flushes)}, Version: op.Newest}
	_, err := w.Resolve(n, id, true, commit)
	r.must(err)

	res, err := r.Read(snap, commit, scanValues)
	r.must(err)
	expectEqual(t, "with the chunk", string(res.Items[0].Value), chunked("a"))
	r.cache.pages.Clear()
	res, err = r.Read(snap, commit, scanValues)
	r.must(err)
	expectEqual(t, "without the chunk", res.Status, op.Blocked)
}

func TestLargeValuesStayWithinTheirShareOfMemory(t *testing.T) {
	const share = 256 << 10
	r, caches := replicaAt(t, op.Newest), NewCaches(share, share)
	r.UseCaches(caches)
	lock := &op.LockAcquire{Name: []byte("lock"), Owner: []byte("owner"), TTLMilli: 60_000}
	expect(t, r.do(RequestBatch{lock, set("small", "1")}), op.OK, op.OK)
	check := func(after string) {
		t.Helper()
		if used := caches.pages.Stats().Bytes; used < share/2 || used > share {
			t.Errorf("after %s, chunks take %d bytes of a share of %d", after, used, share)
		}
		expectEqual(t, "the lock is cached after "+after, r.cache.records.Has(storage.AppendCurrent(nil, lock.Target())), true)
		expectEqual(t, "the small key is cached after "+after, r.caches("small"), true)
	}
	for i := range 10 * share / len(chunked("v")) {
		r.one(set(fmt.Sprint("large", i), chunked("v")))
	}
	check("writes")
	r.cache.pages.Clear()
	r.readFilling(r.now, scanValues)
	check("a scan")
}

// Whether SET loads the old value decides what fits into an entry, so version 6 must still load it.
func TestSetLoadsTheOldValueOnlyIfItMust(t *testing.T) {
	key, old := []byte("k"), []byte(chunked("a"))
	for _, version := range []op.ClusterVersion{op.V6, op.V7} {
		r := replicaAt(t, version)
		r.one(&op.Set{Key: key, Value: old})
		snap := r.store.Snapshot()
		defer snap.Close()
		for o, needsOld := range map[*op.Set]bool{
			{Key: key}:                                   false,
			{Key: key, Cond: op.IfRev, CondRev: 1}:       false,
			{Key: key, Cond: op.IfEqual, CondValue: old}: true,
			{Key: key, WantOld: true}:                    true,
		} {
			var w mvcc.Working
			reads := &countingReader{Reader: snap}
			w.SetVersion(version)
			w.Reset(reads, r.now+1)
			res, err := RunOn(&w, o)
			r.must(err)
			what := fmt.Sprintf("version %d, condition %d, old value wanted %t", version, o.Cond, o.WantOld)
			expectEqual(t, what+": right result", res.Done && slices.Equal(res.Value, old) == o.WantOld, true)
			expectEqual(t, what+": loaded", reads.bytes > len(old), needsOld || version == op.V6)
		}
	}
}
