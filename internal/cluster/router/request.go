package router

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/base/memory"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// mode selects how a call treats intents and changes of the layout.
type mode byte

const (
	waitForIntents mode = iota
	failOnIntents
	// passOneIntent is failOnIntents, but also fails at the second intent that it meets, running or not.
	passOneIntent
	// inOrder is waitForIntents for the operations of one partition. Those that cannot follow the
	// earlier ones in the same log end with ErrDeferred.
	inOrder
)

// request is one call of the router. It runs in passes, each with the timeout of deadline.go. A pass ends
// early, and leaves the operations that have not run with ErrDeferred, in two cases:
//
//   - The results have reached passBytes, and must be charged to the client's Meter.
//   - A partition has rejected an operation as op.Oversized, because it needs more pages than a log
//     entry or a response can hold. The transaction coordinator runs that operation at the end of the
//     pass, which keeps the order within each partition.
type request struct {
	r   *Router
	at  op.Timestamp
	how mode
	ops []op.Op
	// out must be zero at first. Only the calling goroutine writes to it, so a result that arrives
	// after a timeout cannot reach it.
	out       []op.Outcome
	confirmer partition.Confirmer // For the reads at local leaders.
	// refusals holds, by index, the error of each LockAcquire that runs as a LockRenew. See fulldisk.go.
	refusals map[int]error
	// locked is set if a pessimistic lock has refused a write in the fast path, or in the last round of a task.
	locked bool
	// began is the start of the current pass.
	began time.Time
}

// run runs operations and returns their outcomes.
func (r *Router) run(ctx context.Context, at op.Timestamp, ops []op.Op, how mode) []op.Outcome {
	q := request{r: r, at: at, how: how, ops: ops, out: make([]op.Outcome, len(ops))}
	return q.run(ctx)
}

func (q *request) run(ctx context.Context) []op.Outcome {
	r, ops := q.r, q.ops
	if err := r.checkVersion(ops); err != nil {
		return slices.Repeat([]op.Outcome{{Err: err}}, len(ops))
	}
	q.checkDisk(ctx)
	todo := make([]int, 0, len(ops))
	for i := range ops {
		if q.out[i].Err == nil {
			todo = append(todo, i)
		}
	}
	var bill bill
	for len(todo) > 0 {
		q.pass(ctx, todo)
		q.resendRenewals(ctx, todo)
		stop := bill.charge(ctx, q, todo)
		if stop || q.how == inOrder {
			break
		}
		todo = slices.DeleteFunc(todo, func(i int) bool { return q.out[i].Err != ErrDeferred })
	}
	q.restoreRefusals()
	q.noteBarriers()
	q.learnFacts()
	return q.out
}

func (q *request) learnFacts() {
	for i, o := range q.ops {
		if q.out[i].Err == nil {
			q.r.facts.Learn(o, &q.out[i].Result)
		}
	}
}

// checkVersion fails if an operation does not exist at the cluster version. Commands check the
// version themselves; this keeps a missed check from reaching an older node.
func (r *Router) checkVersion(ops []op.Op) error {
	v := r.version.Get()
	if v == op.Newest {
		return nil
	}
	for _, o := range ops {
		if err := v.Require(op.MinVersion(o), "this operation"); err != nil {
			return err
		}
	}
	return nil
}

// pass runs the operations with the given indexes. At least one gets an outcome.
func (q *request) pass(ctx context.Context, todo []int) {
	q.reset(todo, ErrDeferred)
	q.began = time.Now()
	until := q.began.Add(q.r.timeout)
	first := todo[0]
	switch out := &q.out[first]; {
	case len(todo) == 1 && q.tryFastPath(ctx, until, q.ops[first:first+1], out):
	case out.Status != op.OK: // The leader has rejected the operation, which a task sends again.
		out.Status = op.OK
		q.send(ctx, time.Now().Add(max(time.Until(until), q.r.pace.Commit())), todo)
	case len(todo) == 1 && !time.Now().Before(until): // The fast path used up the time, and the operation is in no log.
		out.Err = q.r.TimeoutError(q.r.Routes().Find(q.ops[first]), q.began, partition.ErrNotLeader)
	default:
		q.send(ctx, until, todo)
	}
	for _, i := range todo {
		if q.out[i].Status == op.Oversized {
			q.out[i] = q.r.runOversized(ctx, q.at, q.ops[i])
		}
	}
}

// reset replaces the outcomes of some operations with an error.
func (q *request) reset(indexes []int, err error) {
	for _, i := range indexes {
		q.out[i] = op.Outcome{Err: err}
	}
}

// send runs each range operation alone, and the operations between two of them as one task.
func (q *request) send(parent context.Context, until time.Time, todo []int) {
	ctx, cancel := pace.WithDeadline(parent, until, nil)
	defer cancel()
	for size := 0; len(todo) > 0 && !passFull(ctx, size); {
		n := 0
		for n < len(todo) && !op.Is(q.ops[todo[n]], op.FanOut) {
			n++
		}
		if n == 0 {
			i := todo[0]
			q.out[i] = q.r.runRange(ctx, q.at, q.ops[i], q.how)
			size += q.out[i].DataBytes()
			todo = todo[1:]
			continue
		}
		t := task{request: *q, ctx: ctx, remaining: slices.Clone(todo[:n])}
		t.run()
		if t.oversized {
			return
		}
		size += t.size
		todo = todo[n:]
	}
}

// OversizedFunc runs one operation outside the state machine. at is as for ReadAt, or mvcc.Latest.
type OversizedFunc func(ctx context.Context, at op.Timestamp, o op.Op) op.Outcome

// OnOversized sets the function that runs oversized operations. Without one they fail.
func (r *Router) OnOversized(f OversizedFunc) { r.oversized.Store(&f) }

// runOversized charges the pages that the operation reads to the meter until it has finished.
func (r *Router) runOversized(ctx context.Context, at op.Timestamp, o op.Op) op.Outcome {
	f := r.oversized.Load()
	if f == nil {
		return op.Outcome{Err: fmt.Errorf("%w: the operation on key %q is too large for a log entry", ErrTooLarge, o.Target().Key)}
	}
	if m := meterOf(ctx); m != nil {
		defer m.Account.Set(memory.Reply, m.Account.Held(memory.Reply))
		ctx = WithMeter(ctx, &Meter{Account: m.Account})
	}
	return (*f)(ctx, at, o)
}
