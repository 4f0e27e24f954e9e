package router

import (
	"context"
	"fmt"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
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
	case op.All(b.ops, op.PointRead):
		return r.queue(b.id, readQueueKind(at)).put(at, b.ops, until)
	}
	f := &forwarded{done: make(chan struct{})}
	r.running.Go(func() {
		defer close(f.done)
		// These reads may take long or block, so no attempt timeout detects a frozen leader.
		node := r.RemoteLeader(b.id)
		ctx, cancel := r.leaders.whileLeader(ctx, b.id, node)
		defer cancel()
		f.results, f.err = callNode(ctx, r, b.id, node, readMethod, readRequest{b.id, at, b.ops}, len(b.ops))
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

// callLeader sends a request that holds ops reads to the leader of a partition.
func callLeader[Req any](ctx context.Context, r *Router, id uint32, m rpc.Method[Req, rpc.Raw], req Req, ops int) ([]op.Result, error) {
	return callNode(ctx, r, id, r.RemoteLeader(id), m, req, ops)
}

// callNode is callLeader with the result of RemoteLeader.
func callNode[Req any](ctx context.Context, r *Router, id uint32, node string, m rpc.Method[Req, rpc.Raw], req Req, ops int) ([]op.Result, error) {
	if node == "" {
		return nil, partition.ErrNotLeader
	}
	response, err := m.Call(ctx, r.endpoint, node, req)
	if err != nil {
		r.hints.set(id, "")
		return nil, fmt.Errorf("%w: %w", partition.ErrNotLeader, err)
	}
	return r.DecodeResponse(id, node, response, ops)
}
