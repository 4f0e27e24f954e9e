// Package commit is the coordinator's side of the commit protocol with intents. Package participant is the
// partitions' side, and tests/model has models of both.
//
// A transaction arrives as Known operations, which each partition applies to its current state, or as the
// Buffered writes of a function that has run on a snapshot. Every attempt to commit either has the same phases:
//
//  1. It may write intents, and a pending record. Nothing takes effect yet.
//  2. It sends the commit point. The transaction is committed if all operations of that are applied.
//  3. It resolves the intents in the background, and then deletes the records.
//
// The commit point is one of:
//
//   - All parts at once, each with an op.Part. This is a parallel commit. Each part writes a record and
//     proposes a timestamp of its log entry, and the highest is the commit timestamp C (participant.Decision).
//     C is therefore unique, above every read that a partition served without the intents, and allocated
//     between the request and the reply.
//   - The primary's part as an op.CommitMulti, which writes no intents. C is the timestamp of its entry.
//     It is the only part of a small interactive transaction within one partition (Driver.Entry).
//   - An op.CommitRecord of the pending record, with a C that was allocated after all intents.
//
// In each case the record at the primary key decides the outcome. An operation that meets an intent
// writes its conclusion there before it acts. A driver that misses a response to the commit point
// must therefore abort through that record too, and may lose the race. That is the only uncertain
// moment: every error but router.ErrUncertain means that nothing was changed.
package commit

import (
	"context"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
)

// Router sends operations to their partitions. *router.Router implements it.
type Router interface {
	Do(ctx context.Context, ops []op.Op) []op.Outcome
	Try(ctx context.Context, ops []op.Op) []op.Outcome
	ReadAt(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool) []op.Outcome
	Now(ctx context.Context, n int) (op.Timestamp, error)
	Partition(n op.Name) uint32
	State() *placement.State
	Version() *clusterversion.Tracker
}

// Driver commits, aborts and recovers transactions. It does not retry them. It is safe for concurrent use.
type Driver struct {
	router  Router
	running *taskgroup.Stopper
}

// NewDriver returns a Driver whose background work ends with running.
func NewDriver(r Router, running *taskgroup.Stopper) *Driver {
	return &Driver{router: r, running: running}
}

// resolveTimeout bounds the clean-up after a transaction. Remaining intents are resolved by the
// operations that meet them.
const resolveTimeout = 30 * time.Second

// Txn identifies an attempt and limits its time.
type Txn struct {
	ID op.TxnID
	// The commit point must be applied within Timeout of From. A large transaction gets more time, but none
	// beyond Limit, unless that is 0.
	From, Limit op.Timestamp
	Timeout     time.Duration
}

// Result is how an attempt has ended.
type Result struct {
	At       op.Timestamp    // the commit timestamp, or 0
	Point    []op.Outcome    // of the commit point; nil if it was not sent
	Resolved <-chan struct{} // closed when the driver has resolved the intents, or has left that to others
	Results  []op.Result     // of Known.Ops
}

func (d *Driver) do(ctx context.Context, o op.Op) op.Outcome { return d.router.Do(ctx, []op.Op{o})[0] }
