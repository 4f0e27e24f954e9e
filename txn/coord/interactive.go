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
	ctx      context.Context
	cancel   context.CancelFunc
	timer    *time.Timer

	mu         sync.Mutex   // guards the fields below; held only briefly
	busy       bool         // the caller is in Step or Commit
	committing bool         // Commit has started, and has its own time limit
	ended      error        // why the transaction ended; nil while it is open
	committed  op.Timestamp // the commit timestamp, if ended is errCommitted
	freed      bool
	tx         *tx // nil if read-only; owned by the caller while busy
}

// Begin starts an interactive transaction.
func (c *Coordinator) Begin(ctx context.Context, o BeginOptions) (*Tx, error) {
	if o.Timeout == 0 {
		o.Timeout = min(c.o.Timeout, c.o.TimeoutMax)
	}
	if o.Timeout > c.o.TimeoutMax {
		return nil, fmt.Errorf("%w: the timeout of a transaction is too large (limit %d ms)", router.ErrTooLarge, c.o.TimeoutMax.Milliseconds())
	}
	t, err := c.begin(ctx)
	if err != nil {
		return nil, err
	}
	x := &Tx{c: c, start: t.start, at: t.start}
	if o.ReadOnly {
		x.at = cmp.Or(o.AsOf, t.start)
		if x.at > t.start {
			return nil, fmt.Errorf("%w: timestamp %d is in the future", router.ErrFuture, x.at)
		}
		x.readOnly = readOnly{&snapshot{router: c.router, at: x.at}}
	} else {
		t.interactive = true
		x.tx = t
		if o.Pessimistic {
			t.locks = newLockSet(t, o.Timeout)
		}
	}
	x.ctx, x.cancel = context.WithCancel(c.ctx)
	if err := c.txns.add(x, o.Timeout, c.o.OpenMax); err != nil {
		x.cancel()
		return nil, err
	}
	return x, nil
}

// readOnly is a snapshot that rejects writes.
type readOnly struct{ *snapshot }

// Do reads at the snapshot's timestamp.
func (r readOnly) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	for _, o := range ops {
		if !o.ReadOnly() {
			return slices.Repeat([]op.Outcome{{Err: ErrReadOnly}}, len(ops))
		}
	}
	return r.snapshot.Do(ctx, ops)
}

// Snapshot returns the initial snapshot timestamp. It equals Start for a read-write transaction.
func (x *Tx) Snapshot() op.Timestamp { return x.at }

// Start returns the transaction ID, which Status accepts.
func (x *Tx) Start() op.Timestamp { return x.start }

// Step runs fn in the transaction. If fn returns an error, its writes are undone and the
// transaction continues. Only ErrConflict and the timeout end the transaction.
func (x *Tx) Step(ctx context.Context, fn func(d Doer) error) error {
	if err := x.enter(false); err != nil {
		return err
	}
	defer x.leave()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(x.ctx, cancel)()
	err := x.run(ctx, fn)
	if over := x.over(); over != nil {
		return over
	}
	if errors.Is(err, ErrConflict) {
		x.end(fmt.Errorf("%w, and was rolled back: run it again from BEGIN", ErrConflict))
		return x.over()
	}
	return err
}

func (x *Tx) run(ctx context.Context, fn func(d Doer) error) error {
	if x.readOnly != nil {
		return fn(boundDoer{ctx, x.readOnly})
	}
	x.tx.set.beginStep()
	err := fn(boundDoer{ctx, x.tx})
	if err == nil {
		err = x.tx.err
	}
	if err == nil {
		err = x.tx.flushBuffer(ctx)
	}
	if err != nil {
		x.tx.set.undoStep(errors.Is(err, errTooLarge))
		x.tx.err = nil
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
// transaction. Only after router.ErrUncertain may it have committed, which Status reports.
func (x *Tx) Commit(ctx context.Context) (at op.Timestamp, err error) {
	if err := x.enter(true); err != nil {
		return 0, err
	}
	defer x.leave()
	at = x.at
	if x.tx != nil {
		err = x.tx.checkNewHolds(ctx)
		if err == nil {
			at, err = x.tx.commit(ctx)
		}
	}
	x.mu.Lock()
	x.ended = cmp.Or(err, errCommitted) // This overrides a concurrent call of end.
	x.committed = at
	x.mu.Unlock()
	x.cancel()
	return at, err
}

// errCommitted is the cause recorded for a transaction that ended by committing.
var errCommitted = errors.New("coord: the transaction is committed")

// Rollback ends the transaction without effect. It never blocks, and does nothing if the
// transaction has ended.
func (x *Tx) Rollback() { x.end(ErrRolledBack) }

// enter marks the transaction busy, or returns the reason why it has ended.
func (x *Tx) enter(commit bool) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.ended != nil {
		return x.ended
	}
	x.busy, x.committing = true, commit
	return nil
}

func (x *Tx) leave() {
	x.mu.Lock()
	x.busy = false
	x.mu.Unlock()
	x.free()
}

func (x *Tx) over() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.ended
}

// end ends the transaction unless it has already ended. The timeout does not interrupt a Commit in
// progress.
func (x *Tx) end(cause error) {
	x.mu.Lock()
	if x.ended != nil || x.committing && errors.Is(cause, ErrTimedOut) {
		x.mu.Unlock()
		return
	}
	x.ended = cause
	x.mu.Unlock()
	x.cancel()
	x.free()
}

// free releases the resources of an ended transaction once the caller has left Step or Commit.
func (x *Tx) free() {
	x.mu.Lock()
	if x.ended == nil || x.busy || x.freed {
		x.mu.Unlock()
		return
	}
	x.freed = true
	t, cause := x.tx, x.ended
	x.tx = nil
	x.mu.Unlock()
	end := outcome{wrote: t != nil && t.set.writes > 0}
	if cause == errCommitted {
		end.Status = committedAt(x.committed)
	} else if !errors.Is(cause, router.ErrUncertain) {
		end.Status = aborted
	}
	if t != nil {
		t.locks.release()
	}
	x.c.txns.remove(x, end)
	if end.Status == aborted && end.wrote && t.resolved == nil {
		// Only this node knows that the transaction cannot commit any more. Record that for
		// TXNSTATUS on other nodes.
		x.c.background(func(ctx context.Context) {
			x.c.do(ctx, &op.PushTxn{Txn: x.start, Primary: op.TxnPrimary(x.start), Abort: true})
		})
	}
}
