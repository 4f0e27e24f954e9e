package router

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router/scanmerge"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// rangeParallelism is how many partitions a count or a page of changes reads concurrently.
const rangeParallelism = 8

// runRange runs a range operation partition by partition and combines the results.
func (r *Router) runRange(ctx context.Context, at op.Timestamp, o op.Op, how mode) op.Outcome {
	switch o := o.(type) {
	case *op.Scan:
		return scanmerge.Page(ctx, &scanReader{r, at, how}, o)
	case *op.Count:
		return r.count(ctx, at, o, how, func(part op.Count) op.Op { return &part })
	case *op.CountDatabase:
		return r.countDatabase(ctx, at, o, how)
	case *op.Export:
		return r.export(ctx, at, o, how, func(part op.Export) op.Op { return &part })
	case *op.ExportVersions:
		return r.export(ctx, at, &o.Export, how, func(part op.Export) op.Op { return &op.ExportVersions{Export: part, Below: o.Below} })
	case *op.Usage:
		return r.export(ctx, at, &o.Export, how, func(part op.Export) op.Op {
			usage := *o
			usage.Export = part
			return &usage
		})
	default:
		return r.beginFlush(ctx, o.(*op.BeginFlush), how)
	}
}

// runPart runs an operation on a range within one partition. It returns ErrParted if the partition
// has split meanwhile.
//
// A read of the current state that meets a running transaction, or a second intent, continues at a fresh timestamp. It
// would otherwise also meet the transactions that start later, and starve in a busy range.
func (r *Router) runPart(ctx context.Context, at op.Timestamp, o op.Op, how mode) op.Outcome {
	if at != mvcc.Latest || how == failOnIntents || !o.ReadOnly() {
		return r.runTask(ctx, at, o, how)
	}
	out := r.runTask(ctx, at, o, passOneIntent)
	for again := out.Status == op.Conflict; again; {
		now, err := r.Now(ctx, 1)
		if err != nil {
			return op.Outcome{Err: err}
		}
		out = r.runTask(ctx, now, o, how)
		again = o.Kind() == op.KindScan && op.Superseded(o, &out.Result)
	}
	return out
}

func (r *Router) runTask(ctx context.Context, at op.Timestamp, o op.Op, how mode) op.Outcome {
	q := request{r: r, at: at, how: how, ops: []op.Op{o}, out: make([]op.Outcome, 1), began: time.Now()}
	t := task{request: q, ctx: ctx, remaining: []int{0}}
	t.run()
	return q.out[0]
}

// forEachPart calls fn in order for each part of a range that lies in one partition, until fn
// returns false. If fn returns ErrParted, the part is divided again.
func (r *Router) forEachPart(ctx context.Context, from, to op.Position, fn func(from, to op.Position) (out op.Outcome, more bool)) (last op.Outcome) {
	for more := true; more; {
		p := r.State().Parts(from, to)[0]
		last, more = fn(from, p.To)
		if errors.Is(last.Err, ErrParted) && ctx.Err() == nil {
			more = true
			continue
		}
		from = p.To
		more = more && !fsm.IsEnd(from) && fsm.Compare(from, to) != 0
	}
	return last
}

// countDatabase reads several partitions at one timestamp. A sum of their current states could miss a
// key that is renamed meanwhile, or count it twice.
func (r *Router) countDatabase(ctx context.Context, at op.Timestamp, o *op.CountDatabase, how mode) op.Outcome {
	allowExpired := o.AllowExpired || at == mvcc.Latest
	if at == mvcc.Latest {
		if len(r.State().Parts(o.From, o.To)) == 1 {
			if out := r.runPart(ctx, at, o, how); !errors.Is(out.Err, ErrParted) {
				return out
			}
		}
		now, err := r.Now(ctx, 1)
		if err != nil {
			return op.Outcome{Err: err}
		}
		at = now
	}
	return r.count(ctx, at, &o.Count, how, func(part op.Count) op.Op {
		return &op.CountDatabase{Count: part, DB: o.DB, AllowExpired: allowExpired}
	})
}

// count adds up the partitions of a range. wrap returns the operation for a part of o.
func (r *Router) count(ctx context.Context, at op.Timestamp, o *op.Count, how mode, wrap func(op.Count) op.Op) op.Outcome {
	var sum atomic.Int64
	var failed atomic.Pointer[op.Outcome]
	taskgroup.Each(r.State().Parts(o.From, o.To), rangeParallelism, func(p placement.Range) {
		last := r.forEachPart(ctx, p.From, p.To, func(from, to op.Position) (op.Outcome, bool) {
			out := r.runPart(ctx, at, wrap(op.Count{Space: o.Space, From: from, To: to}), how)
			sum.Add(out.Count())
			return out, out.Succeeded()
		})
		if !last.Succeeded() {
			failed.CompareAndSwap(nil, &last)
		}
	})
	return *cmp.Or(failed.Load(), &op.Outcome{Result: op.CountOf(sum.Load())})
}

// export returns one page from the first partition of a range. Next is the end of the page or of
// the partition. build returns the operation for that part of o.
func (r *Router) export(ctx context.Context, at op.Timestamp, o *op.Export, how mode, build func(op.Export) op.Op) (page op.Outcome) {
	return r.forEachPart(ctx, o.From, o.To, func(from, to op.Position) (op.Outcome, bool) {
		e := *o
		e.From, e.To = from, to
		out := r.runPart(ctx, at, build(e), how)
		if out.Succeeded() && out.Next == nil && !fsm.IsEnd(to) && fsm.Compare(to, o.To) != 0 {
			out.Next = &to
		}
		return out, false
	})
}

// beginFlush stops at the first partition that fails or refuses. The earlier ones stay flushed.
func (r *Router) beginFlush(ctx context.Context, o *op.BeginFlush, how mode) op.Outcome {
	return r.forEachPart(ctx, o.From, o.To, func(from, to op.Position) (op.Outcome, bool) {
		out := r.runPart(ctx, 0, &op.BeginFlush{From: from, To: to, Databases: o.Databases}, how)
		if out.Succeeded() && out.Done {
			out = r.deleteAll(ctx, out.Items)
		}
		return out, out.Succeeded() && out.Done
	})
}

// deleteAll deletes the keys that had intents at a flush, once their transactions have ended. These may
// commit above the flush, which then does not hide what they have derived from the older versions.
func (r *Router) deleteAll(ctx context.Context, keys []op.Item) op.Outcome {
	deletes := make([]op.Op, len(keys))
	for i := range keys {
		deletes[i] = &op.Delete{Key: keys[i].Key}
	}
	for _, out := range r.Do(ctx, deletes) {
		if !out.Succeeded() {
			return out
		}
	}
	return op.Outcome{Done: true}
}
