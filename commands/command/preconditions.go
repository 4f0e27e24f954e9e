package command

import (
	"context"
	"fmt"
	"math"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Preconditions are the options IFHELD, LEASE and HOLDER of a write. Each is nil if it was not given.
type Preconditions struct {
	Held   *op.LockHeld
	Attach *op.LeaseAttach
	Holder *op.LeaseHeld
}

func (pre *Preconditions) Any() bool {
	return pre.Held != nil || pre.Attach != nil || pre.Holder != nil
}

// TakeIfHeld consumes the option IFHELD and reports whether it was next.
func (pre *Preconditions) TakeIfHeld(p *Parser) bool {
	if pre.Held != nil || !p.Is("IFHELD") {
		return false
	}
	pre.Held = &op.LockHeld{Name: p.Qualify(p.Name()), Token: op.Timestamp(p.Positive(math.MaxInt64))}
	return true
}

// TakeLease consumes the option LEASE, which attaches n, and reports whether it was next.
func (pre *Preconditions) TakeLease(p *Parser, n op.Name) bool {
	if pre.Attach != nil || !p.Is("LEASE") {
		return false
	}
	pre.Attach = &op.LeaseAttach{ID: TakeLeaseID(p), Name: n, Caller: p.Host.Caller()}
	return true
}

// Request returns the request for a write under the preconditions.
func (pre Preconditions) Request(write op.Op, reply ReplyFunc) Request {
	return Request{Lease: &LeaseHooks{conditional: true}, Run: func(ctx context.Context, c *Call) error {
		res, err := pre.Run(ctx, c, write)
		if err == nil {
			reply(c.W, ReplyInput{Results: []op.Outcome{{Result: res}}})
		}
		return err
	}}
}

// AppendOps appends the preconditions and, unless it is nil, the write.
func (pre Preconditions) AppendOps(ops []op.Op, write op.Op) []op.Op {
	if pre.Held != nil {
		ops = append(ops, pre.Held)
	}
	if pre.Attach != nil {
		ops = append(ops, pre.Attach)
	}
	if pre.Holder != nil {
		ops = append(ops, pre.Holder)
	}
	if write != nil {
		ops = append(ops, write)
	}
	return ops
}

// Run runs the operations of AppendOps atomically. If the lock is not held, the result is that of a
// failed condition.
func (pre Preconditions) Run(ctx context.Context, c *Call, write op.Op) (op.Result, error) {
	ops := pre.AppendOps(nil, write)
	at, res, err := c.runConditional(ctx, ops)
	if err == nil && res.Status == op.LeaseFull { // Stale attachments may fill the lease.
		if err = c.Lessor.Prune(ctx, pre.Attach.ID); err == nil {
			at, res, err = c.runConditional(ctx, ops)
		}
	}
	if err == nil && res.Status == op.LeaseEnded {
		err = c.AwaitLeaseEnd(ctx, pre.Attach.ID, &res)
	}
	if err == nil && res.Status == op.LeaseFull && c.InTxn { // Like the other limits of a transaction, this ends EXEC or the script.
		err = fmt.Errorf("%w: the transaction is too large (lease %d would have more than %d keys and locks); use another lease",
			router.ErrTooLarge, pre.Attach.ID, op.LeaseNamesMax)
	}
	if err == nil && res.Status != op.OK {
		err = c.Limits.StatusError(res.Status, at)
	}
	return res, err
}

// runConditional runs operations atomically. It returns the precondition that failed, or else the last
// operation, and its result.
func (c *Call) runConditional(ctx context.Context, ops []op.Op) (at op.Op, res op.Result, err error) {
	if c.InTxn {
		for _, at = range ops {
			out := c.doMetered(ctx, []op.Op{at}, 0)[0]
			if res, err = out.Result, out.Err; err != nil || !res.Done {
				break
			}
		}
		return at, res, err
	}
	results, done, err := c.Lessor.Write(ctx, ops)
	last := len(ops) - 1
	if err != nil {
		c.NoteChanges(ops[last:], []op.Outcome{{Err: err}})
		return nil, op.Result{}, err
	}
	if done {
		c.NoteChanges(ops[last:], []op.Outcome{{Result: results[last]}})
		return ops[last], results[last], nil
	}
	for i := range results {
		if op.Is(ops[i], op.Precondition) && results[i].Status != op.OK {
			return ops[i], results[i], nil
		}
	}
	return ops[0], op.Result{}, nil
}

func TakeLeaseID(p *Parser) op.LeaseID { return op.LeaseID(p.Positive(math.MaxInt64)) }

// LeaseHooks let a command share a batch with others, although it needs more than one operation.
type LeaseHooks struct {
	// conditional is set, together with Request.Run, for a write of a key with LEASE or IFHELD.
	conditional bool
	// Applied runs between the operation and the reply. Its error replaces the reply.
	Applied func(ctx context.Context, c *Call, res *op.Result) error
	// RefusedInTxn, if set, is the reply in a transaction.
	RefusedInTxn string
	// OutsideTxn, if set, replaces the request unless that is part of a transaction.
	OutsideTxn *Request
	// IfParted, if set, replaces the request if a split has separated the names of its operation.
	IfParted *Request
}

// AwaitLeaseEnd waits until the names of a lease are released if res shows that it is sealed. A
// transaction would still see them on its snapshot, so it conflicts.
func (c *Call) AwaitLeaseEnd(ctx context.Context, id op.LeaseID, res *op.Result) error {
	switch {
	case !res.Found || res.Done:
		return nil
	case c.InTxn:
		return coord.ErrConflict
	}
	return c.Lessor.Finish(ctx, id)
}

// IsConditional reports whether the request is a write of a key with LEASE or IFHELD.
func (r *Request) IsConditional() bool { return r.Lease != nil && r.Lease.conditional }

// UsesLessor reports whether the request needs the lessor of its client's node.
func (r *Request) UsesLessor() bool { return r.Lease != nil && !r.Lease.conditional }
