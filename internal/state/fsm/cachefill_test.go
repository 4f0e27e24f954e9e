package fsm

import (
	"bytes"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

func (r *replica) caches(key string) bool {
	return r.cache.records.Has(storage.AppendCurrent(nil, op.Key([]byte(key))))
}

func TestPrefetchSparesApplyTheStore(t *testing.T) {
	r := newReplica(t, op.Position{}, loadEnd)
	r.do(RequestBatch{set("b", "1"), set("c", "2")})
	r.restart()
	if r.WantsPrefetch() {
		t.Error("the replica wants to prefetch before any miss")
	}
	r.one(incr("bar"))
	if !r.WantsPrefetch() {
		t.Error("the replica does not want to prefetch after a miss")
	}
	const foreign = "{}" // in a slot above loadEnd
	e := r.entry(RequestBatch{incr("bar"), incr("b"), &op.Multi{Ops: []op.Op{incr("c"), incr("{b}new")}}, incr(foreign)})
	p := r.NewPrefetch(e.Index, e.Data)
	if p.Run(); p.Len() != 3 || r.caches(foreign) {
		t.Errorf("%d records were prefetched, want 3; a key of another partition among them: %v", p.Len(), r.caches(foreign))
	}
	r.cache.cold.Store(0)
	results, err := r.Apply([]LogEntry{e})
	if err != nil {
		t.Fatal(err)
	}
	if got := results[0]; got[1].Int != 2 || got[2].Sub[0].Int != 3 || got[2].Sub[1].Int != 1 {
		t.Errorf("results %+v", got)
	}
	if r.WantsPrefetch() {
		t.Error("Apply read from the store")
	}
}

func TestReadFillsTheCacheUnlessItIsStale(t *testing.T) {
	for name, c := range map[string]struct {
		between func(r *replica)
		want    int64
	}{
		"nothing": {func(*replica) {}, 2},
		"a write": {func(r *replica) { r.one(set("b", "10")) }, 11},
		"a Raft snapshot": {func(r *replica) {
			leader := newReplica(t, op.Position{}, loadEnd)
			leader.one(set("b", "1"))
			leader.one(set("b", "20"))
			if err := r.Restore(bytes.NewReader(leader.snapshot())); err != nil {
				t.Fatal(err)
			}
			r.index, r.now = leader.index, leader.now
		}, 21},
	} {
		r := newReplica(t, op.Position{}, loadEnd)
		r.one(set("b", "1"))
		r.restart()
		ticket, snap := r.CacheTicket(), r.store.Snapshot()
		c.between(r)
		if _, err := r.Read(Caching(snap, ticket), mvcc.Latest, get("b")); err != nil {
			t.Fatal(err)
		}
		snap.Close()
		if name == "nothing" && !r.caches("b") {
			t.Error("the read did not fill the cache")
		}
		if got := r.one(incr("b")).Int; got != c.want {
			t.Errorf("with %s during the read, INCR returns %d, want %d", name, got, c.want)
		}
	}
}

// A split child starts with the cached records of its range, once.
func TestSplitChildInheritsTheCache(t *testing.T) {
	caches := NewCaches(0, 0)
	r := newReplica(t, op.Position{}, op.Position{})
	r.UseCaches(caches)
	r.do(RequestBatch{set("bar", "1"), set("foo", "5")})
	r.split(2, op.Position{Slot: op.Slot([]byte("foo"))}, Member{"a", true})
	c := r.child(2)
	if c.UseCaches(caches); !c.caches("foo") || !r.caches("bar") {
		t.Fatalf("cached after the split: in the child %v, in the parent %v", c.caches("foo"), r.caches("bar"))
	}
	if got := c.one(incr("foo")).Int; got != 6 {
		t.Errorf("INCR in the child returns %d, want 6", got)
	}
	if r.cache.clear(); r.caches("foo") || !c.caches("foo") {
		t.Errorf("cached after the parent was cleared: in the parent %v, in the child %v", r.caches("foo"), c.caches("foo"))
	}
	c.open(2)
	if c.UseCaches(caches); c.caches("foo") {
		t.Error("a reopened replica has inherited records")
	}
}

func TestOrderedScanFillsTheCacheWithItsOwnKeys(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.do(RequestBatch{set("bar", "1"), set("foo", "2")})
	r.restart()
	part := Part{Machine: r.Machine, To: op.Position{Slot: op.Slot([]byte("foo"))}, Ticket: r.CacheTicket()}
	snap := r.store.Snapshot()
	defer snap.Close()
	res, err := ScanPartitions(snap, r.now, &op.Scan{Space: op.SpaceKey, ByName: true, Limit: 10, Values: true}, []Part{part})
	if err != nil || len(res.Items) != 1 || !r.caches("bar") || r.caches("foo") {
		t.Errorf("%+v, %v; bar is cached: %v; foo is cached: %v", res.Items, err, r.caches("bar"), r.caches("foo"))
	}
}

// Readers may still use the entries from before a Raft snapshot, so a prefetch must add nothing to
// them from a store that the snapshot has changed.
func TestPrefetchStopsAtARaftSnapshot(t *testing.T) {
	leader, r := newReplica(t, op.Position{}, loadEnd), newReplica(t, op.Position{}, loadEnd)
	leader.one(set("b", "1"))
	before := r.cache.records.Share()
	p := r.NewPrefetch(100, r.entry(RequestBatch{incr("b")}).Data)
	if err := r.Restore(bytes.NewReader(leader.snapshot())); err != nil {
		t.Fatal(err)
	}
	if p.Run(); p.Len() != 1 || before.Has(p.keys[0]) {
		t.Errorf("a prefetch of %d records has continued after the snapshot", p.Len())
	}
}

func TestMissesProlongPrefetching(t *testing.T) {
	r := replicaAt(t, op.V3)
	prefetched := func() (entries int) {
		for r.WantsPrefetch() {
			entries++
		}
		return entries
	}
	r.one(pushPaged("list"))
	expectEqual(t, "after a new key", prefetched(), coldEntries)
	r.one(pushPaged("list"))
	expectEqual(t, "after a new page", prefetched(), 0)
	for _, c := range []struct {
		what  string
		index uint64
		o     op.Op
		want  int
	}{
		{"a cached key", r.index + 1, pushPaged("list"), 0},
		{"no key", r.index + 1, &op.SafePoint{}, 0},
		{"an applied entry", r.index, incr("a"), 0},
		{"a missing key", r.index + 1, incr("a"), coldEntries},
	} {
		r.NewPrefetch(c.index, r.entry(RequestBatch{c.o}).Data)
		expectEqual(t, c.what, prefetched(), c.want)
	}
}

func TestReadsCacheOnlyCurrentRecords(t *testing.T) {
	r, a := replicaAt(t, op.V3), op.Key([]byte("a"))
	page := op.Name{Space: op.SpacePage, Key: a.Key, Sub: []byte{1}}
	for i, key := range [][]byte{storage.AppendCurrent(nil, a), storage.AppendIntent(nil, a), storage.AppendCurrent(nil, page)} {
		_, _, err := Caching(&rowList{}, r.CacheTicket()).Get(key)
		r.must(err)
		expectEqual(t, key, r.cache.records.Has(key), i == 0)
	}
}
