package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

func (r *replica) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// buildChangeIndex builds the change index, and calls between after each small page.
func (r *replica) buildChangeIndex(between func()) {
	r.t.Helper()
	r.store.ChangeIndex().Start(0)
	var b mvcc.IndexBuilder
	for more := true; more; between() {
		var err error
		more, err = b.Next(r.store, 10)
		r.must(err)
	}
	r.must(r.store.ChangeIndex().Complete())
}

// compareChanges checks random pages from the index against a visit of all names, and returns the
// number of changes in them.
func (r *replica) compareChanges(rnd *rand.Rand, oldest op.Timestamp) (compared int) {
	r.t.Helper()
	snap := r.store.Snapshot()
	defer snap.Close()
	for range 40 {
		s := r.State()
		o := &op.Changes{
			Space: op.SpaceKey + op.Space(rnd.IntN(4)/3), From: s.From, To: s.To, Prefix: []byte("{t}")[:3*(rnd.IntN(4)/3)],
			Since: oldest + op.Timestamp(rnd.Int64N(int64(r.now-oldest))), Limit: 1 + rnd.Uint32N(12), MaxBytes: rnd.Uint32N(2) * 2000,
		}
		got, ok, err := r.indexedChanges(snap, r.now, o)
		if got, err = outcome(got, err); err != nil || !ok && got.Status == op.OK {
			r.t.Fatalf("the index does not answer %+v: %v", o, err)
		}
		if got.Status == op.OK {
			o.UpTo = got.TS // Only intents within the page matter.
		}
		want, err := outcome(Read(snap, r.now, o))
		r.must(err)
		if got.Status != want.Status || got.Status == op.OK && !bytes.Equal(encoded([]op.Result{got}), encoded([]op.Result{want})) {
			r.t.Fatalf("%+v: the index gives status %v and %d changes up to %d, want status %v and %d up to %d",
				o, got.Status, len(got.Items), got.TS, want.Status, len(want.Items), want.TS)
		}
		compared += len(got.Items)
	}
	return compared
}

// The index lists versions from before its build, late intents, both sides of a split, a merge and a
// snapshot, and survives a restart and GC.
func TestChangeIndexMatchesTheVersions(t *testing.T) {
	compared := 0
	for seed := range uint64(4) {
		rnd := rand.New(rand.NewPCG(seed, 26))
		r := newReplica(t, op.Position{}, op.Position{})
		l := &load{r: rnd, now: func() op.Timestamp { return r.now }}
		play := func(n int, all ...*replica) {
			for range n {
				o, now := l.any(), r.now+op.Timestamp(rnd.IntN(3000))
				for _, each := range all {
					each.now = now
					each.do(RequestBatch{o})
				}
			}
		}
		play(60, r)
		r.buildChangeIndex(func() { play(2, r) })
		compared += r.compareChanges(rnd, max(1, r.Safe()))
		r.split(2, op.Position{Slot: 8000}, three...)
		right := r.child(2)
		play(60, r, right)
		compared += r.compareChanges(rnd, max(1, r.Safe())) + right.compareChanges(rnd, max(1, right.Safe()))
		right.freeze(r)
		r.merge(right, three)
		r.restart()
		play(40, r)
		compared += r.compareChanges(rnd, max(1, r.Safe()))

		other := newReplica(t, op.Position{}, op.Position{})
		other.buildChangeIndex(func() {})
		other.must(other.Restore(bytes.NewReader(r.snapshot())))
		other.now = r.now
		compared += other.compareChanges(rnd, max(1, r.Safe()))

		r.safePoint(r.now / 2)
		r.collect()
		_, err := r.store.ChangeIndex().Trim(r.Safe())
		r.must(err)
		compared += r.compareChanges(rnd, r.Safe())
		if first := storetest.Pairs(t, r.store, storage.KindChange)[1]; storage.ChangeTime(first.Key).Add(1) < r.Safe() {
			t.Errorf("seed %d: a row below the safe point remains", seed)
		}
	}
	if compared < 500 {
		t.Errorf("only %d changes were compared", compared)
	}
}

// rowCounter counts the rows that a read fetches or scans.
type rowCounter struct {
	mvcc.Reader
	rows *int
}

func (c rowCounter) Get(key []byte) ([]byte, bool, error) {
	*c.rows++
	return c.Reader.Get(key)
}

func (c rowCounter) FiledAt(key []byte) ([]byte, error) {
	*c.rows++
	return c.Reader.FiledAt(key)
}

func (c rowCounter) Scan(lo, hi []byte, reverse, keysOnly bool, fn func(key, value []byte) (bool, error)) error {
	*c.rows++
	return c.Reader.Scan(lo, hi, reverse, keysOnly, func(key, value []byte) (bool, error) {
		*c.rows++
		return fn(key, value)
	})
}

func (c rowCounter) WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Visit, error)) error {
	*c.rows++
	return c.Reader.WalkLive(lo, hi, at, func(key, value []byte) (storage.Visit, error) {
		*c.rows++
		return fn(key, value)
	})
}

func (r *replica) readCounted(o op.Op) (res op.Result, rows int) {
	r.t.Helper()
	snap := r.store.Snapshot()
	defer snap.Close()
	res, err := r.Read(rowCounter{snap, &rows}, r.now, o)
	r.must(err)
	return res, rows
}

func TestChangesCostByThePage(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.buildChangeIndex(func() {})
	for i := range 3000 {
		r.now = r.now.Add(1)
		r.one(set(fmt.Sprint("wide/", i), "v"))
	}
	r.one(set("narrow", "v"))
	if res, rows := r.readCounted(&op.Changes{Space: op.SpaceKey, Prefix: []byte("wide/"), Since: r.now / 2, Limit: 10}); len(res.Items) != 10 || rows > 50 {
		t.Errorf("a page of %d changes reads %d rows", len(res.Items), rows)
	}
	if res, rows := r.readCounted(&op.Changes{Space: op.SpaceKey, Prefix: []byte("narrow"), Since: 1, Limit: 10}); len(res.Items) != 1 || rows > 300 {
		t.Errorf("a narrow prefix with %d changes reads %d rows", len(res.Items), rows)
	}
}

// A watcher pays neither for the keys under its prefix nor for earlier writes to other prefixes.
// Other writes since its position cost one row for each entry, and no row of their own.
func TestWatcherCostBesideOtherWrites(t *testing.T) {
	const entries, perEntry = 20, 100
	r := newReplica(t, op.Position{}, op.Position{})
	r.buildChangeIndex(func() {})
	write := func(prefix string) {
		for entry := range entries {
			var batch RequestBatch
			for i := range perEntry {
				batch = append(batch, set(fmt.Sprint(prefix, entry*perEntry+i), "v"))
			}
			r.now = r.now.Add(1)
			r.do(batch)
		}
	}
	write("watched/")
	for round := range 3 {
		since := r.now
		write("other/")
		r.one(set("watched/7", "w"))
		res, rows := r.readCounted(&op.Changes{Space: op.SpaceKey, Prefix: []byte("watched/"), Since: since, Limit: 10})
		if len(res.Items) != 1 || rows > entries+10 {
			t.Errorf("round %d: a page of %d changes reads %d rows", round, len(res.Items), rows)
		}
	}
}

func TestRevisionsAreSearched(t *testing.T) {
	const revisions = 2000
	r := newReplica(t, op.Position{}, op.Position{})
	newest := map[uint64]op.Timestamp{}
	for rev := uint64(1); rev <= revisions; rev++ {
		r.now += op.Timestamp(rev % 7 * rev)
		r.one(set("k", fmt.Sprint(rev)))
		for i := range int64(rev % 500 / 499 * 100) { // more versions of the same revision
			r.one(&op.Expire{Key: []byte("k"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1e6 + i}})
		}
		if newest[rev] = r.now; rev == 100 {
			r.safePoint(r.now)
			r.collect()
		}
	}
	for rev := uint64(90); rev <= revisions+1; rev++ {
		res, rows := r.readCounted(&op.Get{Key: []byte("k"), AtRev: rev})
		switch {
		case rows > 400:
			t.Fatalf("revision %d takes %d rows", rev, rows)
		case rev < 100 && res.Status == op.Collected, rev > revisions && res.Status == op.OK && !res.Found:
		case rev < 100 || string(res.Value) != fmt.Sprint(rev) || res.TS != newest[rev]:
			t.Fatalf("revision %d: %+v", rev, res)
		}
	}
	page := &op.HistoryBefore{Key: []byte("k"), Limit: 167, Before: revisions + 1}
	for items := r.read(page).Items; len(items) > 0; items = r.read(page).Items {
		for _, it := range items {
			if page.Before--; it.Rev != page.Before || it.TS != newest[it.Rev] {
				t.Fatalf("got revision %d at %d, want revision %d", it.Rev, it.TS, page.Before)
			}
		}
	}
	if page.Before != 100 {
		t.Errorf("the pages end at revision %d, want 100", page.Before)
	}
}

// BenchmarkChangeIndex applies entries of 128-byte writes with and without the change index. It leaves
// out the network and the log, so a client sees a smaller difference.
func BenchmarkChangeIndex(b *testing.B) {
	for _, perEntry := range []int{1, 64} {
		for _, indexed := range []bool{false, true} {
			b.Run(fmt.Sprintf("writes=%d/indexed=%t", perEntry, indexed), func(b *testing.B) {
				r, value := newReplica(b, op.Position{}, op.Position{}), string(make([]byte, 128))
				if indexed {
					r.buildChangeIndex(func() {})
				}
				for writes := make(RequestBatch, perEntry); b.Loop(); r.do(writes) {
					for i := range writes {
						writes[i] = set(fmt.Sprint("key:", rand.IntN(1_000_000)), value)
					}
				}
			})
		}
	}
}

// Without the change index, a read that reaches its row limit resumes without a gap, and omits the
// other prefixes and databases in its slots.
func TestChangesResumeAfterTheRowLimit(t *testing.T) {
	r := replicaAt(t, op.V3)
	prefixes := []string{"a", "b", "\xff\xff", string(op.DB(1).Prefix()), string(op.DB(2).Prefix()) + "b"}
	for _, prefix := range prefixes {
		for i := range 6 {
			r.one(set(fmt.Sprintf("%s{%d}%d", prefix, i%3, i), "v"))
		}
	}
	snap := r.store.Snapshot()
	defer snap.Close()
	for _, prefix := range append(prefixes, "") {
		o := &op.Changes{Space: op.SpaceKey, Prefix: []byte(prefix), Limit: 100}
		var got []op.Item
		pages := 0
		for from := new(op.Position); from != nil; pages++ {
			l := newLister(snap, r.now, 0, o)
			l.rows = changeRowsMax - 2
			res, err := l.visit(&op.ScannedRange{Space: o.Space, From: *from, Prefix: o.Prefix})
			r.must(err)
			got = append(got, res.Items...)
			from = res.Next
		}
		slices.SortFunc(got, func(a, b op.Item) int { return cmp.Compare(a.TS, b.TS) })
		if want := r.read(o).Items; len(want) < 6 || pages < 6 || !reflect.DeepEqual(got, want) {
			t.Errorf("prefix %q: %d pages have %v, want %v", prefix, pages, got, want)
		}
	}
}
