package fsm

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// The cache stays within its capacity and returns the latest value across evictions.
func TestCacheIsBoundedAndCurrent(t *testing.T) {
	c := newRecordCache()
	r := rand.New(rand.NewPCG(1, 2))
	last := map[string]uint64{}
	hits := 0
	for i := range uint64(40_000) {
		key := storage.AppendCurrent(nil, op.Key(binary.BigEndian.AppendUint32(nil, r.Uint32N(12_000))))
		if got, ok := c.peek(key); ok {
			hits++
			c.put(key, got)
			if binary.BigEndian.Uint64(got.value) != last[string(key)] {
				t.Fatalf("step %d: %d, want %d", i, binary.BigEndian.Uint64(got.value), last[string(key)])
			}
		}
		if r.IntN(2) == 0 {
			last[string(key)] = i
			c.put(key, cached{append(binary.BigEndian.AppendUint64(nil, i), make([]byte, 1000)...), true})
		}
		if i%1000 == 0 && held(c) > cacheBytes {
			t.Fatalf("step %d: %d bytes", i, held(c))
		}
	}
	if hits < 1000 || c.old == nil {
		t.Errorf("%d hits", hits)
	}
}

// Rewriting one key takes no extra room, so it evicts nothing.
func TestOneKeyDoesNotFillTheCache(t *testing.T) {
	c := newRecordCache()
	hot, cold := storage.AppendCurrent(nil, op.Key([]byte("hot"))), storage.AppendCurrent(nil, op.Key([]byte("cold")))
	c.put(cold, cached{[]byte("1"), true})
	for range 3 * cacheBytes / 1000 {
		c.put(hot, cached{make([]byte, 1000), true})
	}
	if _, ok := c.peek(cold); !ok {
		t.Error("another name was driven out")
	}
}

func held(c *recordCache) (n int) {
	for _, m := range []map[string]*cached{c.young, c.old} {
		for k, v := range m {
			n += len(k) + len(v.value)
		}
	}
	return n
}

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
	incr := func(k string) *op.Incr { return &op.Incr{Key: []byte(k), Delta: 1} }
	for i, want := range []int64{6, 8, 1} {
		if got := b.one(incr([]string{"b", "c", "bar"}[i])); got.Int != want {
			t.Errorf("number %d is %d, want %d", i, got.Int, want)
		}
	}
}

// A record read from an old snapshot does not overwrite what a batch has written or is writing.
func TestCacheIsNotWarmedWithStaleRecords(t *testing.T) {
	key := storage.AppendCurrent(nil, op.Key([]byte("k")))
	old, current := cached{[]byte("old"), true}, cached{[]byte("current"), true}
	for name, between := range map[string]func(c *recordCache){
		"a batch that has ended": func(c *recordCache) { c.advance(); c.wrote(key, current.value, true); c.advance() },
		"a batch that goes on":   func(c *recordCache) { c.advance(); c.wrote(key, current.value, true) },
		"a snapshot installed":   func(c *recordCache) { c.clear(); c.wrote(key, current.value, true) },
	} {
		c := newRecordCache()
		generation := c.currentGeneration()
		between(c)
		c.warm(generation, key, old)
		if got, _ := c.peek(key); string(got.value) != "current" {
			t.Errorf("after %s the cache has %q", name, got.value)
		}
	}
	c := newRecordCache()
	if c.warm(c.currentGeneration(), key, old); !bytes.Equal(c.young[string(key)].value, old.value) {
		t.Error("nothing happened in between, and the cache was not warmed")
	}
	c.advance()
	c.warm(c.currentGeneration(), op.Key([]byte("other")).Key, old)
	if _, exists := c.peek([]byte("other")); exists {
		t.Error("the cache was warmed while a batch was being applied")
	}
}

// The cache serves several reads together only if no batch runs between them.
func TestReadsFromTheCacheSeeOneState(t *testing.T) {
	r := newReplica(t, op.Position{}, loadEnd)
	r.do(RequestBatch{set("b", "1"), set("c", "2")})
	both := []op.Op{get("b"), get("c")}
	if got, ok := r.ReadCached(both); !ok || string(got[0].Value) != "1" || string(got[1].Value) != "2" {
		t.Fatalf("what was just written is not in the cache: %v", got)
	}
	r.cache.advance()
	if got, ok := r.ReadCached(both); ok {
		t.Errorf("in the middle of a batch two reads got %v", got)
	}
	if _, ok := r.ReadCached(both[:1]); !ok {
		t.Error("a single read does not need to wait for the end of a batch")
	}
	r.cache.advance()
}

// A LockInfo that follows a holder list reads many records, which a running batch may be changing.
func TestHolderListFromTheCacheIsOneState(t *testing.T) {
	const holders = 50 // With these owners, they outgrow the lock's record.
	r := newReplica(t, op.Position{}, loadEnd)
	for i := range holders {
		owner := bytes.Repeat([]byte{byte(i)}, 100)
		r.doMarked(testTerm, &op.LockAcquire{Name: []byte("b"), Owner: owner, TTLMilli: 1000, Shared: true})
	}
	info := []op.Op{&op.LockInfo{Name: []byte("b")}}
	if got, ok := r.ReadCached(info); !ok || len(got[0].Lock.Holds) != holders {
		t.Fatal("the holders are not in the cache")
	}
	r.cache.advance()
	if _, ok := r.ReadCached(info); ok {
		t.Error("the cache served a holder list in the middle of a batch")
	}
	r.cache.advance()
}
