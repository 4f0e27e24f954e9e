package fsm

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// replicaAt returns an empty replica at a cluster version.
func replicaAt(t *testing.T, v op.ClusterVersion) *replica {
	r := newReplica(t, op.Position{}, op.Position{})
	r.index++
	data := AppendEntry(nil, &Entry{Version: v, Term: testTerm, First: r.now})
	if _, err := r.Apply([]LogEntry{{Index: r.index, Term: testTerm, Data: data}}); err != nil {
		t.Fatal(err)
	}
	return r
}

// An operation that exceeds the work budget changes nothing and does not reject the writes of others.
// Version 2 has no budget.
func TestWorkBudget(t *testing.T) {
	longtest.SkipIfShort(t)
	const length = 200_000
	key := []byte("list")
	search := &op.ListFind{Key: key, Element: []byte("missing"), Rank: 1}
	remove := &op.ListRemove{Key: key, Element: []byte("missing")}
	pop := &op.ListPop{Key: key, Count: 1}
	fill := func(r *replica) {
		for range length / 2000 {
			expect(t, r.do(RequestBatch{&op.ListPush{Key: key, Elements: slices.Repeat([][]byte{{'x'}}, 2000)}}), op.OK)
		}
	}
	old := replicaAt(t, op.V2)
	fill(old)
	expect(t, old.do(RequestBatch{search, remove}), op.OK, op.OK)

	r := replicaAt(t, op.V3)
	fill(r)
	for _, c := range []struct {
		large op.Op
		want  op.Status
	}{
		{search, op.Oversized},
		{remove, op.Oversized},
		{&op.GetRaw{Key: key, Values: true}, op.Oversized},
		{&op.Multi{Ops: []op.Op{pop, remove}}, op.TooLarge},
		{&op.Multi{Ops: slices.Repeat([]op.Op{pop}, 20_000)}, op.TooLarge},
	} {
		expect(t, r.do(RequestBatch{c.large}, RequestBatch{set("other", "1")}, RequestBatch{pop}), c.want, op.OK, op.Again)
	}
	if got := r.read(&op.Length{Key: key, Type: op.TypeList}); got.Collection().Len != length {
		t.Errorf("the list has %d elements, want %d", got.Collection().Len, length)
	}
	expect(t, r.do(RequestBatch{pop, pop}), op.OK, op.OK)
}

// countingReader counts the bytes that it returns.
type countingReader struct {
	mvcc.Reader
	bytes int
}

func (c *countingReader) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := c.Reader.Get(key)
	c.bytes += len(value)
	return value, ok, err
}

// FLUSHDB deletes hundreds of keys in one entry, whatever their size.
func TestDeleteDoesNotReadTheValue(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.one(set("k", fmt.Sprintf("%0100000d", 1)))
	snap := r.store.Snapshot()
	defer snap.Close()
	for _, wantOld := range []bool{false, true} {
		var w mvcc.Working
		reads := &countingReader{Reader: snap}
		w.SetVersion(op.V3)
		w.Reset(reads, r.now+1)
		res, err := RunOn(&w, &op.Delete{Key: []byte("k"), WantOld: wantOld})
		if err != nil || !res.Done || reads.bytes > 1000 != wantOld {
			t.Errorf("WantOld %v: Done %v after reading %d bytes, error %v", wantOld, res.Done, reads.bytes, err)
		}
	}
}

func TestWhichOperationsSpendBudget(t *testing.T) {
	key := []byte("string")
	for _, rules := range []op.ClusterVersion{op.V2, op.V3} {
		r := replicaAt(t, rules)
		r.one(&op.Set{Key: key, Value: make([]byte, 5000)})
		for _, c := range []struct {
			o      op.Op
			spends bool
		}{{pushPaged("list"), true}, {&op.BitCount{Key: key}, true}, {&op.Set{Key: key}, false}} {
			r.one(c.o)
			if spent := r.applier.budget != (collection.Budget{}); spent != (c.spends && rules == op.V3) {
				t.Errorf("version %s: a %T left the budget at %+v", rules, c.o, r.applier.budget)
			}
		}
	}
}

func TestOnlyPagedOperationsAreOversized(t *testing.T) {
	value, push := make([]byte, ResultBytesMax+1), pushPaged("list")
	largest := ResultBytesMax - op.ResultSize(&op.Result{})
	for what, c := range map[string]struct {
		rules           op.ClusterVersion
		o               op.Op
		result, written int
		err             error
		want            bool
	}{
		"no room":                 {op.V2, push, 0, 0, mvcc.ErrNoRoom, true},
		"no room at version 1":    {op.V1, push, 0, 0, mvcc.ErrNoRoom, false},
		"no room for a string":    {op.V2, set("a", ""), 0, 0, mvcc.ErrNoRoom, false},
		"the largest result":      {op.V2, push, largest, 0, nil, false},
		"a larger result":         {op.V2, push, largest + 1, 0, nil, true},
		"large writes":            {op.V2, push, 0, EntryWriteBytesMax, nil, true},
		"large writes and damage": {op.V2, push, 0, EntryWriteBytesMax, mvcc.ErrDamaged, false},
	} {
		var a applier
		a.next.Version = c.rules
		a.work.Reset(&rowList{}, 1)
		if _, err := a.work.Put(c.o.Target(), mvcc.Record{Value: value[:c.written]}); err != nil {
			t.Fatal(err)
		}
		expectEqual(t, what, a.oversized(c.o, &op.Result{Value: value[:c.result]}, c.err), c.want)
	}
}

// Every read of a collection returns its elements and not its head, or no value if none is wanted.
func TestReadsReturnWholeCollections(t *testing.T) {
	r, key := replicaAt(t, op.V3), []byte("list")
	r.buildChangeIndex(func() {})
	r.one(pushPaged("list"))
	r.one(pushPaged("list"))
	expectEqual(t, "a revision", len(r.read(&op.GetRaw{Key: key, AtRev: 1, Values: true}).Value), 1+pagedBytes)
	expectEqual(t, "no value", len(r.read(&op.GetRaw{Key: key}).Value), 0)
	expectEqual(t, "a change", len(r.read(&op.Changes{Space: op.SpaceKey, Limit: 9}).Items[1].Value), 1+2*pagedBytes)
	snap := r.store.Snapshot()
	defer snap.Close()
	res, err := ScanPartitions(snap, r.now, &op.Scan{Space: op.SpaceKey, ByName: true, Values: true}, []Part{{Machine: r.Machine}})
	r.must(err)
	expectEqual(t, "an ordered scan", len(res.Items[0].Value), 1+2*pagedBytes)

	r.one(&op.ListSet{Key: key, Element: []byte("short")})
	past := r.readAt(mvcc.Latest, &op.GetRaw{Key: key, AtRev: 1, Values: true})
	expectEqual(t, "a revision whose page was deleted", len(past.Value), 1+pagedBytes)
}
