package commands

import (
	"context"
	"math"

	"kahuna/internal/op"
)

// guards are the options IFHELD and LEASE of a write. Each is nil if it was not given.
type guards struct {
	held   *op.LockHeld
	attach *op.LeaseAttach
}

func (g *guards) any() bool { return g.held != nil || g.attach != nil }

// takeIfHeld consumes the option IFHELD and reports whether it was next.
func (g *guards) takeIfHeld(p *parser) bool {
	if g.held != nil || !p.is("IFHELD") {
		return false
	}
	g.held = &op.LockHeld{Name: p.qualify(p.name()), Token: op.Timestamp(p.positive(math.MaxInt64))}
	return true
}

// takeLease consumes the option LEASE, which attaches n, and reports whether it was next.
func (g *guards) takeLease(p *parser, n op.Name) bool {
	if g.attach != nil || !p.is("LEASE") {
		return false
	}
	g.attach = &op.LeaseAttach{Member: op.Member{ID: takeLeaseID(p), Name: n}, Caller: p.s.leaseCaller()}
	return true
}

// request returns the request for a write under the guards.
func (g guards) request(write op.Op, reply replyFunc) request {
	return request{lease: &leaseHooks{guarded: &guardedWrite{g, write, reply}}, run: func(ctx context.Context, c *call) error {
		res, err := g.run(ctx, c, write)
		if err == nil {
			reply(c.w, replyInput{results: []op.Outcome{{Result: res}}})
		}
		return err
	}}
}

// appendOps appends the guards and, unless it is nil, the write.
func (g guards) appendOps(ops []op.Op, write op.Op) []op.Op {
	if g.held != nil {
		ops = append(ops, g.held)
	}
	if g.attach != nil {
		ops = append(ops, g.attach)
	}
	if write != nil {
		ops = append(ops, write)
	}
	return ops
}

// run runs the operations of appendOps atomically. If the lock is not held, the result is that of a
// failed condition.
func (g guards) run(ctx context.Context, c *call, write op.Op) (op.Result, error) {
	ops := g.appendOps(nil, write)
	at, res, err := c.runGuarded(ctx, ops)
	if err == nil && res.Status == op.LeaseFull { // Stale attachments may fill the lease.
		if err = c.s.h.lessor.Prune(ctx, g.attach.ID); err == nil {
			at, res, err = c.runGuarded(ctx, ops)
		}
	}
	if err == nil && res.Status == op.LeaseEnded {
		err = c.awaitLeaseEnd(ctx, g.attach.ID, &res)
	}
	if err == nil && res.Status != op.OK {
		err = c.s.h.limits.statusError(res.Status, at)
	}
	return res, err
}

// runGuarded runs operations atomically. It returns the guard that failed, or else the last
// operation, and its result.
func (c *call) runGuarded(ctx context.Context, ops []op.Op) (at op.Op, res op.Result, err error) {
	if c.inTxn {
		for _, at = range ops {
			out := c.doMetered(ctx, []op.Op{at}, 0)[0]
			if res, err = out.Result, out.Err; err != nil || !res.Done {
				break
			}
		}
		return at, res, err
	}
	results, done, err := c.s.h.lessor.Write(ctx, ops)
	if err != nil || done {
		return ops[len(ops)-1], lastOf(results), err
	}
	for i := range results {
		if op.Is(ops[i], op.Guard) && results[i].Status != op.OK {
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
