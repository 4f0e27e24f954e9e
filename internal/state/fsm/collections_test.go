package fsm

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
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
