package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// BeginOptions configure an interactive transaction. The zero value means optimistic and
// read-write.
type BeginOptions struct {
	Pessimistic bool
	ReadOnly    bool
	AsOf        op.Timestamp  // snapshot of a read-only transaction; 0 means now
	Timeout     time.Duration // 0 means Options.Timeout
}

// Tx is an interactive transaction, which its caller drives with calls of Step. It is for use by one
// goroutine, but its timeout or Coordinator.Close may end it at any time. The caller must call
// Commit or Rollback.
type Tx struct {
	c        *Coordinator
	start    op.Timestamp // transaction ID
	at       op.Timestamp // initial snapshot timestamp
	readOnly Doer         // set only for a read-only transaction
	// ctx interrupts a Step when the transaction ends. Its cause is the first reason for that.
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer

	mu    sync.Mutex // held during Step and Commit
	tx    *tx        // nil after the end
	ended error      // why the transaction has ended; nil while it is open
}

// Begin starts an interactive transaction.
func (c *Coordinator) Begin(ctx context.Context, o BeginOptions) (*Tx, error) {
	// The majority's pace lags, so it may later confirm a slowdown that this node sees now.
	longest := c.defaultTimeout(false)
	timeout := func() time.Duration { return cmp.Or(o.Timeout, min(c.defaultTimeout(o.Pessimistic), longest)) }
	if o.Timeout > c.o.TimeoutMax {
		return nil, fmt.Errorf("%w: the timeout of a transaction is too large (limit %d ms)", router.ErrTooLarge, c.o.TimeoutMax.Milliseconds())
	}
	t, err := c.begin(ctx)
	if err != nil {
		return nil, err
	}
	t.interactive, t.defersHolds = true, true
	x := &Tx{c: c, start: t.start, at: t.start, tx: t}
	if o.ReadOnly {
		x.at = cmp.Or(o.AsOf, t.start)
		x.readOnly = &snapshot{router: c.router, assert: t.assert, at: x.at}
	} else if o.Pessimistic {
		t.locks = &lockSet{t: t}
	}
	if x.at > t.start {
		return nil, inFuture(x.at)
	}
	x.ctx, x.cancel = context.WithCancelCause(context.Background())
	if err := c.txns.add(x, timeout, c.o.OpenMax); err != nil {
		return nil, err
	}
	return x, nil
}

// defaultTimeout returns the timeout of a transaction that sets none. Others wait out that of a pessimistic one if its
// client hangs.
func (c *Coordinator) defaultTimeout(pessimistic bool) time.Duration {
	contention := c.router.Pace().Contention()
	if pessimistic {
		contention = c.router.Pace().MajorityContention()
	}
	return min(c.o.Timeout+contention, c.o.TimeoutMax)
}

// Snapshot returns the initial snapshot timestamp. It equals Start for a read-write transaction.
func (x *Tx) Snapshot() op.Timestamp { return x.at }

// Start returns the transaction ID, which Status accepts.
func (x *Tx) Start() op.Timestamp { return x.start }

// Step runs fn in the transaction. If fn returns an error, its writes are undone and the
// transaction continues. Only ErrConflict and the timeout end the transaction.
func (x *Tx) Step(ctx context.Context, fn func(d Doer) error) error {
	x.mu.Lock()
	defer x.leave()
	if x.ctx.Err() == nil {
		err := x.run(ctx, fn)
		if errors.Is(err, ErrConflict) {
			x.cancel(x.tx.explain(err))
		}
		if x.ctx.Err() == nil {
			return err
		}
	}
	return x.finish(context.Cause(x.ctx), aborted)
}

func (x *Tx) run(ctx context.Context, fn func(d Doer) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(x.ctx, cancel)()
	if x.readOnly != nil {
		return fn(boundDoer{ctx, x.readOnly})
	}
	t := x.tx
	t.locks.noteBusy()
	defer t.locks.noteIdle()
	t.set.beginStep()
	err := fn(boundDoer{ctx, t})
	if err == nil {
		err = t.flush(ctx)
	}
	if err != nil {
		t.set.undoStep(errors.Is(err, errTooLarge))
		t.err = nil
	}
	return err
}

// boundDoer is a Doer whose calls are cancelled when the transaction ends.
type boundDoer struct {
	ctx context.Context
	d   Doer
}

// Do runs operations in the transaction.
func (w boundDoer) Do(_ context.Context, ops []op.Op) []op.Outcome { return w.d.Do(w.ctx, ops) }

// Commit applies the transaction's writes at the timestamp that it returns. Any error ends the
// transaction. Only after router.ErrUncertain may it have committed, which Status reports. The timeout
// does not interrupt Commit, which has a time limit of its own.
func (x *Tx) Commit(ctx context.Context) (at op.Timestamp, err error) {
	x.mu.Lock()
	defer x.leave()
	if x.ctx.Err() != nil {
		return 0, x.finish(context.Cause(x.ctx), aborted)
	}
	at = x.at
	if x.readOnly == nil {
		x.tx.locks.noteBusy()
		at, err = x.tx.commitInteractive(ctx)
	} else {
		err = x.tx.repeatAssertions(ctx)
	}
	switch {
	case err == nil:
		_ = x.finish(errCommitted, committedAt(at))
		return at, nil
	case errors.Is(err, router.ErrUncertain):
		return 0, x.finish(err, Status{})
	case errors.Is(err, ErrConflict):
		err = x.tx.explain(err)
		if ended, ok := errors.AsType[*NotHeldError](x.tx.repeatAssertions(ctx)); ok { // A retry could not succeed.
			err = ended
		}
	}
	return 0, x.finish(err, aborted)
}

// explain returns one cause of a conflict, completed by what only the coordinator knows.
func (t *tx) explain(conflict error) error {
	e, ok := errors.AsType[*commit.ConflictError](conflict)
	switch {
	case !ok:
		return ErrConflict
	case e.Cause == commit.Expired:
		first := t.set.firstExpiry()
		if i := slices.IndexFunc(t.set.order, func(n *name) bool { return n.record.ExpireAt == first }); i >= 0 {
			return commit.Conflict(commit.Expired, t.set.order[i].id)
		}
	case e.Cause != commit.HoldEnded && t.locks != nil && len(t.locks.preempted) > 0:
		return commit.Conflict(commit.Preempted, t.locks.preempted...)
	case len(e.Names) > 0 && e.Names[0].Space == op.SpaceKey && t.set.find(e.Names[0]) == nil:
		return commit.Conflict(e.Cause) // The key is in a scanned range, and the client may not be allowed to see it.
	}
	return e
}

// errCommitted is returned for a transaction that is used after its commit.
var errCommitted = errors.New("coord: the transaction is committed")

// Rollback ends the transaction without effect. It never blocks, and does nothing if the transaction has ended.
func (x *Tx) Rollback() { x.abort(ErrRolledBack) }

// abort ends the transaction unless it has ended. During Step and Commit it leaves that to them.
func (x *Tx) abort(cause error) {
	x.cancel(cause)
	if x.mu.TryLock() {
		defer x.mu.Unlock()
		_ = x.finish(context.Cause(x.ctx), aborted)
	}
}

// leave releases x.mu, and completes an abort that has found it locked.
func (x *Tx) leave() {
	x.mu.Unlock()
	if x.ctx.Err() != nil {
		x.abort(nil)
	}
}

// finish records the outcome and releases the resources, unless the transaction has ended. It returns why the
// transaction has ended. The caller holds x.mu.
func (x *Tx) finish(cause error, s Status) error {
	t := x.tx
	if t == nil {
		return x.ended
	}
	x.tx, x.ended = nil, cause
	x.cancel(cause)
	t.locks.release()
	x.c.txns.remove(x, outcome{Status: s, wrote: t.set.writes > 0})
	if s == aborted && t.set.writes > 0 && t.resolved == nil {
		// Only this node knows that the transaction cannot commit any more. Record that for
		// TXNSTATUS on other nodes.
		x.c.background(func(ctx context.Context) {
			x.c.do(ctx, &op.PushTxn{Txn: x.start, Primary: op.TxnPrimary(x.start), Abort: true})
		})
	}
	return cause
}
