package proposal

import (
	"bytes"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Rejecting an operation keeps the bounds of the batches, which the request id counts. The results
// reach the original request, which can no longer be withdrawn.
func TestRejectingKeepsTheBatches(t *testing.T) {
	a, b, c := &op.Set{Key: []byte("a")}, &op.Set{Key: []byte("b")}, &op.Set{Key: []byte("c")}
	encode := func(first, second fsm.RequestBatch) []byte {
		return fsm.AppendBatch(fsm.AppendBatch(nil, first), second)
	}
	batches := []fsm.RequestBatch{{a}, {b, c}}
	p := Forwarded(batches, encode(batches[0], batches[1]), fsm.RequestID{Seq: 1})
	rejected := p.Rejecting(op.Again, func(o op.Op) bool { return o == b })
	want := encode(fsm.RequestBatch{a}, fsm.RequestBatch{&op.Reject{Status: op.Again}, c})
	if !bytes.Equal(rejected.Encoded, want) || rejected.RequestID != p.RequestID || p.Ops[1] != b {
		t.Errorf("the copy is encoded as %x, want %x; the original has %v", rejected.Encoded, want, p.Ops)
	}
	if p.Withdraw() {
		t.Error("the original was withdrawn although its copy can be proposed")
	}
	rejected.Finish(make([]op.Result, 3), nil)
	if results, err := p.Await(t.Context()); err != nil || len(results) != 3 {
		t.Errorf("the original has %d results and the error %v", len(results), err)
	}
}
