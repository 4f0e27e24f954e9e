package command

import (
	"context"
	"math"

	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Guards are the options IFHELD and LEASE of a write. Each is nil if it was not given.
type Guards struct {
	Held   *op.LockHeld
	Attach *op.LeaseAttach
}

func (g *Guards) Any() bool { return g.Held != nil || g.Attach != nil }

// TakeIfHeld consumes the option IFHELD and reports whether it was next.
func (g *Guards) TakeIfHeld(p *Parser) bool {
	if g.Held != nil || !p.Is("IFHELD") {
		return false
	}
	g.Held = &op.LockHeld{Name: p.Qualify(p.Name()), Token: op.Timestamp(p.Positive(math.MaxInt64))}
	return true
}

// TakeLease consumes the option LEASE, which attaches n, and reports whether it was next.
func (g *Guards) TakeLease(p *Parser, n op.Name) bool {
	if g.Attach != nil || !p.Is("LEASE") {
		return false
	}
	g.Attach = &op.LeaseAttach{Member: op.Member{ID: TakeLeaseID(p), Name: n}, Caller: p.Host.Caller()}
	return true
}

// Request returns the request for a write under the guards.
func (g Guards) Request(write op.Op, reply ReplyFunc) Request {
	return Request{Lease: &LeaseHooks{guarded: &GuardedWrite{g, write, reply}}, Run: func(ctx context.Context, c *Call) error {
		res, err := g.Run(ctx, c, write)
		if err == nil {
			reply(c.W, ReplyInput{Results: []op.Outcome{{Result: res}}})
		}
		return err
	}}
}

// AppendOps appends the guards and, unless it is nil, the write.
func (g Guards) AppendOps(ops []op.Op, write op.Op) []op.Op {
	if g.Held != nil {
		ops = append(ops, g.Held)
	}
	if g.Attach != nil {
		ops = append(ops, g.Attach)
	}
	if write != nil {
		ops = append(ops, write)
	}
	return ops
}

// Run runs the operations of AppendOps atomically. If the lock is not held, the result is that of a
// failed condition.
func (g Guards) Run(ctx context.Context, c *Call, write op.Op) (op.Result, error) {
	ops := g.AppendOps(nil, write)
	at, res, err := c.runGuarded(ctx, ops)
	if err == nil && res.Status == op.LeaseFull { // Stale attachments may fill the lease.
		if err = c.Lessor.Prune(ctx, g.Attach.ID); err == nil {
			at, res, err = c.runGuarded(ctx, ops)
		}
	}
	if err == nil && res.Status == op.LeaseEnded {
		err = c.AwaitLeaseEnd(ctx, g.Attach.ID, &res)
	}
	if err == nil && res.Status != op.OK {
		err = c.Limits.StatusError(res.Status, at)
	}
	return res, err
}

// runGuarded runs operations atomically. It returns the guard that failed, or else the last
// operation, and its result.
func (c *Call) runGuarded(ctx context.Context, ops []op.Op) (at op.Op, res op.Result, err error) {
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
	if err != nil || done {
		return ops[len(ops)-1], lastOf(results), err
	}
	for i := range results {
		if op.Is(ops[i], op.Precondition) && results[i].Status != op.OK {
			return ops[i], results[i], nil
		}
	}
	return ops[0], op.Result{}, nil
}

func lastOf(results []op.Result) op.Result {
	if len(results) == 0 {
		return op.Result{}
	}
	return results[len(results)-1]
}

func TakeLeaseID(p *Parser) op.LeaseID { return op.LeaseID(p.Positive(math.MaxInt64)) }

// LeaseHooks let a command share a batch with others, although it needs more than one operation.
type LeaseHooks struct {
	// guarded is set, together with Request.Run, for a write of a key with LEASE or IFHELD.
	guarded *GuardedWrite
	// Applied runs between the operation and the reply. Its error replaces the reply.
	Applied func(ctx context.Context, c *Call, res *op.Result) error
	// refusedInTxn, if set, is the reply in a transaction.
	RefusedInTxn string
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

// GuardedWrite is a write of a key with LEASE or IFHELD.
type GuardedWrite struct {
	Guards
	Write op.Op
	Reply ReplyFunc
}

func (r *Request) GuardedWrite() *GuardedWrite {
	if r.Lease == nil {
		return nil
	}
	return r.Lease.guarded
}
