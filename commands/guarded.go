package commands

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"kahuna/internal/cluster/router"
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
	p.require(op.V2, "IFHELD")
	g.held = &op.LockHeld{Name: p.qualify(p.name()), Token: op.Timestamp(p.positive(math.MaxInt64))}
	return true
}

// takeLease consumes the option LEASE, which attaches n, and reports whether it was next.
func (g *guards) takeLease(p *parser, n op.Name) bool {
	if g.attach != nil || !p.is("LEASE") {
		return false
	}
	p.require(op.V2, "LEASE")
	g.attach = &op.LeaseAttach{Member: op.Member{ID: takeLeaseID(p), Name: n}, Caller: p.s.leaseCaller()}
	return true
}

// request returns the request for a write under the guards.
func (g guards) request(write op.Op, reply replyFunc) request {
	return request{run: func(ctx context.Context, c *call) error {
		res, err := g.run(ctx, c, write)
		if err == nil {
			reply(c.w, replyInput{results: []op.Outcome{{Result: res}}})
		}
		return err
	}}
}

// run runs the guards and, unless it is nil, the write, atomically. If the lock is not held, the
// result is that of a failed condition.
func (g guards) run(ctx context.Context, c *call, write op.Op) (op.Result, error) {
	var ops []op.Op
	if g.held != nil {
		ops = append(ops, g.held)
	}
	if g.attach != nil {
		ops = append(ops, g.attach)
	}
	if write != nil {
		ops = append(ops, write)
	}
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

// provisionalTTL is how long a hold that LOCK ... WAIT ... LEASE was granted lasts if this node fails
// to attach it.
const provisionalTTL = 5 * time.Second

// leasedWait is a LOCK ... WAIT ... LEASE. The lock's leader grants a waiter without a transaction, so
// it cannot check the lease. It grants a provisional hold, which this node attaches before it replies
// or else releases.
type leasedWait struct {
	attach  op.LeaseAttach
	acquire op.LockAcquire // provisional
	ended   context.Context
	stop    func()
}

// beginLeasedWait checks the lease and starts to watch it. Unless it fails, the caller must call stop.
func (c *call) beginLeasedWait(ctx context.Context, o *op.LockAcquire) (*leasedWait, error) {
	w := &leasedWait{acquire: *o}
	w.acquire.TTLMilli = provisionalTTL.Milliseconds()
	w.attach = op.LeaseAttach{Member: op.Member{ID: o.Lease, Name: op.Holder(o.Name, o.Owner)}, Caller: c.s.leaseCaller(), Waits: true}
	w.ended, w.stop = c.s.h.lessor.Watch(o.Lease)
	if _, err := (guards{attach: &w.attach}).run(ctx, c, nil); err != nil {
		w.stop()
		return nil, err
	}
	return w, nil
}

// wait queues the provisional request until ctx or the lease ends.
func (w *leasedWait) wait(ctx context.Context, b Backend, done func(op.Outcome)) {
	ctx, cancel := context.WithCancel(ctx)
	unwatch := context.AfterFunc(w.ended, cancel)
	b.Wait(ctx, &w.acquire, func(out op.Outcome) {
		unwatch()
		w.stop()
		cancel()
		done(out)
	})
}

// finish converts the outcome of wait to that of the command.
func (w *leasedWait) finish(ctx context.Context, c *call, out op.Outcome) op.Outcome {
	o := &w.acquire
	if out.Err != nil || !out.Done {
		if w.ended.Err() != nil && !isUncertain(out.Err) {
			if out.Err = c.s.h.lessor.Finish(ctx, o.Lease); out.Err == nil {
				out.Err = c.s.h.limits.statusError(op.LeaseEnded, &w.attach)
			}
		}
		return out
	}
	renew := &op.LockRenew{Name: o.Name, Owner: o.Owner, Shared: o.Shared, Permits: o.Permits, Lease: o.Lease}
	res, err := guards{attach: &w.attach}.run(ctx, c, renew)
	if err == nil && !res.Done {
		err = fmt.Errorf("%w: the lock was granted, but lost before it was attached to lease %d", router.ErrTryAgain, o.Lease)
	}
	if err != nil && !isUncertain(err) {
		c.s.releaseGrant(ctx, o, &out.Result)
	}
	return op.Outcome{Result: res, Err: err}
}

func isUncertain(err error) bool { return errors.Is(err, router.ErrUncertain) }
