package router

import (
	"context"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// sent is a batch on its way, here or to another node.
type sent interface {
	Done() <-chan struct{}
	// Withdraw takes it back if it was not sent yet. It will change nothing then.
	Withdraw() bool
	Result() ([]op.Result, error)
}

// forward sends a batch to the node that leads its partition.
func (r *Router) forward(ctx context.Context, at op.Timestamp, b *batch) *forwarded {
	until, _ := ctx.Deadline()
	switch {
	case !b.reads:
		return r.lane(b.id, laneWrites).put(0, b.ops, until)
	case points(b.ops):
		return r.lane(b.id, reading(at)).put(at, b.ops, until)
	}
	f := &forwarded{done: make(chan struct{})}
	r.running.Go(func() {
		defer close(f.done)
		f.results, f.err = r.askRead(ctx, at, b.id, b.ops)
	})
	return f
}

// reading is the kind of lane for reads.
func reading(at op.Timestamp) laneKind {
	if at == mvcc.Latest {
		return laneReads
	}
	return lanePast
}

// points tells whether reads are short ones of single names, which may share a message with those of others.
func points(ops []op.Op) bool {
	for _, o := range ops {
		switch o := o.(type) {
		case *op.Version, *op.HashGet, *op.LockInfo, *op.SeqGet, *op.MetaGet, *op.TxnRead:
		case *op.Get:
			if o.AtRev > 0 {
				return false
			}
		case *op.Look:
			if o.AtRev > 0 {
				return false
			}
		default:
			return false
		}
	}
	return true
}

// close waits for what was sent. Nobody asks any more.
func (r *Router) Close() { r.running.Wait() }
