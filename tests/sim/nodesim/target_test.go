package nodesim

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/tests/checker/history"
	"kahuna/tests/workload"
	"kahuna/txn/coord"
)

// target is one client's access to a node.
type target struct {
	workload.Local
	w       *world
	i       int
	timeout time.Duration // of each call; 0 for none
	locks   int           // LOCK requests so far
}

// lockWait is how long every second LOCK waits.
const lockWait = 2 * time.Second

func (w *world) target(i int) *target {
	t := &target{w: w, i: i}
	t.Local = workload.Local{NodeName: nodeName(i), Call: func(f workload.LocalFunc) workload.Outcome {
		return t.call(func(ctx context.Context, in *instance) error { return f(ctx, in.node.Router(), in.coord) })
	}}
	return t
}

// targets returns one client's targets.
func (w *world) targets() (all []workload.Target) {
	for i := range w.size {
		all = append(all, w.target(i))
	}
	return all
}

// call runs f on the node and classifies its error.
func (t *target) call(f func(ctx context.Context, in *instance) error) workload.Outcome {
	in := t.w.instance(t.i)
	if in == nil || !in.enter() {
		return workload.Rejected
	}
	defer in.calls.Done()
	ctx := in.ctx
	if t.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t.timeout)
		defer cancel()
	}
	return t.classify(ctx, in, f(ctx, in))
}

func (t *target) classify(ctx context.Context, in *instance, err error) workload.Outcome {
	switch {
	case in.dead.Load():
		return workload.Unknown
	case err == nil:
		return workload.Acked
	case errors.Is(err, router.ErrUncertain):
		return workload.Unknown
	case errors.Is(err, router.ErrTryAgain), errors.Is(err, router.ErrClusterDown), errors.Is(err, coord.ErrConflict),
		errors.Is(err, coord.ErrTimedOut), errors.Is(err, coord.ErrRolledBack):
		return workload.Rejected
	case in.ctx.Err() == nil && !errors.Is(err, ctx.Err()):
		t.w.load.Fail("node %d returned an undocumented error: %v", t.i, err)
	}
	return workload.Unknown
}

func (t *target) Do(o op.Op) (res op.Result, end workload.Outcome) {
	ask, lock := o.(*op.LockAcquire)
	if lock {
		t.locks++
	}
	if !lock || t.locks%2 == 1 {
		return t.Local.Do(o)
	}
	end = t.call(func(ctx context.Context, in *instance) error {
		ctx, cancel := context.WithTimeout(ctx, lockWait)
		defer cancel()
		out := in.node.Waits().Wait(ctx, ask)
		t.w.load.Count("locks waited for", 1)
		res = out.Result
		return out.Err
	})
	return res, end
}

// record runs one batch, at a past timestamp if at is not 0, and records its operations.
func (t *target) record(c *workload.Client, at op.Timestamp, ops ...op.Op) {
	load := t.w.load
	began := load.Now()
	t.call(func(ctx context.Context, in *instance) error {
		var out []op.Outcome
		if at > 0 {
			out = in.node.Router().ReadAt(ctx, at, ops, true)
		} else {
			out = in.node.Router().Do(ctx, ops)
		}
		for k, o := range ops {
			if end := t.classify(ctx, in, out[k].Err); end == workload.Acked || !o.ReadOnly() {
				load.Record(&history.Event{Client: c.ID, Node: t.Name(), Op: o, At: at, Call: began}, out[k].Result, end)
			}
		}
		return nil
	})
}
