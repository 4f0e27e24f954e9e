package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// split applies a Split in the next entry.
func (r *replica) split(child uint32, at op.Position, members ...Member) op.Result {
	r.t.Helper()
	e := r.entry(RequestBatch{&op.Split{Child: child, At: at, Epoch: r.State().Epoch}})
	e.Members, e.Member = members, true
	res, err := r.Apply([]LogEntry{e})
	if err != nil {
		r.t.Fatal(err)
	}
	return res[0][0]
}

// child opens a split child in its parent's store.
func (r *replica) child(id uint32) *replica {
	r.t.Helper()
	c := &replica{t: r.t, store: r.store, dir: r.dir, index: ChildIndex, now: r.now}
	c.open(id)
	return c
}

func at(key string) op.Position { return op.Position{Slot: op.Slot([]byte(key)), Name: []byte(key)} }

// border returns a split point: a key or the start of its slot.
func (l *load) border() op.Position {
	for {
		p := at(string(l.key()))
		if l.r.IntN(3) == 0 {
			p.Name = nil
		}
		if !IsEnd(p) {
			return p
		}
	}
}

// bits returns the stored keys and values of all data, including the expiry index.
func bits(t testing.TB, store *storage.Store) (all []string) {
	t.Helper()
	snap := store.Snapshot()
	defer snap.Close()
	err := snap.Scan(nil, nil, false, false, func(key, value []byte) (bool, error) {
		if k := storage.Kind(key[0]); k != storage.KindPartition && k != storage.KindFormat {
			all = append(all, fmt.Sprintf("%x=%x", key, value))
		}
		return true, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// After any history, a split leaves the stored keys unchanged. Each key belongs to one half, and
// the counters add up to the parent's.
func TestSplitKeepsEverything(t *testing.T) {
	for seed := range seeds(40) {
		rnd := rand.New(rand.NewPCG(seed, 60))
		r := newReplica(t, op.Position{}, op.Position{})
		l := &load{r: rnd, now: func() op.Timestamp { return r.now }}
		for range 60 {
			r.do(RequestBatch{l.any()})
		}
		before, stored := r.State(), bits(t, r.store)
		where := l.border()
		if res := r.split(2, where, Member{"a", true}); !res.Done || res.Rev != 2 {
			t.Fatalf("seed %d: at %v: %+v", seed, where, res)
		}
		if got := bits(t, r.store); fmt.Sprint(got) != fmt.Sprint(stored) {
			t.Fatalf("seed %d: what is stored has changed", seed)
		}
		c := r.child(2)
		both := []*replica{r, c}
		for _, half := range both {
			if s := half.State(); !s.Uncounted {
				t.Fatalf("seed %d: %+v", seed, s)
			}
			o, err := half.Recount()
			if err != nil {
				t.Fatal(err)
			}
			if rnd.IntN(2) == 0 { // writes between the count and its entry
				half.do(RequestBatch{l.any()}, RequestBatch{l.any()})
			}
			if res := half.one(o); !res.Done {
				t.Fatalf("seed %d: %+v", seed, res)
			}
			half.check(seed)
		}
		p, q := r.State(), c.State()
		if Compare(p.From, before.From) != 0 || Compare(p.To, where) != 0 || Compare(q.From, where) != 0 || Compare(q.To, before.To) != 0 {
			t.Fatalf("seed %d: %v of %v and %v", seed, before, p, q)
		}
		if p.Epoch != 2 || q.Epoch != 2 || q.Safe != before.Safe || q.Index < ChildIndex {
			t.Fatalf("seed %d: %+v and %+v", seed, p, q)
		}
		for _, k := range loadKeys {
			if p.Owns(k) == q.Owns(k) {
				t.Fatalf("seed %d: %q is in both or in none", seed, k)
			}
		}
	}
}

// check compares a partition's counters with its data.
func (r *replica) check(seed uint64) {
	r.t.Helper()
	snap := r.store.Snapshot()
	defer snap.Close()
	s := r.State()
	for sp := op.SpaceKey; int(sp) < spaces; sp++ {
		n, err := mvcc.CountCurrent(snap, sp, s.From, s.To)
		if err != nil {
			r.t.Fatal(err)
		}
		if n != s.Live[sp] || s.Uncounted {
			r.t.Errorf("seed %d: partition %d has %d names in space %d and counts %d", seed, r.ID(), n, sp, s.Live[sp])
		}
	}
	if n, err := countIntents(snap, s.From, s.To); err != nil || n != s.Intents {
		r.t.Errorf("seed %d: partition %d has %d intents and counts %d, %v", seed, r.ID(), n, s.Intents, err)
	}
}

// The same operations return the same results whether or not the partition is split halfway
// through.
func TestSplitChangesNoResult(t *testing.T) {
	for seed := range seeds(30) {
		rnd := rand.New(rand.NewPCG(seed, 61))
		whole, left := newReplica(t, op.Position{}, op.Position{}), newReplica(t, op.Position{}, op.Position{})
		l := &load{r: rnd, now: func() op.Timestamp { return whole.now }}
		where := l.border()
		var right *replica
		for i := range 80 {
			o := l.any()
			if o.Kind() == op.KindSafePoint {
				continue // it would apply to both partitions
			}
			if i == 40 {
				left.split(2, where)
				right = left.child(2)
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
				t.Fatalf("seed %d, %d: %#v: %+v in a half, %+v in the whole", seed, i, o, got, want)
			}
		}
	}
}

// A Split that does not match the partition's state at its log position is a no-op.
func TestSplitPreconditions(t *testing.T) {
	lo, hi := op.Position{Slot: 100}, op.Position{Slot: 200, Name: []byte("m")}
	r := newReplica(t, lo, hi)
	for what, o := range map[string]*op.Split{
		"at its beginning":   {Child: 2, At: lo, Epoch: 1},
		"at its end":         {Child: 2, At: hi, Epoch: 1},
		"before it":          {Child: 2, At: op.Position{Slot: 99, Name: []byte("x")}, Epoch: 1},
		"behind it":          {Child: 2, At: op.Position{Slot: 200, Name: []byte("n")}, Epoch: 1},
		"behind all slots":   {Child: 2, At: op.Position{Slot: op.Slots}, Epoch: 1},
		"of another epoch":   {Child: 2, At: op.Position{Slot: 150}, Epoch: 2},
		"with a meta child":  {Child: 0, At: op.Position{Slot: 150}, Epoch: 1},
		"of an earlier time": {Child: 2, At: op.Position{Slot: 150}, Epoch: 0},
	} {
		if res := r.one(o); res.Done || res.Status != op.OK || res.Rev != 1 {
			t.Errorf("%s: %+v", what, res)
		}
	}
	if s := r.State(); s.Epoch != 1 || s.RangeIndex != 0 || len(s.Children) != 0 {
		t.Errorf("%+v", s)
	}
	if res := r.one(&op.Fence{Epoch: 1}); !res.Done || res.Rev != 2 {
		t.Errorf("%+v", res)
	}
	if res := r.one(&op.Split{Child: 2, At: op.Position{Slot: 150}, Epoch: 1}); res.Done {
		t.Error("a split that was fenced off happened")
	}
	if res := r.split(2, op.Position{Slot: 150}); !res.Done {
		t.Errorf("%+v", res)
	}
	if res := r.one(&op.Recount{Epoch: 2, Live: make([]int64, spaces)}); res.Done {
		t.Error("what was counted before the split was taken")
	}
}

// After a split, even in the same entry, the parent rejects operations that touch any key of the
// child.
func TestKeysOfChildAreMoved(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.one(set("a", "1"))
	first, second := "a", "b"
	if Compare(at(first), at(second)) > 0 {
		first, second = second, first
	}
	e := r.entry(RequestBatch{&op.Split{Child: 2, At: at(second), Epoch: 1}}, RequestBatch{set(second, "x")}, RequestBatch{set(first, "y")},
		RequestBatch{&op.Multi{Ops: []op.Op{set(first, "z"), set(second, "z")}}})
	e.Member = true
	res, err := r.Apply([]LogEntry{e})
	if err != nil {
		t.Fatal(err)
	}
	expect(t, res[0], op.OK, op.Moved, op.OK, op.Moved)
	if res := r.read(get(second)); res.Status != op.Moved {
		t.Errorf("%+v", res)
	}
	if res := r.child(2).one(set(second, "w")); res.Status != op.OK {
		t.Errorf("%+v", res)
	}
	if c := r.State().Children; len(c) != 1 || c[0].ID != 2 || Compare(c[0].From, at(second)) != 0 || c[0].Epoch != 2 {
		t.Errorf("%+v", c)
	}
}

// The state of a split survives a restart, and its positions do not alias the log entry.
func TestSplitSurvivesARestart(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	r.one(&op.SafePoint{At: 900})
	r.split(7, at("hello"), Member{"n1", true}, Member{"n2", false})
	want := r.State()
	r.restart()
	if got := r.State(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("%+v became %+v", want, got)
	}
	snap := r.store.Snapshot()
	defer snap.Close()
	record, found, err := LoadSplitRecord(snap, 7)
	if err != nil || !found || record.Parent != 1 || fmt.Sprint(record.Members) != "[{n1 true} {n2 false}]" {
		t.Errorf("%+v, %v, %v", record, found, err)
	}
	if c := r.child(7); c.Safe() != 900 {
		t.Errorf("the safe point is %d", c.Safe())
	}
}

// A node that is not a member at the time of the split gets no replica of the child. The child's
// range stays reserved until its data is cleared.
func TestSplitReplayedByNonMember(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	var children []uint32
	r.OnRange = func(c RangeChange) { children = append(children, c.Children...) }
	r.one(set("hello", "x"))
	e := r.entry(RequestBatch{&op.Split{Child: 2, At: at("hello"), Epoch: 1}})
	if _, err := r.Apply([]LogEntry{e}); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(r.store, 2); err == nil || fmt.Sprint(children) != "[2]" {
		t.Errorf("it has a replica of the child, %v", children)
	}
	if err := Create(r.store, 3, at("hello"), op.Position{}); !errors.Is(err, ErrRangeReserved) {
		t.Errorf("%v", err)
	}
	if err := clearTombstone(r.store, 2); err != nil {
		t.Fatal(err)
	}
	if err := Create(r.store, 2, at("hello"), op.Position{}); err != nil {
		t.Error(err)
	}
}

// Two replicas in a store never reserve the same key.
func TestRangeReservations(t *testing.T) {
	r := newReplica(t, op.Position{Slot: 10}, op.Position{Slot: 20})
	for i, c := range []struct {
		from, to op.Position
		want     error
	}{
		{op.Position{}, op.Position{}, ErrRangeReserved},
		{op.Position{Slot: 15}, op.Position{Slot: 16}, ErrRangeReserved},
		{op.Position{Slot: 19, Name: []byte("z")}, op.Position{}, ErrRangeReserved},
		{op.Position{}, op.Position{Slot: 10, Name: []byte("a")}, ErrRangeReserved},
		{op.Position{}, op.Position{Slot: 10}, nil},
		{op.Position{Slot: 20}, op.Position{}, nil},
	} {
		if err := Create(r.store, uint32(50+i), c.from, c.to); !errors.Is(err, c.want) {
			t.Errorf("%v to %v: %v, want %v", c.from, c.to, err, c.want)
		}
	}
	if err := CreateEmpty(r.store, 9, op.Position{Slot: 12}, op.Position{Slot: 13}); !errors.Is(err, ErrRangeReserved) {
		t.Errorf("%v", err)
	}
}

// An uninitialised replica owns nothing.
func TestEmptyReplicaOwnsNothing(t *testing.T) {
	from := newReplica(t, op.Position{}, op.Position{})
	from.one(set("a", "1"))
	var stream bytes.Buffer
	if _, err := from.Snapshot(&stream); err != nil {
		t.Fatal(err)
	}
	to := newReplicaOf(t, 9, op.Position{Slot: 1}, op.Position{Slot: 2})
	if err := CreateEmpty(to.store, 1, op.Position{Slot: 2}, op.Position{}); err != nil {
		t.Fatal(err)
	}
	to.open(1)
	if res := to.read(&op.Count{Space: op.SpaceKey, From: op.Position{Slot: 2}}); res.Status != op.Moved {
		t.Errorf("%+v", res)
	}
	if s, err := ReadHeader(bytes.NewReader(stream.Bytes())); err != nil || !IsEnd(s.From) || !IsEnd(s.To) {
		t.Errorf("%v to %v, %v", s.From, s.To, err)
	}
	if by, err := ReservedBy(to.store, 1, op.Position{}, op.Position{}); err != nil || by != 9 {
		t.Errorf("reserved by %d, %v", by, err)
	}
	if err := to.Restore(bytes.NewReader(stream.Bytes())); err != nil {
		t.Fatal(err)
	}
	if s := to.State(); s.Empty || !s.Owns([]byte("a")) {
		t.Errorf("%+v", s)
	}
}

func TestRecordOfAnUnknownFormat(t *testing.T) {
	record := new(State).encode()
	for _, format := range []byte{recordFormat - 1, recordFormatMerged, 200} {
		if _, err := decodeState(append([]byte{format}, record[1:]...)); err == nil {
			t.Errorf("a record of format 2 was read as format %d", format)
		}
	}
}

func clearTombstone(store *storage.Store, id uint32) error {
	_, err := Clear(store, id)
	return err
}

func TestRecordKeepsTheLatestChildren(t *testing.T) {
	r := replicaAt(t, op.V3)
	expectEqual(t, "a split beyond the last slot", r.split(2, op.Position{Slot: op.Slots}).Done, false)
	for i := range uint32(childrenMax + 1) {
		r.split(2+i, op.Position{Slot: uint16(100 - i)})
	}
	if children := r.State().Children; len(children) != childrenMax || children[0].ID != 3 {
		t.Errorf("the children are %v", children)
	}
	again := r.entry(RequestBatch{&op.Split{Child: 2, At: op.Position{Slot: 1}, Epoch: r.Epoch()}})
	if _, err := r.Apply([]LogEntry{again}); err == nil {
		t.Error("a split has replaced an existing partition")
	}
}

func TestReservedByIgnoresMetaAndSubsumed(t *testing.T) {
	r, _ := pair(t, at("a"))
	r.must(Create(r.store, Meta, op.Position{}, op.Position{}))
	for subsumed, want := range map[uint32]uint32{2: 1, 9: 2} {
		by, err := ReservedBy(r.store, 1, op.Position{}, op.Position{}, Subsumed{ID: subsumed})
		r.must(err)
		expectEqual(t, subsumed, by, want)
	}
}

func TestMissingOrDamagedSplitRecord(t *testing.T) {
	rows := &rowList{rows: []storetest.Pair{{Key: storage.AppendPartition(nil, 2, whatSplitRecord), Value: []byte{stateFormat}}}}
	for id, want := range map[uint32]error{1: nil, 2: mvcc.ErrDamaged} {
		if _, found, err := LoadSplitRecord(rows, id); found || !errors.Is(err, want) {
			t.Errorf("partition %d: found %v, error %v, want %v", id, found, err, want)
		}
	}
}
