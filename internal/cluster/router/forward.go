package router

import (
	"context"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// pendingBatch is a batch that was submitted to a local replica or forwarded to another node.
type pendingBatch interface {
	Done() <-chan struct{}
	// Withdraw cancels the batch if it has not been sent, and reports whether it did.
	Withdraw() bool
	Result() ([]op.Result, error)
}

// forward sends a batch to the leader of its partition.
func (r *Router) forward(ctx context.Context, at op.Timestamp, b *batch) *forwarded {
	until, _ := ctx.Deadline()
	switch {
	case !b.reads:
		return r.queue(b.id, queueWrites).put(0, b.ops, until)
	case points(b.ops):
		return r.queue(b.id, readQueueKind(at)).put(at, b.ops, until)
	}
	f := &forwarded{done: make(chan struct{})}
	r.running.Go(func() {
		defer close(f.done)
		f.results, f.err = r.remoteRead(ctx, at, b.id, b.ops)
	})
	return f
}

// readQueueKind returns the kind of forward queue for reads at a timestamp.
func readQueueKind(at op.Timestamp) queueKind {
	if at == mvcc.Latest {
		return queueReads
	}
	return queueSnapshotReads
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

// Close waits for the requests in flight. The caller must have stopped using the router.
func (r *Router) Close() { r.running.Wait() }
