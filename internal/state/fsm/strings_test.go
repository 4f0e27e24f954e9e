package fsm

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/storetest"
)

// Small operations on a large string must not load it any number of times in one entry.
func TestWorkBudgetOfStrings(t *testing.T) {
	storetest.AllowLargeBatches(t)
	r := replicaAt(t, op.V3)
	key, other := []byte("bits"), []byte("other bits")
	for _, k := range [][]byte{key, other} {
		r.one(&op.Set{Key: k, Value: make([]byte, 4<<20)})
	}
	getBit := &op.BitFieldRead{Key: key, Accesses: []op.BitAccess{{Width: 1}}}
	clearBit := &op.BitField{Key: key, Accesses: []op.BitAccess{{Action: op.BitSet, Width: 1}}}
	count := &op.BitCount{Key: key, Range: op.BitRange{End: -1}}
	small := RequestBatch{&op.AppendTo{Key: []byte("small"), Value: []byte("x"), MaxBytes: 100}}
	for _, o := range []op.Op{getBit, clearBit, count, &op.BitPos{Key: key}, &op.SetRange{Key: key}} {
		expect(t, r.do(RequestBatch{o, o, o, o, o}, small), op.OK, op.OK, op.OK, op.OK, op.Again, op.OK)
	}
	repeat := func(ops ...op.Op) RequestBatch { return RequestBatch{&op.Multi{Ops: slices.Repeat(ops, 100)}} }
	expect(t, r.do(repeat(getBit, clearBit)), op.OK)
	expect(t, r.do(repeat(count)), op.TooLarge)
	expect(t, r.do(repeat(getBit, &op.BitFieldRead{Key: other})), op.TooLarge)
}

// The operations of one version share a copy of a string. Each command of a pipeline needs its own, and
// the value of a Set belongs to the log entry.
func TestStringIsCopiedOncePerVersion(t *testing.T) {
	r := replicaAt(t, op.V3)
	snap := r.store.Snapshot()
	defer snap.Close()
	var w mvcc.Working
	w.SetVersion(op.V3)
	w.Reset(snap, r.now+1)
	key := []byte("k")
	run := func(o op.Op) []byte {
		if res, err := RunOn(&w, o); err != nil || !res.Done {
			t.Fatalf("%T: %+v, %v", o, res, err)
		}
		return w.Pending(op.Key(key)).Value
	}
	given := run(set("k", "aaaa"))
	first := run(&op.SetRange{Key: key, Value: []byte("b"), MaxBytes: 100})
	second := run(&op.BitField{Key: key, Accesses: []op.BitAccess{{Action: op.BitSet, Width: 8, Offset: 8, Operand: 'c'}}})
	if &first[0] != &second[0] {
		t.Error("the second change has copied the string again")
	}
	w.EndCommand(1)
	w.BeginCommand(r.now + 2)
	third := run(&op.SetRange{Key: key, Offset: 2, Value: []byte("d"), MaxBytes: 100})
	if got := fmt.Sprintf("%s %s %s", given, second, third); got != "aaaa bcaa bcda" {
		t.Errorf("the versions are %s", got)
	}
}

func TestBitFieldReadLoadsOneChunk(t *testing.T) {
	storetest.AllowLargeBatches(t)
	const chunk, size = 512 << 10, 2<<20 - 100
	r := replicaAt(t, op.V3)
	padded := make([]byte, size+10)
	for i := range size {
		padded[i] = byte(i%251 + 1)
	}
	r.one(&op.Set{Key: []byte("k"), Value: padded[:size]})
	snap := r.store.Snapshot()
	defer snap.Close()
	for at, oneChunk := range map[uint64]bool{0: true, chunk - 2: true, chunk - 1: false, chunk: true, size - 1: true, size + 1: false} {
		reads := &countingReader{Reader: snap}
		res, err := Read(reads, mvcc.Latest, &op.BitFieldRead{Key: []byte("k"), Accesses: []op.BitAccess{{Width: 16, Offset: 8 * at}}})
		want := op.EncodeBitValues([]op.BitValue{{Value: int64(padded[at])<<8 | int64(padded[at+1])}})
		if err != nil || !slices.Equal(res.Value, want) || oneChunk && reads.bytes > chunk+100 {
			t.Errorf("byte %d: got %x, want %x, after reading %d bytes, error %v", at, res.Value, want, reads.bytes, err)
		}
	}
}
