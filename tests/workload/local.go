package workload

import (
	"cmp"
	"context"
	"math/rand/v2"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Local is a TxnTarget for a node in the same process.
type Local struct {
	NodeName string
	// Call runs f on the node and classifies the error that f returns.
	Call func(f LocalFunc) Outcome
}

// LocalFunc is a call to a node in the same process.
type LocalFunc func(context.Context, *router.Router, *coord.Coordinator) error

// Name implements Target.
func (l Local) Name() string { return l.NodeName }

// Do implements Target.
func (l Local) Do(o op.Op) (res op.Result, end Outcome) {
	end = l.Call(func(ctx context.Context, r *router.Router, _ *coord.Coordinator) error {
		out := r.Do(ctx, []op.Op{o})[0]
		res = out.Result
		return out.Err
	})
	return res, end
}

// Timestamps implements TxnTarget.
func (l Local) Timestamps(n int) (first op.Timestamp, end Outcome) {
	end = l.Call(func(ctx context.Context, r *router.Router, _ *coord.Coordinator) (err error) {
		first, err = r.Now(ctx, n)
		return err
	})
	return first, end
}

// Atomic implements TxnTarget.
func (l Local) Atomic(ops []op.Op) (results []op.Result, end Outcome) {
	end = l.Call(func(ctx context.Context, _ *router.Router, c *coord.Coordinator) (err error) {
		results, _, err = c.Atomic(ctx, ops, nil)
		return err
	})
	return results, end
}

// Txn implements TxnTarget.
func (l Local) Txn(mode TxnMode, ops []op.Op, _ *rand.Rand) (values []string, start op.Timestamp, end Outcome) {
	values = make([]string, len(ops))
	step := func(ctx context.Context, d coord.Doer, i int) error {
		out := d.Do(ctx, ops[i:i+1])[0]
		values[i] = string(out.Value)
		return out.Err
	}
	end = l.Call(func(ctx context.Context, r *router.Router, c *coord.Coordinator) error {
		switch mode {
		case Plain:
			return step(ctx, r, 0)
		case Exec:
			results, _, err := c.Atomic(ctx, ops, nil)
			for i, res := range results {
				values[i] = string(res.Value)
			}
			return err
		case Script:
			_, err := c.Run(ctx, &coord.Job{Run: func(d coord.Doer) (err error) {
				for i := 0; i < len(ops) && err == nil; i++ {
					err = step(ctx, d, i)
				}
				return err
			}})
			return err
		}
		x, err := c.Begin(ctx, coord.BeginOptions{Pessimistic: mode == Pessimistic, ReadOnly: mode == ReadOnly})
		if err != nil {
			return err
		}
		defer x.Rollback()
		for i := range ops {
			if err := x.Step(ctx, func(d coord.Doer) error { return step(ctx, d, i) }); err != nil {
				return err
			}
		}
		start = x.Start()
		_, err = x.Commit(ctx)
		return err
	})
	return values, start, end
}

// TxnStatus implements TxnTarget.
func (l Local) TxnStatus(start op.Timestamp) (state string, end Outcome) {
	names := map[op.TxnStatus]string{op.TxnPending: "pending", op.TxnCommitted: "committed", op.TxnAborted: "aborted"}
	end = l.Call(func(ctx context.Context, _ *router.Router, c *coord.Coordinator) error {
		s, err := c.Status(ctx, start)
		state = cmp.Or(names[s.State], "unknown")
		return err
	})
	return state, end
}
