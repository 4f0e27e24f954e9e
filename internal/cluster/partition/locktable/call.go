package locktable

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Call is one attempt of a waiter. It is a write, which the table holds back until the waiter's turn and
// then proposes once, or a watch, which only reports that turn.
type Call struct {
	Acquire *op.LockAcquire
	// Preconditions run in one transaction with the Acquire of a write.
	Preconditions []op.Op
	// Waited is how long the owner has already waited, here or elsewhere. It determines the position.
	Waited time.Duration
	// Request is the request ID of a write from another node, and nil for any other call.
	Request *op.RequestID
	// Watch is set if nothing is to be proposed. The owner's next LockAcquire does not count as overtaking.
	Watch bool
	// OneEntry is set for a watch whose waiter can be granted the lock in one log entry. It is also woken early, when
	// the waiter before it gets the lock, so that a write can replace it in time.
	OneEntry bool
}

// call is a Call in the table. The table's mutex guards the fields below Call.
type call struct {
	Call
	ctx    context.Context
	then   func(op.Result, error) // nil once the call has ended
	stop   func() bool            // stops watching ctx
	waiter *waiter                // nil once the call is proposed or has ended
}

// gone reports whether the caller has left, as opposed to having run out of time.
func (c *call) gone() bool {
	return c.ctx.Err() != nil && !errors.Is(context.Cause(c.ctx), context.DeadlineExceeded)
}

func (c *call) needsTransaction() bool { return c.Watch && !c.OneEntry }

// end delivers the result, unless the call has ended.
func (c *call) end(res op.Result, err error) {
	then := c.then
	if then == nil {
		return
	}
	c.then, c.waiter = nil, nil
	if c.stop != nil {
		c.stop()
	}
	then(res, err)
}

// pending returns the request that proposes a write. Out of turn, it cannot add a holder.
func (c *call) pending(inTurn bool) *proposal.Pending {
	var o op.Op = c.Acquire
	if !inTurn {
		o = (*op.LockRenew)(c.Acquire)
	}
	if len(c.Preconditions) > 0 {
		o = &op.Multi{Ops: append(slices.Clip(c.Preconditions), o)}
	}
	p := proposal.New(fsm.RequestBatch{o})
	if id := c.Request; id != nil {
		p.RequestID = &fsm.RequestID{Incarnation: id.Incarnation, Slot: id.Slot, Seq: id.Seq}
	}
	return p
}

// WriteResult converts the log's result for the write of a Call to that of Table.Wait. A write that has
// not got the lock, or whose precondition or guard has failed, ends with op.Again.
func WriteResult(logged op.Result) op.Result {
	if logged.Done && len(logged.Sub) > 0 {
		logged = logged.Sub[len(logged.Sub)-1]
	}
	if logged.Status == op.OK && !logged.Done || logged.Status == op.GuardRefused {
		return op.Result{Status: op.Again}
	}
	return logged
}
