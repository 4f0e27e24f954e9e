package command

import (
	"context"
	"time"

	"kahuna/internal/cluster/backup"
	"kahuna/internal/cluster/consistency"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/status/health"
	"kahuna/internal/cluster/upgrade"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
)

// History manages the holds that protect old versions from MVCC GC. *gc.History implements it.
type History interface {
	// Hold keeps the history from at (0 means now) for ttlMilli milliseconds.
	Hold(ctx context.Context, by gc.Holder, at op.Timestamp, ttlMilli int64) (gc.Hold, error)
	// Renew makes a hold expire ttlMilli from now, and Release ends it. Both return false if the
	// hold does not exist.
	Renew(ctx context.Context, by gc.Holder, id op.Timestamp, ttlMilli int64) (bool, error)
	Release(ctx context.Context, by gc.Holder, id op.Timestamp) (bool, error)
	// Holds returns the holds that by may use and a current timestamp.
	Holds(ctx context.Context, by gc.Holder) ([]gc.Hold, op.Timestamp, error)
}

// Feed is the change feed.
type Feed interface {
	// Changes returns the oldest changes after o.Since. The outcome's TS is the timestamp to
	// continue from.
	Changes(ctx context.Context, o *op.Changes) op.Outcome
	// HasRead reports whether the node has returned a page that reaches a position. AwaitChanges accepts
	// such a position, so the caller need not read first.
	HasRead(position op.Timestamp) bool
	// AwaitChanges returns immediately and calls done exactly once, from any goroutine, with the
	// next changes. If the deadline of ctx passes, the outcome has no changes, and has Found set if it may
	// lack some that preceded the call. If ctx is cancelled, it has router.ErrTryAgain.
	// See watch.Service for progress, which may be nil.
	AwaitChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), done func(op.Outcome))
	// ResumeChanges is AwaitChanges for the wait that follows a page, without a request of the client.
	ResumeChanges(ctx context.Context, o *op.Changes, progress func(op.Timestamp), done func(op.Outcome))
}

// KeyWaits runs the commands that block on keys. See wait.Service.
type KeyWaits interface {
	TryKeys(ctx context.Context, c wait.KeyCommand) (wait.Block, error)
	AwaitEntries(ctx context.Context, reads []wait.EntryRead, done func([]op.Outcome, error))
}

// Cluster provides the topology and reads from local replicas.
type Cluster interface {
	// Redirect returns the cluster address of the slot's leader, or "" if this node is the leader
	// or the leader is unknown. It is called for every command on the cluster port and must not
	// block.
	Redirect(slot uint16) string
	// Topology returns the nodes and their slots. It must not block.
	Topology() operator.Topology
	// AwaitLeaders waits briefly if this node has just started and does not know all leaders yet.
	AwaitLeaders()
	// Follows reports whether this node has a replica of the slot's partition, as leader or
	// follower. It must not block.
	Follows(slot uint16) bool
	// ReadReplicas executes ops for a session that accepts stale reads.
	ReadReplicas(ctx context.Context, s *router.ReplicaSession, ops []op.Op, whole bool) (out []op.Outcome, ok bool)
	// Staleness returns the maximum staleness of replica reads.
	Staleness() time.Duration
	// ReplicaState returns the read state of the local replica of a partition. It must not block.
	ReplicaState(partition uint32) router.ReplicaState
}

// Operators implements NODE and PARTITION. A node argument is an ID or a name, or a prefix of
// either.
type Operators interface {
	Overview(ctx context.Context) (*operator.Overview, error)
	Drain(ctx context.Context, node string, off bool) error
	Leave(ctx context.Context, node string) error
	Finalize(ctx context.Context) error
	Builds(ctx context.Context, o *operator.Overview) map[string]upgrade.Build
	Lead(ctx context.Context, partition uint32, node string) error
	Move(ctx context.Context, partition uint32, from, to string) error
	Split(ctx context.Context, partition uint32, at *op.Position) (child uint32, err error)
	Merge(ctx context.Context, partition, neighbour uint32) (left uint32, err error)
	// 0 selects the cluster's default
	SetReplication(ctx context.Context, partition uint32, replicas int) error
	// Check covers all partitions if none is given.
	Check(ctx context.Context, partitions ...uint32) ([]consistency.Report, error)
	// Save flushes this node's store to disk.
	Save(ctx context.Context) error
}

// Backups creates and lists backups. *backup.Scheduler implements it.
type Backups interface {
	Save(ctx context.Context, path string, since op.Timestamp) (backup.Info, error)
	Open(ctx context.Context, client string, since op.Timestamp) (backup.Stream, error)
	RunNow(ctx context.Context, full bool) error
	List(ctx context.Context) ([]backup.Info, error)
	Status(ctx context.Context) (backup.Status, error)
}

// Health reports the state of the cluster. *health.Service implements it.
type Health interface {
	Report(ctx context.Context, traffic bool) *health.Report
}

// Txn is an interactive transaction.
type Txn interface {
	// Snapshot returns the read timestamp, which is the reply to BEGIN.
	Snapshot() op.Timestamp
	// Step runs fn once within the transaction. If fn fails, its writes are undone and the
	// transaction continues, unless the error says that it was rolled back.
	Step(ctx context.Context, fn func(d Doer) error) error
	// Commit commits the transaction and returns the commit timestamp. After any error other than
	// router.ErrUncertain, the transaction has no effect.
	Commit(ctx context.Context) (op.Timestamp, error)
	// Rollback aborts the transaction unless it has already ended. It does not block.
	Rollback()
}
