package router

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/op"
)

// Turn is one writer's wait for the locks of pessimistic transactions; see keyqueue/turns.go. It is for use by one
// goroutine, which must call End.
type Turn struct {
	r        *Router
	began    time.Time       // of the first Await
	waited   time.Duration   // in all calls of Await that have met a lock
	reserved []op.WriterTurn // the last request for each reservation
}

const (
	// turnTTL is how long a reservation outlives its node, in addition to the time that the writer's attempts have taken.
	turnTTL = time.Second
	// turnPoll is how long one request waits.
	turnPoll = turnTTL / 2
	// turnBytesMax limits the names of one request.
	turnBytesMax = 256 << 10
	// A writer whose condition has failed keeps its turn for as long as it has waited, within these bounds.
	retryWindowMin = 20 * time.Millisecond
	retryWindowMax = 250 * time.Millisecond
)

var errTurnInterrupted = fmt.Errorf("%w: the write was interrupted while it waited for a pessimistic transaction"+Unchanged, ErrTryAgain)

// WritersWait reports whether pessimistic locks hold up other writers.
func (r *Router) WritersWait() bool { return r.writerWait > 0 }

// NewTurn returns a Turn that has reserved nothing.
func (r *Router) NewTurn() *Turn { return &Turn{r: r} }

// Await reserves names in place of the earlier ones, and returns when none is locked. It takes the locks away once the
// writer has waited for Config.WriterWait in total.
func (u *Turn) Await(caller context.Context, names []op.Name) error {
	r := u.r
	ctx, cancel := context.WithCancel(r.ctx) // The limits on the client's reads do not apply.
	defer cancel()
	defer context.AfterFunc(caller, cancel)()
	u.End()
	u.divide(names)
	asked, left := time.Now(), r.writerWait-u.waited
	u.began = cmp.Or(u.began, asked)
	for after := op.TxnID(0); ; {
		holder, err := u.ask(ctx, after, left-time.Since(asked))
		after = max(after, holder)
		if after != 0 {
			u.waited = r.writerWait - left + time.Since(asked)
		}
		switch {
		case caller.Err() != nil:
			return errTurnInterrupted
		case err != nil || holder == 0:
			return err
		}
	}
}

// divide prepares the reservations for names.
func (u *Turn) divide(names []op.Name) {
	const nameBytes = 16
	for _, part := range chunk.ByID(names, u.r.Partition) {
		for some := range chunk.ByWeight(part, turnBytesMax, func(n op.Name) int { return nameBytes + len(n.Key) }) {
			u.reserved = append(u.reserved, op.WriterTurn{ID: rand.Uint64(), Names: some})
		}
	}
}

// ask sends one request for each reservation, and returns the youngest transaction that still has a lock, or 0.
func (u *Turn) ask(ctx context.Context, after op.TxnID, left time.Duration) (holder op.TxnID, err error) {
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
		o.TTLMilli = (turnTTL + time.Since(u.began) - u.waited + r.pace.Contention()).Milliseconds()
		if preempts {
			o.Act = op.TurnPreempt
		}
		asking.Go(func() { out[i] = r.Do(ctx, []op.Op{&o})[0] })
	}
	asking.Wait()
	for i := range out {
		holder = max(holder, out[i].TS)
		err = cmp.Or(err, out[i].Err)
	}
	return holder, err
}

// End ends the reservations. It does nothing on a nil Turn.
func (u *Turn) End() {
	if u != nil {
		u.endAfter(0)
	}
}

// EndForRetry is End for a writer whose condition has failed, probably because of the transaction that it has waited
// for. The reservations last until the next write, or until the client has had time to read and write again. It would
// otherwise never succeed on a busy key. work is the time that the client has spent on its attempt, or 0 if that is unknown.
func (u *Turn) EndForRetry(work time.Duration) {
	if u == nil || u.waited == 0 {
		u.End()
		return
	}
	window := min(max(u.waited, retryWindowMin), retryWindowMax) + 2*work
	u.endAfter(min(window, u.r.writerWait) + u.r.pace.Write())
}

func (u *Turn) endAfter(d time.Duration) {
	r := u.r
	for _, o := range u.reserved {
		o.Act, o.Names, o.TTLMilli = op.TurnEnd, o.Names[:1], d.Milliseconds()
		r.running.Go(func() { r.Do(r.ctx, []op.Op{&o}) })
	}
	u.reserved = nil
}

// awaitTurn waits until the remaining operations can pass the pessimistic locks, if they have met one. The request
// timeout does not cover that time.
func (t *task) awaitTurn() {
	if !t.locked {
		return
	}
	if t.turn == nil {
		t.turn = t.r.NewTurn()
		if pass := pace.ContextOf(t.ctx); pass != nil {
			pass.Extend(pass.Left() + t.r.writerWait)
		}
	}
	var names []op.Name
	for _, i := range t.remaining {
		names = slices.AppendSeq(names, op.Claims(t.ops[i]))
	}
	t.cause = cmp.Or(t.turn.Await(t.ctx, names), t.cause)
	t.freed = true
	t.allowRetry()
}

// endTurn ends the turn of a task, if it has one.
func (t *task) endTurn() {
	for i := 0; t.turn != nil && i < len(t.ops); i++ {
		if t.out[i].Succeeded() && !t.out[i].Done && comparesAndSets(t.ops[i]) {
			t.turn.EndForRetry(0)
		}
	}
	t.turn.End()
}

// comparesAndSets reports whether a write depends on what its client has read before.
func comparesAndSets(o op.Op) bool {
	switch o := o.(type) {
	case *op.Multi:
		return len(o.Watches) > 0
	case *op.Set:
		return o.Cond >= op.IfEqual
	case *op.Delete:
		return o.Cond >= op.IfEqual
	}
	return false
}
