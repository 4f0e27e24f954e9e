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
	"kahuna/txn/coord"
)

// interimTTL is how long a hold granted to LOCK ... WAIT ... LEASE lasts if this node fails to
// attach it.
const interimTTL = 5 * time.Second

// leasedWait is a LOCK ... WAIT ... LEASE. Its first write checks the lease, and acquires the lock if
// that is free. Otherwise it queues an interim request. If the lease is in the lock's partition, the
// leader attaches the hold in the entry of the grant. If not, it grants an interim hold, which this
// node attaches before it replies or else releases.
type leasedWait struct {
	attach  op.LeaseAttach
	acquire op.LockAcquire // interim
	began   time.Time
	ended   context.Context
	stop    func()
}

// beginLeasedWait starts to watch the lease and makes the first write. If it returns a leasedWait,
// wait must follow. Otherwise it has written the reply or returns an error.
func beginLeasedWait(ctx context.Context, c *command.Call, o *op.LockAcquire, slice wait.Slice) (*leasedWait, error) {
	w := &leasedWait{acquire: *o, began: time.Now()}
	w.acquire.TTLMilli = interimTTL.Milliseconds()
	w.attach = op.LeaseAttach{Member: op.Member{ID: o.Lease, Name: op.Holder(o.Name, o.Owner)}, Caller: c.Host.Caller(), Waits: true}
	w.ended, w.stop = c.Lessor.Watch(o.Lease)
	grant, err := w.tryAcquire(ctx, c, o, slice)
	if err == nil && !grant.Done {
		return w, nil
	}
	w.stop()
	switch {
	case err != nil:
		return nil, err
	case clientGone(c)():
		releaseGrant(ctx, c, o, &grant)
		return nil, command.ErrClientGone
	}
	c.ReplyTo(ctx, &grant, command.ReplyIntOrNil)
	return nil, nil
}

// tryAcquire checks the lease and returns the result of o, which does not overtake waiters. It leaves
// o to the queue in two cases. A later slice of a wait may have a position or a grant there. And
// transactions that contend for the lock would delay each other and its holder.
func (w *leasedWait) tryAcquire(ctx context.Context, c *command.Call, o *op.LockAcquire, slice wait.Slice) (op.Result, error) {
	pre := command.Preconditions{Attach: &w.attach}
	if slice.Waited == 0 && !c.Lessor.Writing(o.Target()) {
		if res, err := pre.Run(ctx, c, o); !errors.Is(err, coord.ErrConflict) {
			return res, err
		}
	}
	_, err := pre.Run(ctx, c, nil)
	return op.Result{}, err
}

// wait queues the interim request until ctx or the lease ends.
func (w *leasedWait) wait(ctx context.Context, b command.Backend, slice wait.Slice, done func(op.Outcome)) {
	ctx, cancel := context.WithCancel(ctx)
	unwatch := context.AfterFunc(w.ended, cancel)
	slice.Waited += time.Since(w.began) // The duration of the first write must not change the order.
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
		if (w.ended.Err() != nil || out.Status == op.LeaseEnded) && !isUncertain(out.Err) {
			out.Err = c.Lessor.Finish(ctx, o.Lease)
			if out.Err == nil {
				out.Err = c.Limits.StatusError(op.LeaseEnded, &w.attach)
			}
		}
		return out
	}
	if wait.Attached(o, &out.Result) {
		return out
	}
	renew := new(op.LockRenew(*o))
	renew.TTLMilli = 0
	// This node may stall until the interim hold has expired and the owner has a new one.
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
