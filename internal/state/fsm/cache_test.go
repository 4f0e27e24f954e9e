package fsm

import (
	"bytes"
	"testing"

	"kahuna/internal/op"
)

// After a snapshot, reads do not return records cached before it.
func TestRestoreDropsTheCache(t *testing.T) {
	a, b := newReplica(t, op.Position{}, loadEnd), newReplica(t, op.Position{}, loadEnd)
	b.do(RequestBatch{set("b", "1"), get("c"), set("bar", "9")})
	for range 3 {
		a.do(RequestBatch{set("b", "5"), set("c", "7")})
	}
	if err := b.Restore(bytes.NewReader(a.snapshot())); err != nil {
		t.Fatal(err)
	}
	b.index, b.now = a.index, a.now
	for i, want := range []int64{6, 8, 1} {
		if got := b.one(incr([]string{"b", "c", "bar"}[i])); got.Int != want {
			t.Errorf("number %d is %d, want %d", i, got.Int, want)
		}
	}
}

// The cache serves several reads together only if no batch runs between them.
func TestReadsFromTheCacheSeeOneState(t *testing.T) {
	r := newReplica(t, op.Position{}, loadEnd)
	r.do(RequestBatch{set("b", "1"), set("c", "2")})
	both := []op.Op{get("b"), get("c")}
	if got, _, ok := r.ReadCached(both, nil); !ok || string(got[0].Value) != "1" || string(got[1].Value) != "2" {
		t.Fatalf("what was just written is not in the cache: %v", got)
	}
	r.cache.beginBatch()
	if got, _, ok := r.ReadCached(both, nil); ok {
		t.Errorf("in the middle of a batch two reads got %v", got)
	}
	if _, _, ok := r.ReadCached(both[:1], nil); !ok {
		t.Error("a single read does not need to wait for the end of a batch")
	}
	r.cache.endBatch()
}

// A LockInfo that follows a holder list reads many records, which a running batch may be changing.
func TestHolderListFromTheCacheIsOneState(t *testing.T) {
	const holders = 50 // With these owners, they outgrow the lock's record.
	r := newReplica(t, op.Position{}, loadEnd)
	for i := range holders {
		owner := bytes.Repeat([]byte{byte(i)}, 100)
		r.doAtV2(testTerm, &op.LockAcquire{Name: []byte("b"), Owner: owner, TTLMilli: 1000, Shared: true})
	}
	info := []op.Op{&op.LockInfo{Name: []byte("b")}}
	if got, _, ok := r.ReadCached(info, nil); !ok || len(got[0].Lock.Holds) != holders {
		t.Fatal("the holders are not in the cache")
	}
	r.cache.beginBatch()
	if _, _, ok := r.ReadCached(info, nil); ok {
		t.Error("the cache served a holder list in the middle of a batch")
	}
	r.cache.endBatch()
}
