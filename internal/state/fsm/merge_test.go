package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

var three = []Member{{"a", true}, {"b", true}, {"c", false}}

func idsOf(members []Member) (ids [][]byte) {
	for _, m := range members {
		ids = append(ids, []byte(m.ID))
	}
	return ids
}

// freeze freezes a partition for its left neighbour's current epoch.
func (r *replica) freeze(left *replica) op.Result {
	r.t.Helper()
	s := left.State()
	r.now = max(r.now, left.now)
	return r.one(&op.Freeze{By: left.ID(), Left: s.Epoch, From: s.To, Epoch: r.State().Epoch})
}

// merge makes a partition subsume its right neighbour.
func (r *replica) merge(right *replica, members []Member) op.Result {
	r.t.Helper()
	r.now = max(r.now, right.now)
	e := r.entry(RequestBatch{&op.Merge{Right: right.ID(), Epoch: r.State().Epoch, Members: idsOf(members)}})
	e.Members, e.Member = members, true
	res, err := r.Apply([]LogEntry{e})
	if err != nil {
		r.t.Fatal(err)
	}
	return res[0][0]
}

// pair returns the two halves of a split partition.
func pair(t *testing.T, where op.Position) (left, right *replica) {
	left = newReplica(t, op.Position{}, op.Position{})
	if res := left.split(2, where, three...); !res.Done {
		t.Fatalf("%+v", res)
	}
	return left, left.child(2)
}

// After any history, a merge leaves the stored keys unchanged. The left partition owns them all and
// has the sum of both counters.
func TestMergeKeepsEverything(t *testing.T) {
	for seed := range seeds(12) {
		rnd := rand.New(rand.NewPCG(seed, 62))
		left := newReplica(t, op.Position{}, op.Position{})
		l := &load{r: rnd, now: func() op.Timestamp { return left.now }}
		for range 40 {
			left.do(RequestBatch{l.any()})
		}
		left.split(2, l.border(), three...)
		right := left.child(2)
		for range 40 {
			o := l.any()
			right.now = max(right.now, left.now)
			left.now = right.now
			left.do(RequestBatch{o})
			right.do(RequestBatch{o})
		}
		if rnd.IntN(2) == 0 {
			for _, half := range []*replica{left, right} {
				o, err := half.Recount()
				if err != nil {
					t.Fatal(err)
				}
				half.one(o)
			}
		}
		if res := right.freeze(left); !res.Done || res.Rev != 3 {
			t.Fatalf("seed %d: %+v", seed, res)
		}
		right.do(RequestBatch{l.any()}, RequestBatch{l.any()}) // has no effect
		before, stored := right.State(), bits(t, left.store)
		if res := left.merge(right, three); !res.Done || res.Rev != 4 {
			t.Fatalf("seed %d: %+v", seed, res)
		}
		if got := bits(t, left.store); fmt.Sprint(got) != fmt.Sprint(stored) {
			t.Fatalf("seed %d: what is stored has changed", seed)
		}
		s := left.State()
		if !IsEnd(s.To) || s.RangeIndex != s.Index || len(s.Children) != 0 || len(s.Subsumed) != 1 || s.Subsumed[0] != (Subsumed{2, 4}) || s.Safe < before.Safe {
			t.Fatalf("seed %d: %+v", seed, s)
		}
		if o, err := left.Recount(); err != nil {
			t.Fatal(err)
		} else if o != nil {
			left.one(o)
		}
		left.check(seed)
		for range 20 {
			left.do(RequestBatch{l.any()})
		}
		left.check(seed)
	}
}

// A partition that was split and merged again returns the same results as one that never was.
func TestMergeChangesNoResult(t *testing.T) {
	for seed := range seeds(12) {
		rnd := rand.New(rand.NewPCG(seed, 63))
		whole, left := newReplica(t, op.Position{}, op.Position{}), newReplica(t, op.Position{}, op.Position{})
		l := &load{r: rnd, now: func() op.Timestamp { return whole.now }}
		where := l.border()
		var right *replica
		for i := range 120 {
			o := l.any()
			if o.Kind() == op.KindSafePoint {
				continue // it would apply to both partitions
			}
			switch i {
			case 40:
				left.split(2, where, three...)
				right = left.child(2)
			case 80:
				right.now = max(right.now, whole.now)
				right.freeze(left)
				if res := left.merge(right, three); !res.Done {
					t.Fatalf("seed %d: %+v", seed, res)
				}
				right = nil
				whole.now = max(whole.now, left.now)
			}
			to := left
			if right != nil {
				s, q := left.State(), right.State()
				switch {
				case ownsAll(&q, o):
					to = right
				case !ownsAll(&s, o):
					continue // it spans both partitions
				}
				to.now = max(to.now, left.now, right.now)
			}
			whole.now = max(whole.now, to.now)
			to.now = whole.now
			got, want := to.one(o), whole.one(o)
			if a, b := op.AppendResult(nil, &got), op.AppendResult(nil, &want); !bytes.Equal(a, b) {
				t.Fatalf("seed %d, %d: %#v: %+v after a merge, %+v in the whole", seed, i, o, got, want)
			}
		}
	}
}

// Records cached before a split are not served after a merge brings the keys back.
func TestMergeDropsStaleCache(t *testing.T) {
	left := newReplica(t, op.Position{}, op.Position{})
	left.one(set("hello", "old"))
	left.split(2, at("hello"), three...)
	right := left.child(2)
	right.one(set("hello", "new"))
	right.freeze(left)
	left.merge(right, three)
	if res := left.one(get("hello")); string(res.Value) != "new" {
		t.Errorf("the log has %q", res.Value)
	}
	if res, _, ok := left.ReadCached([]op.Op{get("hello")}, nil); ok && string(res[0].Value) != "new" {
		t.Errorf("the cache returns %q", res[0].Value)
	}
}

// A frozen partition serves and changes nothing, not even its last timestamp, and resumes when it
// is unfrozen.
func TestFrozenPartitionDoesNotChange(t *testing.T) {
	left, right := pair(t, at("hello"))
	right.one(set("hello", "x"))
	right.freeze(left)
	before := right.State()
	for _, o := range []op.Op{set("hello", "y"), &op.SafePoint{At: 500}, &op.Split{Child: 3, At: op.Position{Slot: 16383}, Epoch: before.Epoch},
		&op.Fence{Epoch: before.Epoch}, &op.Recount{Epoch: before.Epoch, Live: make([]int64, spaces)},
		&op.Merge{Right: 3, Epoch: before.Epoch, Members: idsOf(three)}, &op.DeleteRange{Space: op.SpaceKey, From: before.From, To: before.To, Limit: 5}} {
		if res := right.one(o); res.Status != op.Moved {
			t.Errorf("%T: %+v", o, res)
		}
	}
	if res := right.read(get("hello")); res.Status != op.Moved {
		t.Errorf("a read: %+v", res)
	}
	after := right.State()
	if after.Index, after.Term = before.Index, before.Term; fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("%+v became %+v", before, after)
	}
	if res := right.one(&op.Unfreeze{By: 1, Left: before.Frozen.Epoch, Epoch: before.Epoch}); !res.Done || res.Rev != before.Epoch+1 {
		t.Errorf("%+v", res)
	}
	if res := right.one(get("hello")); string(res.Value) != "x" {
		t.Errorf("%+v", res)
	}
}

// A request that ran before the merge and is resent afterwards must not get Moved, or it would run
// again in the left partition. A request without an id cannot have run before.
func TestRequestIDsAfterMerge(t *testing.T) {
	left, right := pair(t, at("hello"))
	n := RequestID{Incarnation: 7, Slot: 1, Seq: 1}
	if got := right.numbered(n, RequestBatch{incr("hello")}); got[0].Int != 1 {
		t.Fatalf("%+v", got)
	}
	right.freeze(left)
	if got := right.numbered(n, RequestBatch{incr("hello")}); got[0].Int != 1 {
		t.Errorf("while it is frozen: %+v", got)
	}
	left.merge(right, three)
	if got := right.numbered(n, RequestBatch{incr("hello")}); got[0].Status != op.Unknown {
		t.Errorf("it comes again and ends with %+v", got)
	}
	if got, err := right.Apply([]LogEntry{right.entry(RequestBatch{incr("hello")})}); err != nil || got[0][0].Status != op.Moved {
		t.Errorf("without a number: %+v, %v", got, err)
	}
}

// A Freeze or Unfreeze that does not match the partition's state at its log position is a no-op.
func TestFreezePreconditions(t *testing.T) {
	left, right := pair(t, at("hello"))
	fits := op.Freeze{By: left.ID(), Left: 2, From: at("hello"), Epoch: 2}
	for what, change := range map[string]func(o *op.Freeze){
		"of another epoch": func(o *op.Freeze) { o.Epoch = 1 },
		"for no neighbour": func(o *op.Freeze) { o.From = at("x") },
		"for meta":         func(o *op.Freeze) { o.By = Meta },
		"for itself":       func(o *op.Freeze) { o.By = 2 },
	} {
		o := fits
		if change(&o); right.one(&o).Done || right.State().Frozen.By != 0 {
			t.Errorf("%s: %+v", what, right.State())
		}
	}
	if res := right.one(&op.Unfreeze{By: 1, Left: 2, Epoch: 2}); !res.Done || res.Rev != 3 {
		t.Errorf("%+v", res)
	}
	if res := right.one(&fits); res.Done {
		t.Error("a freeze that was fenced off happened")
	}
	fits.Epoch = 3
	for range 2 {
		if res := right.one(&fits); !res.Done || res.Rev != 4 {
			t.Errorf("%+v", res)
		}
	}
	for what, o := range map[string]*op.Freeze{"another": {By: 7, Left: 9, From: at("hello"), Epoch: 4}, "an earlier attempt": {By: 1, Left: 1, From: at("hello"), Epoch: 4}} {
		if right.one(o).Done {
			t.Error("frozen for one, it was frozen for ", what)
		}
	}
	for what, o := range map[string]*op.Unfreeze{"another": {By: 7, Left: 9, Epoch: 4}, "an earlier attempt": {By: 1, Left: 1, Epoch: 4}, "another epoch": {By: 1, Left: 2, Epoch: 3}} {
		if right.one(o).Done {
			t.Error("unfrozen by ", what)
		}
	}
	if res := right.one(&op.Freeze{By: 1, Left: 5, From: at("hello"), Epoch: 4}); !res.Done || right.State().Frozen != (Frozen{1, 5}) {
		t.Errorf("the next attempt: %+v", res)
	}
}

// A Merge is a no-op after a Fence, or if its members differ from the group's.
func TestMergePreconditions(t *testing.T) {
	left, right := pair(t, at("hello"))
	right.freeze(left)
	for what, members := range map[string][]Member{"fewer": three[:2], "others": {three[0], three[1], {"d", true}}, "none": nil,
		"more": append(slices.Clone(three), Member{"d", true})} {
		e := left.entry(RequestBatch{&op.Merge{Right: 2, Epoch: 2, Members: idsOf(three)}})
		e.Members, e.Member = members, true
		if res, err := left.Apply([]LogEntry{e}); err != nil || res[0][0].Done {
			t.Errorf("%s: %+v, %v", what, res, err)
		}
	}
	left.one(&op.Fence{Epoch: 2})
	e := left.entry(RequestBatch{&op.Merge{Right: 2, Epoch: 2, Members: idsOf(three)}})
	e.Members, e.Member = three, true
	if res, err := left.Apply([]LogEntry{e}); err != nil || res[0][0].Done {
		t.Errorf("%+v, %v", res, err)
	}
	if s := left.State(); IsEnd(s.To) || len(s.Subsumed) > 0 {
		t.Errorf("%+v", s)
	}
	if _, err := Open(left.store, 2); err != nil {
		t.Error(err)
	}
}

// A member whose right replica is not frozen for the merge must stop, because it would lack data
// that the others have.
func TestMergeOfUnfrozenPartitionIsFatal(t *testing.T) {
	left, right := pair(t, at("hello"))
	right.one(&op.Freeze{By: 1, Left: 1, From: at("hello"), Epoch: 2})
	e := left.entry(RequestBatch{&op.Merge{Right: 2, Epoch: 2, Members: idsOf(three)}})
	e.Members, e.Member = three, true
	if _, err := left.Apply([]LogEntry{e}); err == nil {
		t.Errorf("%+v", left.State())
	}
}

// The right partition must start where the left one ends. The last partition cannot merge, not even
// with the first.
func TestMergeRequiresAdjacentRanges(t *testing.T) {
	left, middle := pair(t, at("hello"))
	if res := middle.split(3, op.Position{Slot: op.Slots - 1}, three...); !res.Done {
		t.Fatalf("%+v", res)
	}
	last := middle.child(3)
	take := func(by, right *replica) (op.Result, error) {
		if res := right.one(&op.Freeze{By: by.ID(), Left: by.State().Epoch, From: right.State().From, Epoch: right.State().Epoch}); !res.Done {
			t.Fatalf("%+v", res)
		}
		by.now = max(by.now, right.now)
		e := by.entry(RequestBatch{&op.Merge{Right: right.ID(), Epoch: by.State().Epoch, Members: idsOf(three)}})
		e.Members, e.Member = three, true
		res, err := by.Apply([]LogEntry{e})
		if err != nil {
			return op.Result{}, err
		}
		return res[0][0], nil
	}
	if res, err := take(last, left); err != nil || res.Done {
		t.Errorf("the first one: %+v, %v", res, err)
	}
	left.one(&op.Unfreeze{By: 3, Left: last.State().Epoch, Epoch: left.State().Epoch})
	if res, err := take(left, last); err == nil {
		t.Errorf("one behind another: %+v", res)
	}
	if s := left.State(); Compare(s.To, middle.State().From) != 0 {
		t.Errorf("%+v", s)
	}
}

// A replica that replays a merge from before it became a member turns Empty and needs a snapshot.
// If the right partition is frozen in its store anyway, the merge proceeds normally.
func TestMergeReplayedByNonMember(t *testing.T) {
	for _, frozen := range []bool{false, true} {
		left, right := pair(t, at("hello"))
		if frozen {
			right.freeze(left)
		}
		left.index++
		left.now = max(left.now, right.now) + 10
		e := LogEntry{Index: left.index, Term: 1, Members: three, Data: AppendEntry(nil, &Entry{Term: 1, First: left.now,
			Batches: []RequestBatch{{&op.Merge{Right: 2, Epoch: 2, Members: idsOf(three)}}, {set("a", "b")}}})}
		if _, err := left.Apply([]LogEntry{e}); err != nil {
			t.Fatal(err)
		}
		if s := left.State(); s.Empty == frozen || s.RangeIndex != left.index || IsEnd(s.To) != frozen {
			t.Errorf("frozen %v: %+v", frozen, s)
		}
	}
}

// A subsumed partition reserves nothing and cannot be created again, not even by its old replica
// applying no-op entries.
func TestSubsumedPartitionStaysGone(t *testing.T) {
	left, right := pair(t, at("hello"))
	right.one(set("hello", "x"))
	right.freeze(left)
	var subsumed []uint32
	left.OnRange = func(c RangeChange) {
		subsumed = append(subsumed, c.Subsumed...)
		if Compare(c.Before.To, at("hello")) != 0 {
			t.Errorf("%+v", c.Before)
		}
	}
	left.merge(right, three)
	if fmt.Sprint(subsumed) != "[2]" {
		t.Errorf("%v", subsumed)
	}
	if res, err := right.Apply([]LogEntry{right.entry(RequestBatch{set("hello", "y")}, RequestBatch{set("hello", "z")})}); err != nil || len(res[0]) != 2 || res[0][1].Status != op.Moved {
		t.Errorf("%+v, %v", res, err)
	}
	var stream bytes.Buffer
	if _, err := left.Snapshot(&stream); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(left.store, 2); err == nil {
		t.Error("it is there again")
	}
	if err := Create(left.store, 2, at("hello"), op.Position{}); err == nil {
		t.Error("it was made again before it was cleared")
	}
	if by, err := ReservedBy(left.store, 1, at("hello"), op.Position{}); err != nil || by != 1 {
		t.Errorf("the subsumed range is reserved by %d, %v", by, err)
	}
	for range 2 {
		if err := clearTombstone(left.store, 2); err != nil {
			t.Fatal(err)
		}
	}
	if err := Create(left.store, 2, at("hello"), op.Position{}); err == nil {
		t.Error("it was made again")
	}
	if res := left.read(get("hello")); string(res.Value) != "x" {
		t.Errorf("%+v", res)
	}
	if by, err := ReservedBy(left.store, 9, at("hello"), op.Position{}); err != nil || by != 1 {
		t.Errorf("reserved by %d, %v", by, err)
	}
	if err := errors.Join(Destroy(left.store, 1), clearTombstone(left.store, 1)); err != nil {
		t.Fatal(err)
	}
	if err := Create(left.store, 2, at("hello"), op.Position{}); err == nil {
		t.Error("the subsumed partition was created again")
	}
}

// A slow snapshot for a frozen partition does not block other merges in the store.
func TestSlowSnapshotHoldsUpNoOtherMerge(t *testing.T) {
	left, right := pair(t, op.Position{Slot: 100})
	right.split(3, op.Position{Slot: 200}, three...)
	third := right.child(3)
	third.freeze(right)
	var stream bytes.Buffer
	if _, err := third.Snapshot(&stream); err != nil {
		t.Fatal(err)
	}
	r, w := io.Pipe()
	restored := make(chan error, 1)
	go func() { restored <- third.Restore(r) }()
	all := stream.Bytes()
	if _, err := w.Write(all[:len(all)-1]); err != nil {
		t.Fatal(err)
	}
	for h := left.store.MergeLock(3); h.TryLock(); time.Sleep(time.Millisecond) {
		h.Unlock()
	}
	right.freeze(left)
	if res := left.merge(right, three); !res.Done {
		t.Errorf("%+v", res)
	}
	if _, err := w.Write(all[len(all)-1:]); err != nil {
		t.Fatal(err)
	}
	_ = w.Close()
	if err := <-restored; err != nil {
		t.Fatal(err)
	}
}

// A snapshot for a frozen partition leaves alone the data that a merge may take at any moment, and
// changes nothing after the merge.
func TestSnapshotForAFrozenPartition(t *testing.T) {
	left, right := pair(t, at("hello"))
	right.one(set("hello", "x"))
	right.freeze(left)
	right.do(RequestBatch{set("hello", "z")})
	var stream bytes.Buffer
	if _, err := right.Snapshot(&stream); err != nil {
		t.Fatal(err)
	}
	frozen := right.State()
	b := left.store.NewBatch()
	defer b.Discard()
	stored, _, err := b.Get(storage.AppendCurrent(nil, op.Key([]byte("hello"))))
	if err != nil {
		t.Fatal(err)
	}
	anothers := storage.AppendCurrent(nil, op.Key([]byte("{hello}x")))
	b.Set(anothers, bytes.Clone(stored))
	if err := b.Commit(); err != nil {
		t.Fatal(err)
	}
	if err := right.Restore(bytes.NewReader(stream.Bytes())); err != nil || fmt.Sprint(right.State()) != fmt.Sprint(frozen) {
		t.Errorf("%+v, %v", right.State(), err)
	}
	snap := left.store.Snapshot()
	defer snap.Close()
	if _, exists, err := snap.Get(anothers); err != nil || !exists {
		t.Error("what may be another's by now was removed: ", err)
	}
	before := bits(t, left.store)
	left.merge(right, three)
	left.one(set("hello", "y"))
	if err := right.Restore(bytes.NewReader(stream.Bytes())); err != nil {
		t.Fatal(err)
	}
	if res := left.read(get("hello")); string(res.Value) != "y" || len(bits(t, left.store)) < len(before) {
		t.Errorf("%+v", res)
	}
	if _, err := Open(left.store, 2); err == nil {
		t.Error("it is there again")
	}
}

// A snapshot of the left partition lists the subsumed partitions and contains their data.
func TestSnapshotListsSubsumedPartitions(t *testing.T) {
	left, right := pair(t, at("hello"))
	right.one(set("hello", "x"))
	right.freeze(left)
	left.merge(right, three)
	var stream bytes.Buffer
	if _, err := left.Snapshot(&stream); err != nil {
		t.Fatal(err)
	}
	if s, err := ReadHeader(bytes.NewReader(stream.Bytes())); err != nil || len(s.Subsumed) != 1 || s.Subsumed[0].ID != 2 {
		t.Errorf("%+v, %v", s, err)
	}
	to := newReplica(t, op.Position{}, at("hello"))
	if err := to.Restore(bytes.NewReader(stream.Bytes())); err != nil {
		t.Fatal(err)
	}
	to.now = left.now
	if res := to.read(get("hello")); string(res.Value) != "x" {
		t.Errorf("%+v", res)
	}
}

// The list of children stays usable for stale routers: a merged child is dropped, and the children
// of a subsumed partition are added.
func TestMergeKeepsChildren(t *testing.T) {
	left, right := pair(t, op.Position{Slot: 100})
	right.split(3, op.Position{Slot: 200}, three...)
	right.freeze(left)
	left.merge(right, three)
	if c := left.State().Children; len(c) != 1 || c[0].ID != 3 || c[0].From.Slot != 200 {
		t.Errorf("%+v", c)
	}
	left.restart()
	if s := left.State(); len(s.Subsumed) != 1 || s.To.Slot != 200 {
		t.Errorf("%+v", s)
	}
}

// The encoding of the record is pinned. A partition that never took part in a merge keeps format 2.
func TestRecordBytes(t *testing.T) {
	s := State{Index: 5, Term: 2, Epoch: 3, From: op.Position{Slot: 3}, To: op.Position{Slot: 9, Name: []byte("x")}, Last: 77,
		Children: []Child{{4, op.Position{Slot: 9, Name: []byte("x")}, op.Position{}, 3}}}
	for i, want := range []string{"020502034d03000901780000000000000000000104030901780000", "030502034d03000901780000000000000000000104030901780000070b010803"} {
		if i == 1 {
			s.Frozen, s.Subsumed = Frozen{7, 11}, []Subsumed{{8, 3}}
		}
		got, err := decodeState(s.encode())
		if err != nil || fmt.Sprint(got) != fmt.Sprint(s) {
			t.Errorf("%+v became %+v, %v", s, got, err)
		}
		if is := fmt.Sprintf("%x", s.encode()); is != want {
			t.Errorf("%s, want %s", is, want)
		}
	}
}

// A merge takes the larger safe point, because GC may already have run up to it.
func TestMergeTakesTheLargerSafePoint(t *testing.T) {
	left, right := pair(t, at("hello"))
	right.one(&op.SafePoint{At: 900})
	right.freeze(left)
	left.merge(right, three)
	if s := left.State(); s.Safe != 900 || left.Safe() != 900 {
		t.Errorf("%d and %d", s.Safe, left.Safe())
	}
}

func TestOnlyAFrozenPartitionReportsItsUnfreeze(t *testing.T) {
	left, right := pair(t, at("a"))
	right.freeze(left)
	for _, want := range []bool{true, false} {
		reported := false
		right.OnRange = func(RangeChange) { reported = true }
		right.one(&op.Unfreeze{By: left.ID(), Left: left.Epoch(), Epoch: right.Epoch()})
		expectEqual(t, "reported", reported, want)
	}
}
