package router

import (
	"context"
	"errors"
	"fmt"

	"kahuna/internal/base/memory"
	"kahuna/internal/op"
)

// An operation on a large collection may need more pages than a log entry or a response can hold.
// The partition then rejects it with op.Oversized, and the later writes of its batch with op.Again.
// The router postpones all operations that have not run, hands the oversized one to the transaction
// coordinator, and then continues. That keeps the order within each partition.

// OversizedFunc runs one operation outside the state machine. at is as for ReadAt, or mvcc.Latest.
type OversizedFunc func(ctx context.Context, at op.Timestamp, o op.Op) op.Outcome

// OnOversized sets the function that runs oversized operations. Without one they fail.
func (r *Router) OnOversized(f OversizedFunc) { r.oversized.Store(&f) }

// errPostponed is the interim outcome of an operation that must wait for an earlier one.
var errPostponed = errors.New("an earlier operation must run first")

// runStep runs operations. With a meter, it defers the rest once the results reach stepBytes.
func (r *Router) runStep(ctx context.Context, at op.Timestamp, ops []op.Op, how mode) []op.Outcome {
	out := r.runInPartitions(ctx, at, ops, how)
	for {
		var index []int
		var rest []op.Op
		for i := range out {
			if out[i].Status == op.Oversized {
				out[i] = r.runOversized(ctx, at, ops[i])
			} else if out[i].Err == errPostponed {
				index, rest = append(index, i), append(rest, ops[i])
			}
		}
		if len(rest) == 0 || how == inOrder {
			return out
		}
		if stepFull(ctx, outcomeBytes(out)) {
			for _, i := range index {
				out[i].Err = ErrDeferred
			}
			return out
		}
		for k, end := range r.runInPartitions(ctx, at, rest, how) {
			out[index[k]] = end
		}
	}
}

// runOversized charges the pages that the operation reads to the meter until it has finished.
func (r *Router) runOversized(ctx context.Context, at op.Timestamp, o op.Op) op.Outcome {
	f := r.oversized.Load()
	if f == nil {
		return op.Outcome{Err: fmt.Errorf("%w: the operation on key %q does not fit into a log entry", ErrTooLarge, o.Target().Key)}
	}
	if m := meterOf(ctx); m != nil {
		defer m.Account.Set(memory.Reply, m.Account.Held(memory.Reply))
		ctx = WithMeter(ctx, &Meter{Account: m.Account})
	}
	return (*f)(ctx, at, o)
}
