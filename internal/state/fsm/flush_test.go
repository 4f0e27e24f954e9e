package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

const flushedKeys = 40

var otherDatabase = string(op.DB(3).Qualify([]byte("other")))

// filledReplica returns a replica with keys in database 0 and one in database 3.
func filledReplica(t *testing.T) *replica {
	r := newReplica(t, op.Position{}, op.Position{})
	r.rules = op.V3
	for i := range flushedKeys {
		r.one(set(fmt.Sprint("k", i), "5"))
	}
	r.one(set(otherDatabase, "kept"))
	return r
}

func (r *replica) flushDatabase0() {
	r.t.Helper()
	if res := r.one(&op.BeginFlush{Databases: 1}); !res.Done {
		r.t.Fatalf("the flush was refused: %+v", res)
	}
}

// finishFlushes does the leader's part.
func (r *replica) finishFlushes() {
	r.t.Helper()
	s, snap := r.State(), r.store.Snapshot()
	deletes, next, err := HiddenKeys(snap, &s, nil)
	snap.Close()
	if err != nil || next != nil {
		r.t.Fatal(next, err)
	}
	r.do(append(deletes, &op.EndFlush{UpTo: r.now}))
}

func (r *replica) readAsOf(at op.Timestamp, o op.Op) op.Result {
	r.t.Helper()
	snap := r.store.Snapshot()
	defer snap.Close()
	res, err := r.Read(snap, at, o)
	if err != nil {
		r.t.Fatal(err)
	}
	return res
}

// expectKeys checks every way to count and list the keys of database 0.
func (r *replica) expectKeys(at op.Timestamp, want int) {
	r.t.Helper()
	s := r.State()
	found := 0
	for i := range flushedKeys {
		if r.readAsOf(at, get(fmt.Sprint("k", i))).Found {
			found++
		}
	}
	got := []int{
		found,
		int(r.readAsOf(at, &op.CountDatabase{Space: op.SpaceKey, From: s.From, To: s.To}).Int),
		len(r.readAsOf(at, &op.Scan{Space: op.SpaceKey, From: s.From, To: s.To, Limit: 100}).Items),
		len(r.readAsOf(at, &op.Scan{Space: op.SpaceKey, From: s.From, To: s.To, Limit: 100, ByName: true}).Items),
	}
	if slices.Min(got) != want || slices.Max(got) != want {
		r.t.Errorf("at %d, reads, the count and the scans find %v keys, want %d", at, got, want)
	}
}

func TestFlushHidesKeysAtOnce(t *testing.T) {
	r := filledReplica(t)
	before := r.now
	r.flushDatabase0()
	flushed := r.now
	if res, _, ok := r.ReadCached([]op.Op{get("k1")}, nil); !ok || res[0].Found {
		t.Errorf("the cache answers %+v, %t", res, ok)
	}
	if res, ok := r.ReadCachedAt(flushed, []op.Op{get("k1")}, nil); !ok || res[0].Found {
		t.Errorf("at the flush, the cache answers %+v, %t", res, ok)
	}
	if rec, err := r.Current(op.Key([]byte("k1")), 0); err != nil || rec.LiveAt(flushed) {
		t.Errorf("a transaction at the leader reads %+v, %v", rec, err)
	}
	if res := r.one(&op.Set{Key: []byte("k0"), Value: []byte("new"), WantOld: true}); res.Found {
		t.Errorf("a write finds the old value %q", res.Value)
	}
	for _, step := range []func(){func() {}, r.restart, r.finishFlushes, r.restart} {
		step()
		r.expectKeys(before, flushedKeys)
		r.expectKeys(flushed, 0)
		r.expectKeys(mvcc.Latest, 1)
		if !r.read(get(otherDatabase)).Found {
			t.Error("the key of another database is gone")
		}
	}
	if s := r.State(); s.Live[op.SpaceKey] != 2 || !reflect.DeepEqual(s.Flushes, FlushState{Changes: 2}) {
		t.Errorf("the state is %+v", s)
	}
}

func TestScanOfHiddenKeysIsBounded(t *testing.T) {
	r := filledReplica(t)
	for first := 0; first < scanSeenMax; first += 1000 {
		var writes RequestBatch
		for i := range 1000 {
			writes = append(writes, set(fmt.Sprint("more", first+i), ""))
		}
		r.do(writes)
	}
	r.flushDatabase0()
	r.one(set("new", ""))
	first := r.read(&op.Scan{Space: op.SpaceKey, Limit: 100})
	if first.Next == nil {
		t.Fatalf("one page has passed more than %d hidden keys", scanSeenMax)
	}
	second := r.read(&op.Scan{Space: op.SpaceKey, From: *first.Next, Limit: 100})
	if len(first.Items)+len(second.Items) != 1 || second.Next != nil {
		t.Errorf("the pages are %+v and %+v, want one key", first, second)
	}
}

func TestEachFlushHidesFromItsOwnTimestamp(t *testing.T) {
	r := filledReplica(t)
	var written []op.Timestamp
	for i := range flushesMax {
		r.flushDatabase0()
		r.one(set(fmt.Sprint("k", i), "new"))
		written = append(written, r.now)
	}
	if r.one(&op.BeginFlush{Databases: 1}).Done {
		t.Errorf("the partition accepts more than %d flushes", flushesMax)
	}
	r.expectKeys(mvcc.Latest, 1)
	r.finishFlushes()
	for _, at := range written {
		r.expectKeys(at-1, 0)
		r.expectKeys(at, 1)
	}
}

func TestFlushAndTransactions(t *testing.T) {
	r := filledReplica(t)
	name := func(key string) op.Name { return op.Key([]byte(key)) }
	prewrite := func(txn op.TxnID, key string) op.Result {
		return r.one(&op.Prewrite{Txn: txn, Primary: name(key), Writes: []op.Write{{Name: name(key), Type: op.TypeString, Value: []byte("6")}}})
	}
	committed := r.now
	prewrite(committed, "created")
	r.now += 10
	running := r.now
	seen := op.ReadVersion{Name: name("k2"), TS: r.read(&op.Version{Name: name("k2")}).TS, Live: true}
	r.flushDatabase0()

	expect(t, []op.Result{prewrite(running, "k1"), r.read(&op.ValidateReads{Txn: running, Reads: []op.ReadVersion{seen}, At: r.now})},
		op.Conflict, op.Conflict)
	if r.one(&op.Multi{Ops: []op.Op{set("k2", "6")}, Watches: []op.ReadVersion{seen}}).Done {
		t.Error("a watch misses the flush")
	}
	s, snap := r.State(), r.store.Snapshot()
	defer snap.Close()
	if deletes, _, err := HiddenKeys(snap, &s, nil); err != nil || len(deletes) != flushedKeys+1 {
		t.Errorf("%d deletions, %v; want one for the intent too", len(deletes), err)
	}
	r.one(&op.Resolve{Txn: committed, Names: []op.Name{name("created")}, Committed: true, At: running})
	r.expectKeys(mvcc.Latest, 0)
	r.finishFlushes()
	r.expectKeys(mvcc.Latest, 0)
}

func TestFlushListsKeysWithIntents(t *testing.T) {
	r := filledReplica(t)
	prewrite := func(key string) {
		n := op.Key([]byte(key))
		r.one(&op.Prewrite{Txn: r.now, Primary: n, Writes: []op.Write{{Name: n, Type: op.TypeString}}})
	}
	prewrite("k1")
	prewrite(otherDatabase)
	if res := r.one(&op.BeginFlush{Databases: 1}); !res.Done || len(res.Items) != 1 || string(res.Items[0].Key) != "k1" {
		t.Errorf("the flush returns %+v", res)
	}
	const keyBytes = 8000
	for i := range foundBytesMax/keyBytes + 1 {
		prewrite(fmt.Sprintf("%0*d", keyBytes, i))
	}
	if r.one(&op.BeginFlush{Databases: 1}).Done || len(r.State().Flushes.Pending) != 1 {
		t.Error("the partition accepts a flush whose intents it cannot list")
	}
}

func TestFlushSurvivesASplitAndDelaysAMerge(t *testing.T) {
	left := filledReplica(t)
	left.flushDatabase0()
	left.split(2, op.Position{Slot: op.Slots / 2}, three...)
	right := left.child(2)
	for _, r := range []*replica{left, right} {
		recount, err := r.Recount()
		if err != nil || !r.one(recount).Done {
			t.Fatal(err)
		}
		r.expectKeys(mvcc.Latest, 0)
		counts, err := CountKeys(r.Machine)
		if err != nil || counts.Databases[0].Keys != 0 {
			t.Errorf("the counts are %+v, %v", counts.Databases[0], err)
		}
	}
	if right.freeze(left).Done {
		t.Fatal("a partition with a pending flush was frozen")
	}
	right.finishFlushes()
	if !right.freeze(left).Done || left.merge(right, three).Done {
		t.Fatal("want a freeze and no merge")
	}
	left.finishFlushes()
	if !left.merge(right, three).Done {
		t.Fatal("the merge was refused after the flush")
	}
	left.expectKeys(mvcc.Latest, 0)
}

// A backup has the deletions of a flush before the tombstones exist, and the versions before it.
func TestBackupDuringAFlush(t *testing.T) {
	r := filledReplica(t)
	since := r.now
	r.one(set("k0", "6"))
	r.flushDatabase0()
	snap := r.store.Snapshot()
	defer snap.Close()
	view := mvcc.NewAt(r.State().Flushes.Pending.Reader(snap), r.now)
	deleted := map[bool]int{}
	count := func(_ op.Name, rec mvcc.Record) (bool, error) {
		deleted[rec.Deleted]++
		return true, nil
	}
	never := func(op.Name) bool { return false }
	err := view.Export(op.SpaceKey, op.Position{}, op.Position{}, op.Name{}, since, never, count)
	if err != nil || deleted[true] != flushedKeys || deleted[false] != 0 {
		t.Errorf("Export: rows by deletion: %v, %v", deleted, err)
	}
	clear(deleted)
	versions := &op.ExportVersions{Space: op.SpaceKey, Since: since}
	for more := true; more && err == nil; { // one version per page
		more = false
		err = view.ExportVersions(versions, never, func(n op.Name, rec mvcc.Record, _ bool) (bool, error) {
			deleted[rec.Deleted]++
			versions.After, versions.Below, more = n.Clone(), rec.TS, true
			return false, nil
		})
	}
	if err != nil || deleted[true] != flushedKeys || deleted[false] != 1 {
		t.Errorf("ExportVersions: rows by deletion: %v, %v", deleted, err)
	}
}

// A restore to a time between a flush and the deletion of a key needs the flush's own timestamp.
func TestBackupKeepsTheTimeOfAFinishedFlush(t *testing.T) {
	r := filledReplica(t)
	since := r.now
	r.one(set("k0", "6"))
	written := r.now
	r.flushDatabase0()
	flushed := r.now
	r.one(set("k1", "new"))
	rewritten := r.now
	r.finishFlushes()
	snap := r.store.Snapshot()
	defer snap.Close()
	view := mvcc.NewAt(snap, r.now)
	never := func(op.Name) bool { return false }
	for _, paged := range []bool{false, true} {
		got := map[string][]op.Timestamp{}
		o := &op.ExportVersions{Space: op.SpaceKey, Since: since}
		for more := true; more; {
			more = false
			err := view.ExportVersions(o, never, func(n op.Name, rec mvcc.Record, _ bool) (bool, error) {
				if rec.Deleted != (rec.TS != written && rec.TS != rewritten) {
					t.Errorf("%s has the version %+v", n.Key, rec)
				}
				got[string(n.Key)] = append(got[string(n.Key)], rec.TS)
				o.After, o.Below, more = n.Clone(), rec.TS, paged
				return !paged, nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		for key, want := range map[string][]op.Timestamp{"k0": {flushed, written}, "k1": {flushed}, "k2": {flushed}} {
			if len(got[key]) == 0 || !slices.Equal(got[key][1:], want) {
				t.Errorf("paged %t: %s has versions at %v, want the newest and %v", paged, key, got[key], want)
			}
		}
	}
}

func TestOrderedScanOfHiddenKeysIsBounded(t *testing.T) {
	r := filledReplica(t)
	const keyBytes = 1000
	const keys = 3 * hiddenBytesMax / keyBytes
	name := func(i int) string { return fmt.Sprintf("{tag}%04d%s", i, strings.Repeat("x", keyBytes)) }
	var writes RequestBatch
	for i := range keys {
		writes = append(writes, set(name(i), ""))
	}
	for part := range slices.Chunk(writes, 100) {
		r.do(part)
	}
	r.flushDatabase0()
	want := []string{name(1), name(keys / 2), name(keys - 1)}
	for _, key := range want {
		r.one(set(key, "new"))
	}
	slot := op.Slot([]byte("tag"))
	for _, limit := range []uint32{1, 100} {
		o := &op.Scan{Space: op.SpaceKey, ByName: true, From: op.Position{Slot: slot}, To: op.Position{Slot: slot + 1}, Limit: limit}
		var got []string
		pages := 0
		for more := true; more; pages++ {
			page := r.read(o)
			for _, it := range page.Items {
				got = append(got, string(it.Key))
			}
			more = page.Next != nil
			if more {
				o.Start, o.After = page.Next.Name, true
			}
		}
		if pages < 3 || !slices.Equal(got, want) {
			t.Errorf("limit %d: %d pages have %d keys, want at least 3 pages with %d", limit, pages, len(got), len(want))
		}
	}
}

func TestKeyCountsOmitHiddenExpiries(t *testing.T) {
	r := renewedReplica(t, op.V3)
	if err := CountExpiries(t.Context(), r.store, []*Machine{r.Machine}); err != nil {
		t.Fatal(err)
	}
	r.flushDatabase0()
	counts, err := CountKeys(r.Machine)
	if err != nil || counts.Databases[0].Expiring != 0 {
		t.Errorf("the counts are %+v, %v", counts.Databases[0], err)
	}
}

func TestEndFlushEndsFlushesUpToItsTimestamp(t *testing.T) {
	r := replicaAt(t, op.V3)
	first, epoch := r.now+1, r.ReadEpoch()
	for _, step := range []struct {
		o       op.Op
		pending int
	}{
		{&op.BeginFlush{Databases: 1}, 1},
		{&op.BeginFlush{Databases: 2}, 2},
		{&op.EndFlush{UpTo: first}, 1},
		{&op.EndFlush{UpTo: first + 1}, 0},
	} {
		r.one(step.o)
		epoch++
		expectEqual(t, "pending flushes", len(r.State().Flushes.Pending), step.pending)
		expectEqual(t, "the read epoch", r.ReadEpoch(), epoch)
	}
}

func TestFlushBeforeARecount(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.one(set("b", ""))
	r.split(2, at("a"))
	r.one(&op.BeginFlush{To: at("a"), Databases: 1})
	r.completeCounts()
	expectEqual(t, "keys", r.keyCounts()[0].Keys, 0)
}
