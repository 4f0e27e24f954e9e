package staging

import (
	"context"
	"errors"
	"testing"

	"kahuna/internal/op"
)

const now op.Timestamp = 100

// partitions holds the record of a transaction's second part, and notes the requests that it gets.
type partitions struct {
	part   op.Outcome
	readAt op.Timestamp
	sent   op.Op
}

func record(state op.TxnState) op.Outcome {
	return op.Outcome{Found: true, Txn: &state}
}

func (p *partitions) Now(context.Context, int) (op.Timestamp, error) { return now, nil }

func (p *partitions) ReadAt(_ context.Context, at op.Timestamp, _ []op.Op, _ bool) []op.Outcome {
	p.readAt = at
	return []op.Outcome{p.part}
}

// Do answers for a primary whose coordinator has aborted the transaction.
func (p *partitions) Do(_ context.Context, ops []op.Op) []op.Outcome {
	p.sent = ops[0]
	return []op.Outcome{record(op.TxnState{Status: op.TxnAborted})}
}

func primary(deadline op.Timestamp) *op.TxnState {
	anchors := []op.Name{op.Key([]byte("a")), op.Key([]byte("b"))}
	return &op.TxnState{Status: op.TxnStaging, At: 8, Deadline: deadline, Anchors: anchors}
}

func TestRecover(t *testing.T) {
	applied := record(op.TxnState{Status: op.TxnStaging, At: 9})
	for name, test := range map[string]struct {
		part     op.Outcome
		deadline op.Timestamp
		decides  bool
		at       op.Timestamp // Zero aborts.
	}{
		"all parts before the deadline":     {part: applied, deadline: now + 1, decides: true, at: 9},
		"all parts after the deadline":      {part: applied, deadline: now - 1, decides: true, at: 9},
		"a missing part at the deadline":    {deadline: now},
		"a missing part after the deadline": {deadline: now - 1, decides: true},
	} {
		p := &partitions{part: test.part}
		state, err := Recover(t.Context(), p, 5, primary(test.deadline))
		if err != nil || state.Status != op.TxnAborted {
			t.Errorf("%s: Recover returned %+v and %v, want the primary's record", name, state, err)
		}
		if p.readAt != now {
			t.Errorf("%s: the part was read at %d, want %d", name, p.readAt, now)
		}
		decision, decides := p.sent.(*op.DecideTxn)
		if decides != test.decides || decides && decision.At != test.at {
			t.Errorf("%s: Recover sent %T %+v", name, p.sent, p.sent)
		}
	}
}

// A part that cannot be read may exist, so it must not count as missing.
func TestRecoverDecidesNothingAfterAFailedRead(t *testing.T) {
	unreachable := errors.New("unreachable")
	for want, part := range map[error]op.Outcome{
		unreachable: {Err: unreachable},
		ErrRejected: {Result: op.Result{Status: op.Collected}},
	} {
		p := &partitions{part: part}
		_, err := Recover(t.Context(), p, 5, primary(now-1))
		if !errors.Is(err, want) || p.sent != nil {
			t.Errorf("Recover returned %v and sent %+v, want %v and no request", err, p.sent, want)
		}
	}
}
