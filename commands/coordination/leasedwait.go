package coordination

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
)

// provisionalTTL is how long a hold granted to LOCK ... WAIT ... LEASE lasts if this node fails to
// attach it.
const provisionalTTL = 5 * time.Second

// leasedWait is a LOCK ... WAIT ... LEASE. The lock's leader grants a waiter without a transaction,
// so it cannot check the lease. It grants a provisional hold, which this node attaches before it
// replies or else releases.
type leasedWait struct {
	attach  op.LeaseAttach
	acquire op.LockAcquire // provisional
	ended   context.Context
	stop    func()
}

// beginLeasedWait checks the lease and starts to watch it. Unless it fails, wait must follow.
func beginLeasedWait(ctx context.Context, c *command.Call, o *op.LockAcquire) (*leasedWait, error) {
	w := &leasedWait{acquire: *o}
	w.acquire.TTLMilli = provisionalTTL.Milliseconds()
	w.attach = op.LeaseAttach{Member: op.Member{ID: o.Lease, Name: op.Holder(o.Name, o.Owner)}, Caller: c.Host.Caller(), Waits: true}
	w.ended, w.stop = c.Lessor.Watch(o.Lease)
	if _, err := (command.Preconditions{Attach: &w.attach}).Run(ctx, c, nil); err != nil {
		w.stop()
		return nil, err
	}
	return w, nil
}

// wait queues the provisional request until ctx or the lease ends.
func (w *leasedWait) wait(ctx context.Context, b command.Backend, slice wait.Slice, done func(op.Outcome)) {
	ctx, cancel := context.WithCancel(ctx)
	unwatch := context.AfterFunc(w.ended, cancel)
	b.Wait(ctx, &w.acquire, slice, func(out op.Outcome) {
		unwatch()
		w.stop()
		cancel()
		done(out)
	})
}

// finish converts the outcome of wait to that of the command.
func (w *leasedWait) finish(ctx context.Context, c *command.Call, out op.Outcome) op.Outcome {
	o := &w.acquire
	if out.Err != nil || !out.Done {
		if w.ended.Err() != nil && !isUncertain(out.Err) {
			out.Err = c.Lessor.Finish(ctx, o.Lease)
			if out.Err == nil {
				out.Err = c.Limits.StatusError(op.LeaseEnded, &w.attach)
			}
		}
		return out
	}
	renew := new(op.LockRenew(*o))
	renew.TTLMilli = 0
	// This node may stall until the provisional hold has expired and the owner has a new one.
	renew.Token, renew.Replace = op.Timestamp(out.Int), false
	res, err := command.Preconditions{Attach: &w.attach}.Run(ctx, c, renew)
	if err == nil && !res.Done {
		err = fmt.Errorf("%w: the lock was granted, but lost before it was attached to lease %d", router.ErrTryAgain, o.Lease)
	}
	if err != nil && !isUncertain(err) {
		releaseGrant(ctx, c, o, &out.Result)
	}
	return op.Outcome{Result: res, Err: err}
}

func isUncertain(err error) bool { return errors.Is(err, router.ErrUncertain) }
