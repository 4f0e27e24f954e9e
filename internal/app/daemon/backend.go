package daemon

import (
	"context"

	"kahuna/commands/command"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/status/keyspace"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// backend implements command.Backend.
type backend struct {
	*coord.Coordinator
	node *node.Node
	info func() command.NodeInfo
}

func (b backend) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	return b.node.Router().Do(ctx, ops)
}

func (b backend) Transact(ctx context.Context, job *coord.Job) (coord.Outcome, error) {
	return b.Coordinator.Run(ctx, job)
}

func (b backend) Begin(ctx context.Context, o coord.BeginOptions) (command.Txn, error) {
	tx, err := b.Coordinator.Begin(ctx, o)
	if err != nil {
		return nil, err
	}
	return tx, nil
}

func (b backend) TxnStatus(ctx context.Context, start op.Timestamp) (coord.Status, error) {
	return b.Coordinator.Status(ctx, start)
}

func (b backend) Timestamps(ctx context.Context, n int) (op.Timestamp, error) {
	return b.node.Router().Now(ctx, n)
}

func (b backend) ClusterVersion() op.ClusterVersion { return b.node.Router().Version().Get() }

func (b backend) LockSince(lock []byte) op.Timestamp { return b.node.Router().Since(lock) }

func (b backend) Wait(ctx context.Context, l wait.Lock, then func(op.Outcome)) {
	b.node.Waits().AwaitLock(ctx, l, then)
}

func (b backend) Keyspace(ledOnly bool) keyspace.Totals {
	if ledOnly {
		return b.node.Keyspace().Led(context.Background())
	}
	return b.node.Keyspace().Cluster(context.Background())
}

func (b backend) Info() command.NodeInfo { return b.info() }
