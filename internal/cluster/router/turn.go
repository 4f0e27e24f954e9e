package router

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/op"
)

// Turns lets writers take turns with pessimistic transactions; see keyqueue/turns.go. Every write path uses Run, which
// alone makes and ends reservations.
type Turns struct{ r *Router }

// Turns returns the router's Turns.
func (r *Router) Turns() Turns { return Turns{r} }

// WritersWait reports whether pessimistic locks hold up other writers.
func (r *Router) WritersWait() bool { return r.writerWait > 0 }

// Attempt says how an attempt of a writer has ended. The zero value means that it has written, or has failed.
type Attempt struct {
	// Locked asks for another attempt once none of Claims, which are all names that the writer changes, is locked.
	Locked bool
	Claims []op.Name
	// Unchanged is set if the writer has changed nothing because of what it has found, as after a failed condition. Its
	// client will probably read and write again.
	Unchanged bool
	// Work is the time that the client has spent on an Unchanged attempt, or 0 if that is unknown.
	Work time.Duration
}

// Wait describes the wait before an attempt. It is zero for the first one.
type Wait struct {
	Waited bool
	Took   time.Duration
	Err    error // If it is not nil, the names may still be locked.
}

// Run calls attempt until it is not Locked. A wait can take seconds, so each attempt must repeat the checks on which
// its write depends.
func (t Turns) Run(ctx context.Context, attempt func(Wait) Attempt) {
	u := turn{r: t.r}
	last := attempt(Wait{})
	for last.Locked {
		asked := time.Now()
		err := u.await(ctx, last.Claims)
		last = attempt(Wait{Waited: true, Took: time.Since(asked), Err: err})
	}
	u.endAfter(u.retryWindow(last))
}

// turn is the state of one writer in Turns.Run.
type turn struct {
	r        *Router
	began    time.Time       // of the first await
	waited   time.Duration   // in all calls of await that have met a lock
	grace    time.Duration   // the op.PessimisticLock.GraceMilli of the transactions that it has last met
	allowed  time.Duration   // by which the waits have extended the request timeout
	attended bool            // whether the client was connected during a grace
	reserved []op.WriterTurn // the last request for each reservation
}

const (
	// turnTTL is how long a reservation outlives its node, in addition to the majority's time for a commit and the time
	// that the writer's attempts have taken. Nothing renews it during an attempt, so a writer that is stuck loses it.
	turnTTL = time.Second
	// turnPoll is how long one request waits.
	turnPoll = turnTTL / 2
	// turnBytesMax limits the names of one request.
	turnBytesMax = 256 << 10
	// A writer that has changed nothing keeps its turn for as long as it has waited, within these bounds.
	retryWindowMin = 20 * time.Millisecond
	retryWindowMax = 250 * time.Millisecond
)

var errTurnInterrupted = fmt.Errorf("%w: the write was interrupted while it waited for a pessimistic transaction"+Unchanged, ErrTryAgain)

// ErrWriterLeft ends a write whose client has disconnected during the grace of a transaction. The writer must make no
// further attempt.
var ErrWriterLeft = fmt.Errorf("%w: the client closed its connection while the write waited for a pessimistic transaction"+Unchanged, ErrTryAgain)

// await reserves names in place of the earlier ones, and returns when none is locked. It takes the locks away once the
// writer has waited for Config.WriterWait and the grace of their transactions in total.
func (u *turn) await(caller context.Context, names []op.Name) error {
	ctx, cancel := context.WithCancel(u.r.ctx) // The limits on the client's reads do not apply.
	defer cancel()
	defer context.AfterFunc(caller, cancel)()
	u.endAfter(0)
	u.divide(names)
	asked, earlier := time.Now(), u.waited
	u.began = cmp.Or(u.began, asked)
	for after := op.TxnID(0); ; {
		patience := u.patience(writerOf(caller))
		u.allow(caller, patience)
		holder, err := u.ask(ctx, after, patience-u.waited)
		after = max(after, holder)
		if after != 0 {
			u.waited = earlier + time.Since(asked)
		}
		switch {
		case caller.Err() != nil:
			return errTurnInterrupted
		case u.clientLeft(caller):
			return ErrWriterLeft
		case err != nil || holder == 0:
			return err
		}
	}
}

// patience returns how long the writer waits in total.
func (u *turn) patience(w *Writer) time.Duration {
	if !w.grace.Load() {
		return u.r.writerWait
	}
	return u.r.writerWait + u.grace
}

// clientLeft reports whether the client has disconnected during a grace, of this write or of an
// earlier one, or after Writer.ExpectResend. A client that has closed its connection earlier, as a shell pipe
// does, expects the write to take effect.
func (u *turn) clientLeft(ctx context.Context) bool {
	w := writerOf(ctx)
	if (u.attended || w.mayResend.Load()) && cpugate.ClientOf(ctx).Gone() {
		w.left.Store(true)
	}
	inGrace := u.waited >= u.r.writerWait+turnPoll && u.grace > turnPoll
	u.attended = u.attended || inGrace && !cpugate.ClientOf(ctx).Gone()
	return w.left.Load()
}

// allow extends the request timeout, which does not cover the time for which the writer may wait.
func (u *turn) allow(ctx context.Context, patience time.Duration) {
	if pass := pace.ContextOf(ctx); pass != nil && patience > u.allowed {
		pass.Extend(pass.Left() + patience - u.allowed)
		u.allowed = patience
	}
}

// divide prepares the reservations for names.
func (u *turn) divide(names []op.Name) {
	const nameBytes = 16
	for _, part := range chunk.ByID(names, u.r.Partition) {
		for some := range chunk.ByWeight(part, turnBytesMax, func(n op.Name) int { return nameBytes + len(n.Key) }) {
			u.reserved = append(u.reserved, op.WriterTurn{ID: rand.Uint64(), Names: some})
		}
	}
}

// ask sends one request for each reservation, and returns the youngest transaction that still has a lock, or 0.
func (u *turn) ask(ctx context.Context, after op.TxnID, left time.Duration) (holder op.TxnID, err error) {
	r := u.r
	// A pipeline does not wait for the same transaction again in each partition.
	preempts := after != 0 && (left <= 0 || uint64(after) == r.preempted.Load())
	if preempts {
		r.preempted.Store(uint64(after))
	}
	out := make([]op.Outcome, len(u.reserved))
	var asking sync.WaitGroup
	for i, o := range u.reserved {
		o.After = after
		o.WaitMilli = min(max(left, 0), turnPoll, r.GateWait()).Milliseconds() + 1
		o.TTLMilli = (turnTTL + time.Since(u.began) - u.waited + r.pace.MajorityCommit()).Milliseconds()
		if preempts {
			o.Act = op.TurnPreempt
		}
		asking.Go(func() { out[i] = r.Do(ctx, []op.Op{&o})[0] })
	}
	asking.Wait()
	u.grace = 0
	for i := range out {
		holder = max(holder, out[i].TS)
		u.grace = max(u.grace, time.Duration(out[i].GraceMilli())*time.Millisecond)
		err = cmp.Or(err, out[i].Err)
	}
	return holder, err
}

// retryWindow returns how long the reservations outlast the last attempt, unless a write ends them earlier. A writer
// that has changed nothing has probably lost to the transaction that it has waited for. Its client gets time to try
// again, because it would otherwise never succeed on a busy key.
func (u *turn) retryWindow(last Attempt) time.Duration {
	if !last.Unchanged || u.waited == 0 {
		return 0
	}
	window := min(max(u.waited, retryWindowMin), retryWindowMax) + 2*last.Work
	return min(window, u.r.writerWait) + u.r.pace.MajorityWrite()
}

func (u *turn) endAfter(d time.Duration) {
	r := u.r
	for _, o := range u.reserved {
		o.Act, o.Names, o.TTLMilli = op.TurnEnd, o.Names[:1], d.Milliseconds()
		r.running.Go(func() { r.Do(r.ctx, []op.Op{&o}) })
	}
	u.reserved = nil
}
