package coordination

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/base/yield"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// awaitLock executes LOCK ... WAIT.
func awaitLock(ctx context.Context, c *command.Call, l wait.Lock, pre command.Preconditions, timeout time.Duration) (*command.Wait, error) {
	o, backend := l.Acquire, c.Backend
	l.Client = cpugate.ClientOf(ctx)
	w := &command.Wait{Timeout: timeout, Grants: true, Slice: l.Keep}
	w.Begin = func(ctx context.Context, done func(op.Outcome)) { backend.Wait(ctx, l, done) }
	var leased *leasedWait
	if o.Lease != 0 {
		var err error
		leased, err = beginLeasedWait(ctx, c, l, pre)
		if leased == nil {
			return nil, err
		}
		w.Begin, w.Timeout = leased.wait, max(timeout-time.Since(leased.began), min(timeout, queuedMin))
	}
	w.Finish = func(ctx context.Context, c *command.Call, out op.Outcome) error {
		if out.Err == nil && out.Done {
			if err := c.Host.Reauthorize(); err != nil {
				if !releaseGrant(ctx, c, o, &out.Result) {
					err = fmt.Errorf("%w: the lock was granted, but the user may no longer acquire it; release it with UNLOCK", router.ErrUncertain)
				}
				out = op.Outcome{Err: err}
			}
		} else if leased != nil {
			out = leased.explain(ctx, c, out)
		}
		r := command.One(o, command.ReplyIntOrNil)
		r.Write(ctx, c, []op.Outcome{out}, 0)
		return nil
	}
	yield.Times(1) // let a client that is about to release the lock run first
	return w, nil
}

// releaseGrant releases a grant that the client will not get, but not a hold that the owner already had. It
// returns false if the hold may remain, because the release has failed or the hold was renewed meanwhile.
func releaseGrant(ctx context.Context, c *command.Call, o *op.LockAcquire, grant *op.Result) bool {
	return grant.Found || c.Backend.Do(ctx, []op.Op{op.ReleaseGrant(o, grant)})[0].Done
}

// queuedMin is the time in the queue that a wait keeps if its first write has taken all of its timeout.
const queuedMin = time.Second

// leasedWait is a LOCK ... WAIT ... LEASE. Its first write checks the lease, and acquires the lock if
// that is free. Otherwise it waits until the lease ends at the latest.
type leasedWait struct {
	lock  wait.Lock
	call  *command.Call
	pre   command.Preconditions
	began time.Time
	ended context.Context
	stop  func()
}

// beginLeasedWait starts to watch the lease and makes the first write. If it returns a leasedWait,
// wait must follow. Otherwise it has written the reply or returns an error.
func beginLeasedWait(ctx context.Context, c *command.Call, l wait.Lock, pre command.Preconditions) (*leasedWait, error) {
	o := l.Acquire
	w := &leasedWait{lock: l, call: c, pre: pre, began: time.Now()}
	w.pre.Attach = new(*pre.Attach)
	w.pre.Attach.Waits = true
	w.lock.Preconditions, w.lock.Attach = w.pre.AppendOps(nil, nil), w.attach
	w.ended, w.stop = c.Lessor.Watch(o.Lease)
	grant, err := w.tryAcquire(ctx)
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

// tryAcquire checks the lease and returns the result of the acquisition, which does not overtake waiters. It
// leaves the acquisition to the queue in two cases. A later slice of a wait may have a position there. And
// transactions that contend for the lock would delay each other and its holder.
func (w *leasedWait) tryAcquire(ctx context.Context) (op.Result, error) {
	c, o := w.call, w.lock.Acquire
	if w.lock.Waited > 0 {
		if marked, err := c.Lessor.Announces(ctx, w.pre.Attach, w.pre.Holder); marked || err != nil {
			return op.Result{}, err // An earlier slice has made the write.
		}
		return op.Result{}, w.markLease(ctx)
	}
	if res, err := w.pre.Run(ctx, c, o); !errors.Is(err, coord.ErrConflict) {
		return res, err
	}
	return op.Result{}, w.markLease(ctx)
}

// markLease checks the lease, and records that it has a waiter.
func (w *leasedWait) markLease(ctx context.Context) error {
	_, err := w.pre.Run(ctx, w.call, nil)
	return err
}

// wait waits until ctx or the lease ends.
func (w *leasedWait) wait(ctx context.Context, done func(op.Outcome)) {
	ctx, cancel := context.WithCancel(ctx)
	unwatch := context.AfterFunc(w.ended, cancel)
	w.lock.Waited += time.Since(w.began) // The duration of the first write must not change the order.
	w.call.Backend.Wait(ctx, w.lock, func(out op.Outcome) {
		unwatch()
		w.stop()
		cancel()
		done(out)
	})
}

// attach is wait.Lock.Attach.
func (w *leasedWait) attach(ctx context.Context, o op.Op) op.Outcome {
	res, err := w.pre.Run(ctx, w.call, o)
	if errors.Is(err, coord.ErrConflict) {
		err = fmt.Errorf("%w: other transactions are changing the lock or lease %d", router.ErrTryAgain, w.pre.Attach.ID)
	}
	return op.Outcome{Result: res, Err: err}
}

// explain replaces the outcome of a wait without a grant if the lease has ended.
func (w *leasedWait) explain(ctx context.Context, c *command.Call, out op.Outcome) op.Outcome {
	if w.ended.Err() == nil || errors.Is(out.Err, router.ErrUncertain) {
		return out
	}
	out.Err = c.Lessor.Finish(ctx, w.pre.Attach.ID)
	if out.Err == nil {
		out.Err = c.Limits.StatusError(op.LeaseEnded, w.pre.Attach)
	}
	return out
}
