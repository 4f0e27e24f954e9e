package router

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/base/bundle"
	"kahuna/internal/base/cpugate"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/raftgroup"
)

// PendingBatch is a batch that was submitted to a local replica or forwarded to another node.
type PendingBatch interface {
	Done() <-chan struct{}
	// Withdraw cancels the batch if it has not been sent, and reports whether it did.
	Withdraw() bool
	Result() ([]op.Result, error)
}

// forward sends a batch to the leader of its partition.
func (r *Router) forward(ctx context.Context, at op.Timestamp, b *batch) *forwarded {
	until, _ := ctx.Deadline()
	if !b.reads || op.All(b.ops, op.PointRead) {
		return r.queue(b.id, queueKindFor(b.ops, b.reads, at)).put(at, b.ops, until)
	}
	f := &forwarded{done: make(chan struct{})}
	f.lateAt.Store(&until)
	r.running.Go(func() {
		defer close(f.done)
		req := readRequest{partition: b.id, at: at, ops: b.ops}
		if b.ops[0].Kind() == op.KindChanges && len(b.ops) == 1 { // A watcher waits for this read.
			req.confirmer = r.Confirmer(b.id)
		}
		f.results, f.err = r.readAtLeader(ctx, req)
		if !r.Confirms(req.confirmer) {
			f.results, f.err = nil, partition.ErrNotLeader
		}
	})
	return f
}

// WriteUrgent makes one attempt to write to the log of a partition, ahead of ordinary writes. Its errors are those
// of package partition.
func (r *Router) WriteUrgent(ctx context.Context, id uint32, o op.Op) (op.Result, error) {
	results, err := r.Await(ctx, r.queue(id, queueUrgentWrites).put(0, []op.Op{o}, time.Time{}), 0)
	if err != nil {
		return op.Result{}, err
	}
	return results[0], nil
}

// readAtLeader sends reads that share no message with those of other clients.
func (r *Router) readAtLeader(ctx context.Context, req readRequest) ([]op.Result, error) {
	if req.ops[0].Kind() == op.KindWriterTurn { // Waiting writers must not use up the limit on short calls.
		return callLeader(ctx, r, nil, req.partition, turnMethod, req, len(req.ops))
	}
	client := cpugate.ClientOf(ctx)
	if err := client.Check(); err != nil {
		return nil, err
	}
	return callLeader(ctx, r, nil, req.partition, readForUserMethod, forUser[readRequest]{client.User(), req}, len(req.ops))
}

// afterDeadline ends the wait for a batch of the given size after its deadline or the end of ctx.
// A batch that is late because of its size or the size of its response gets more time, so that a
// slow link does not fail every large request. So does a batch that has waited for the commit of a transaction.
func (r *Router) afterDeadline(ctx context.Context, s PendingBatch, bytes int) ([]op.Result, error) {
	extra := raftgroup.TransferTime(bytes)
	if f, ok := s.(*forwarded); ok && f.receiving() {
		extra = raftgroup.TransferTime(responseBytesMax)
	}
	p, local := s.(*proposal.Pending)
	latched := local && p.Latched
	if latched {
		extra += r.pace.Contention()
	}
	if extra == 0 || errors.Is(ctx.Err(), context.Canceled) {
		return nil, proposal.Abandon(s)
	}
	if !latched && s.Withdraw() {
		return nil, partition.ErrNotLeader
	}
	timer := time.NewTimer(extra)
	defer timer.Stop()
	select {
	case <-s.Done():
		return s.Result()
	case <-timer.C:
	case <-r.ctx.Done():
	}
	return nil, proposal.Abandon(s)
}

// queueKindFor returns the kind of forward queue for writes, or for reads at a timestamp.
func queueKindFor(ops []op.Op, reads bool, at op.Timestamp) queueKind {
	switch {
	case !reads && op.AllUrgent(ops):
		return queueUrgentWrites
	case !reads:
		return queueWrites
	case at == mvcc.Latest:
		return queueReads
	}
	return queueSnapshotReads
}

// callLeader is callNode for the leader of a partition, if that is another node.
func callLeader[Req any](
	ctx context.Context, r *Router, in *bundle.Reservation, id uint32, m rpc.Method[Req, rpc.Raw], req Req, ops int,
) ([]op.Result, error) {
	node := r.RemoteLeader(id)
	if node == "" {
		return nil, partition.ErrNotLeader
	}
	return callNode(ctx, r, in, id, node, m, req, ops)
}

// CallNode sends a request with ops operations to the node that leads a partition. It gives up when another
// node leads. The error is partition.ErrUncertain if the request may have run.
func CallNode[Req any](ctx context.Context, r *Router, id uint32, node string, m rpc.Method[Req, rpc.Raw], req Req, ops int) ([]op.Result, error) {
	return callNode(ctx, r, nil, id, node, m, req, ops)
}

// callNode is CallNode as a part of a bundle, if the reservation permits that. It may be nil.
func callNode[Req any](
	ctx context.Context, r *Router, in *bundle.Reservation, id uint32, node string, m rpc.Method[Req, rpc.Raw], req Req, ops int,
) ([]op.Result, error) {
	if err := ctx.Err(); err != nil {
		return nil, errors.Join(partition.ErrNotLeader, err)
	}
	ctx, stop := r.leaders.whileLeader(ctx, id, node)
	defer stop()
	response, err := m.CallIn(ctx, r.endpoint, in, node, req)
	if err != nil {
		r.ForgetHint(id, node)
		if errors.Is(err, raftgroup.ErrUnreachable) {
			return nil, fmt.Errorf("%w: %w", partition.ErrNotLeader, err)
		}
		return nil, fmt.Errorf("%w: %w", partition.ErrUncertain, err)
	}
	results, err := r.DecodeResponse(id, node, response, ops)
	if errors.Is(err, rpc.ErrBadResponse) {
		err = errors.Join(partition.ErrUncertain, err)
	}
	return results, err
}
