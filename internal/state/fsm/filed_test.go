package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// checkpoint moves the filed versions to a file.
func (r *replica) checkpoint() {
	r.t.Helper()
	if err := r.store.Checkpoint(nil); err != nil {
		r.t.Fatal(err)
	}
}

func (r *replica) restoreFrom(leader *replica) {
	r.t.Helper()
	if err := r.Restore(bytes.NewReader(leader.snapshot())); err != nil {
		r.t.Fatal(err)
	}
	r.index, r.now = leader.index, leader.now
}

func (r *replica) oldVersions() int { return len(storetest.Pairs(r.t, r.store, storage.KindHistory)) }

// Replicas have the same bytes and results wherever their filed versions are: in the write buffer, in
// files, or in files that a snapshot has replaced.
func TestFiledVersionsAreDeterministic(t *testing.T) {
	for seed := range seeds(3) {
		rnd := rand.New(rand.NewPCG(seed, 34))
		buffered, flushed := replicaAt(t, op.V3), replicaAt(t, op.V3)
		l := &load{r: rnd, now: func() op.Timestamp { return buffered.now }}
		for range 40 {
			var log []LogEntry
			for range 4 {
				buffered.now += op.Timestamp(rnd.IntN(1000))
				log = append(log, buffered.entry(append(l.units(), RequestBatch{&op.History{Key: l.key(), Limit: 5}})...))
			}
			compareResults(t, "flushed", flushed.play(log, func() int { return 1 }), buffered.play(log, func() int { return 4 }))
			switch rnd.IntN(10) {
			case 0:
				flushed.restart()
			case 1:
				flushed.restoreFrom(buffered)
			default:
				flushed.checkpoint()
			}
			if !bytes.Equal(flushed.snapshot(), buffered.snapshot()) {
				t.Fatalf("seed %d: the snapshots differ at index %d", seed, buffered.index)
			}
		}
	}
}

// Reads at and above the safe point return the same with filed versions as without, also when the
// partition is upgraded midway. In the end, collection leaves nothing of either kind.
func TestFiledVersionsReadTheSame(t *testing.T) {
	longtest.SkipIfShort(t)
	rnd := rand.New(rand.NewPCG(3, 4))
	plain, filed := replicaAt(t, op.V2), replicaAt(t, op.V2)
	both := func(o op.Op) {
		plain.one(o)
		filed.one(o)
	}
	key := func() []byte { return fmt.Append(nil, "k", rnd.IntN(5)) }
	for step := range 500 {
		if step == 100 {
			filed.rules = op.V3
		}
		switch n := rnd.IntN(20); {
		case n == 0:
			both(&op.SafePoint{At: plain.now - 30})
			filed.checkpoint()
		case n == 1: // It leaves the keys at the same revisions, because both remove the same tombstones.
			both(&op.Collect{Space: op.SpaceKey})
		case n < 6:
			both(&op.Delete{Key: key()})
		default:
			both(&op.Set{Key: key(), Value: bytes.Repeat(fmt.Append(nil, step), 1+rnd.IntN(2)*rnd.IntN(800))})
		}
		from := max(plain.Safe(), 1000)
		at := from + op.Timestamp(rnd.Uint64N(uint64(plain.now-from+1)))
		for _, o := range []op.Op{
			&op.Get{Key: key()}, &op.Changes{Space: op.SpaceKey, Since: from, Limit: 99},
			&op.ExportVersions{Space: op.SpaceKey, Since: from, MaxBytes: 1 << 20},
		} {
			got, want := filed.readAt(at, o), plain.readAt(at, o)
			if _, isGet := o.(*op.Get); isGet && !want.Found { // A tombstone may be collected or not.
				got.Rev, got.TS, want.Rev, want.TS = 0, 0, 0, 0
			}
			if !bytes.Equal(encoded([]op.Result{got}), encoded([]op.Result{want})) {
				t.Fatalf("step %d, %T at %d: got %+v, want %+v", step, o, at, got, want)
			}
		}
	}
	filed.one(&op.DeleteRange{Space: op.SpaceKey, UpTo: filed.now, Limit: 9})
	filed.safePoint(filed.now)
	filed.collect()
	for _, p := range storetest.Pairs(t, filed.store, storage.KindCurrent, storage.KindHistory, storage.KindChunk) {
		t.Errorf("left: %s", p)
	}
}

// A version with chunks is not filed. Once a filed one has replaced it, it is neither listed nor kept,
// although it is the newest that Collect scans.
func TestUnfiledVersionBehindFiledOnes(t *testing.T) {
	r := replicaAt(t, op.V3)
	for _, v := range []string{strings.Repeat("v", 2000), "2", "3"} {
		r.one(set("k", v))
	}
	r.safePoint(r.now)
	r.one(set("k", "4"))
	if res := r.read(&op.History{Key: []byte("k"), Limit: 9}); len(res.Items) != 2 {
		t.Errorf("the history is %+v, want revisions 4 and 3", res.Items)
	}
	if res := r.read(&op.Get{Key: []byte("k"), AtRev: 2}); res.Status != op.Collected {
		t.Errorf("revision 2 is %+v", res)
	}
	if n := r.collect(); n != 1 || len(storetest.Pairs(t, r.store, storage.KindChunk)) > 0 {
		t.Errorf("%d versions were collected, and the store has\n%s", n, storetest.Dump(t, r.store))
	}
}

// A merge raises the safe point of one side. Its filed versions must go before their tombstones do.
func TestMergeDropsFiledVersions(t *testing.T) {
	left, right := pair(t, op.Position{Slot: 1})
	left.rules, right.rules = op.V3, op.V3
	right.now = left.now
	right.one(set("k", "deleted"))
	right.one(&op.Delete{Key: []byte("k")})
	left.now = right.now
	left.safePoint(left.now)
	right.freeze(left)
	left.merge(right, three)
	left.collect()
	absent := left.now
	left.one(set("k", "new"))
	if res := left.readAt(absent, get("k")); res.Found || res.Status != op.OK {
		t.Errorf("between its deletion and its next write the key is %+v", res)
	}
}

// A replica that is removed leaves no filed version to the next replica of its range.
func TestClearRemovesFiledVersions(t *testing.T) {
	r := replicaAt(t, op.V3)
	for i := range 4 {
		r.one(set("k", "v"))
		if i == 2 {
			r.checkpoint()
		}
	}
	stream := r.snapshot()
	r.safePoint(r.now - 1)
	if err := Destroy(r.store, 1); err != nil {
		t.Fatal(err)
	}
	if err := clearTombstone(r.store, 1); err != nil || r.oldVersions() != 0 {
		t.Fatalf("%d versions are left: %v", r.oldVersions(), err)
	}
	if err := CreateEmpty(r.store, 1, op.Position{}, op.Position{}); err != nil {
		t.Fatal(err)
	}
	r.open(1)
	if err := r.Restore(bytes.NewReader(stream)); err != nil || r.oldVersions() != 3 {
		t.Errorf("%d of the snapshot's 3 versions are there: %v", r.oldVersions(), err)
	}
}

// pinnedReplica returns a replica at a version, whose data directory is pinned to that version.
func pinnedReplica(t *testing.T, v op.ClusterVersion) (r *replica, restart func()) {
	r = &replica{t: t, dir: disktest.Dir(t), now: 1000, rules: v}
	pinned := func(o *storage.Options) { o.Version = func() op.ClusterVersion { return v } }
	r.store = storetest.Open(t, r.dir, pinned)
	if err := Create(r.store, 1, op.Position{}, op.Position{}); err != nil {
		t.Fatal(err)
	}
	r.open(1)
	return r, func() {
		r.store = storetest.Reopen(t, r.store, r.dir, pinned)
		r.open(1)
	}
}

// Release 1.1.0 can open the store until a partition is at version 3.
func TestVersion2FilesNothing(t *testing.T) {
	r, restart := pinnedReplica(t, op.V2)
	for _, want := range []string{"store-format 2\n", "store-format 3\n"} {
		r.one(set("k", "1"))
		r.safePoint(r.now)
		r.one(set("k", "2"))
		r.restoreFrom(r)
		restart()
		if got, err := os.ReadFile(filepath.Join(r.dir, "FORMAT")); string(got) != want {
			t.Errorf("at version %v the store has %q: %v", r.Version(), got, err)
		}
		r.rules = op.V3
	}
}

// Badger keeps a deleted value until a compaction, which only the freed bytes force.
func TestDeletedValuesCountAsFreed(t *testing.T) {
	r := replicaAt(t, op.V3)
	for range 3 {
		r.one(set("k", strings.Repeat("v", 1000)))
	}
	r.one(&op.Delete{Key: []byte("k")})
	if r.Freed() != 1000 {
		t.Errorf("%d bytes count as freed, want those of the last value", r.Freed())
	}
}

func TestOverwritesCountAsFreedIfTheyShrinkTheData(t *testing.T) {
	noHistory := func(key string, size int) *op.Set {
		return &op.Set{Key: []byte(key), Value: make([]byte, size), NoRev: true}
	}
	for name, test := range map[string]struct {
		writes RequestBatch
		want   int64
	}{
		"a smaller value":           {RequestBatch{set("k", strings.Repeat("v", 1000)), set("k", "v")}, 999},
		"sizes that even out":       {RequestBatch{set("k", "v"), set("k", strings.Repeat("v", 1000)), set("k", "v")}, 0},
		"chunks that stay":          {RequestBatch{set("k", strings.Repeat("v", 5000)), set("k", "")}, 0},
		"chunks without history":    {RequestBatch{noHistory("k", 5000), set("k", "")}, 5000},
		"the same, in a deletion":   {RequestBatch{noHistory("k", 5000), &op.Delete{Key: []byte("k")}}, 5000},
		"the same, with equal size": {RequestBatch{noHistory("k", 5000), noHistory("k", 5000)}, 0},
	} {
		r := replicaAt(t, op.V3)
		r.do(test.writes)
		expectEqual(t, name, r.Freed(), test.want)
	}
}

// unfiledOnly is a reader that can only scan the unfiled versions.
type unfiledOnly struct{ mvcc.UnfiledReader }

func (unfiledOnly) Get([]byte) ([]byte, bool, error) {
	return nil, false, errors.New("a name was looked up")
}

// Each round scans the placeholders of all tombstones, so it must not look up those that are not due.
func TestRecentTombstonesCostNoLookup(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.one(set("k", "v"))
	r.one(&op.Delete{Key: []byte("k")})
	snap := r.store.Snapshot()
	defer snap.Close()
	for safe, due := range map[op.Timestamp]bool{r.now - 1: false, r.now: true} {
		_, err := mvcc.FindGarbage(unfiledOnly{snap}, op.SpaceKey, op.Position{}, nil, op.Position{}, safe, mvcc.GarbageLimits{Versions: 9, Rows: 9})
		if (err != nil) != due {
			t.Errorf("with the safe point at %d: %v", safe, err)
		}
	}
}

// From version 11 on, the history of a queue or a hash takes a fraction of the space, and each version can still be read.
func TestHistoryOfCollectionsIsSmall(t *testing.T) {
	const changes = 600
	key, random := []byte("k"), rand.NewChaCha8([32]byte{})
	element := func() []byte {
		b := make([]byte, 40)
		_, _ = random.Read(b)
		return b
	}
	for name, change := range map[string]func(i int) op.Op{
		"queue": func(int) op.Op { return &op.ListPush{Key: key, Elements: [][]byte{element()}} },
		"hash": func(i int) op.Op {
			return &op.HashSet{Key: key, Fields: []op.Field{{Name: fmt.Append(nil, i*7%300), Value: element()}}}
		},
	} {
		sizes := map[op.ClusterVersion]int64{}
		for _, version := range []op.ClusterVersion{op.V10, op.V11} {
			r, restart := pinnedReplica(t, version)
			values := map[op.Timestamp][]byte{}
			for i := range changes {
				r.one(change(i))
				if i%7 == 0 {
					values[r.now] = bytes.Clone(r.read(&op.GetRaw{Key: key, Values: true}).Value)
				}
			}
			restart()
			sizes[version], _ = r.store.Size()
			for at, want := range values {
				if r.now = at; len(want) < 40 || !bytes.Equal(r.read(&op.GetRaw{Key: key, Values: true}).Value, want) {
					t.Fatalf("%s at version %v: the value at %d differs from that of %d bytes", name, version, at, len(want))
				}
			}
		}
		if sizes[op.V11] > sizes[op.V10]*4/10 {
			t.Errorf("%s: the store has %d bytes, and %d at version 10", name, sizes[op.V11], sizes[op.V10])
		}
	}
}
