package proposal

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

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

// A request is either withdrawn or proposed, and only a withdrawn one certainly changes nothing.
func TestAbandonedRequestIsUncertainOnceProposed(t *testing.T) {
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	withdrawn, proposed := pending(1, 0), pending(1, 0)
	if _, err := withdrawn.Await(gone); !errors.Is(err, ErrNotLeader) {
		t.Errorf("a queued request: %v", err)
	}
	if left := DropWithdrawn([]*Pending{withdrawn, proposed}); len(left) != 1 || left[0] != proposed {
		t.Fatalf("%d requests are proposed", len(left))
	}
	if _, err := proposed.Await(gone); !errors.Is(err, ErrUncertain) {
		t.Errorf("a proposed request: %v", err)
	}
	if !finished(withdrawn) || finished(proposed) {
		t.Error("only the withdrawn request has ended")
	}
}

func finished(p *Pending) bool {
	select {
	case <-p.Done():
		return true
	default:
		return false
	}
}

// The copy is proposed in place of the request, so the request can no longer be withdrawn after it is made.
func TestRejectingTakesOverTheStage(t *testing.T) {
	for _, withdrawFirst := range []bool{false, true} {
		p := New(fsm.RequestBatch{&op.Set{}})
		if withdrawFirst {
			p.Withdraw()
		}
		c := p.Rejecting(op.Again, func(op.Op) bool { return false })
		if p.Withdraw() {
			t.Error("a request was withdrawn although its copy is proposed")
		}
		if proposed := len(DropWithdrawn([]*Pending{c})) == 1; proposed == withdrawFirst {
			t.Errorf("withdrawn: %v, proposed: %v", withdrawFirst, proposed)
		}
	}
}

func TestRequestCanRefuseItsTimestamp(t *testing.T) {
	plain, accepting, refusing := pending(1, 0), pending(1, 0), pending(1, 0)
	accepting.AcceptsTimestamp = func(ts op.Timestamp, _, _ time.Time) bool { return ts == 7 }
	refusing.AcceptsTimestamp = func(ts op.Timestamp, _, _ time.Time) bool { return ts != 7 }
	left := DropRefusing([]*Pending{plain, refusing, accepting}, 7, time.Time{}, time.Time{})
	if _, err := refusing.Result(); !slices.Equal(left, []*Pending{plain, accepting}) || !errors.Is(err, ErrTimestampRefused) || finished(accepting) {
		t.Errorf("%d requests are left, and the refusing one has %v", len(left), err)
	}
}

func TestEveryOperationGetsATimestamp(t *testing.T) {
	if none, three := pending(0, 0).Timestamps(), pending(3, 0).Timestamps(); none != 1 || three != 3 {
		t.Errorf("%d timestamps without operations, %d for three", none, three)
	}
}
