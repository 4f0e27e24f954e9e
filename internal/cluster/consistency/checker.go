// Package consistency compares the replicas of a partition, and rebuilds those that differ from the
// majority.
//
// Any node can coordinate a check:
//
//  1. The leader proposes an op.Checksum. Each replica that applies it pins a storage snapshot of its state.
//  2. The coordinator requests each member's digest of that snapshot. Members hash in the background.
//  3. If the digests differ and a majority of the voters agrees, the coordinator asks the leader to
//     repair. The leader verifies the digests again and makes the other replicas discard their
//     state. They then receive a snapshot like any replica without state.
//
// Invariants:
//
//  1. Only digests of the same log index are compared. A replica that has none, because it lags,
//     has restarted or has installed a snapshot, counts for neither side.
//  2. A replica is discarded only by a leader that belongs to the agreeing majority, and only right
//     after that majority of the current voters has confirmed that it still has its state.
//  3. A replica accepts a discard only for the last check that it has applied, and only in the term and
//     with the members that the leader has verified. A late request therefore cannot take away a replica
//     on which a later check, leader or quorum relies.
//  4. A discarded replica keeps its log, term and vote, and the group keeps its members.
package consistency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// DefaultInterval is the default time between background checks of a partition.
const DefaultInterval = 24 * time.Hour

// Config configures a Checker.
type Config struct {
	NodeID         string
	Interval       time.Duration // between background checks of a partition; 0 disables them
	BytesPerSec    int64         // limits the hashing of the whole node; 0 means no limit
	RequestTimeout time.Duration
	Clock          clock.Clock
	Logger         zerolog.Logger
}

// Deps is what a Checker needs from the rest of the node.
type Deps struct {
	Endpoint *rpc.Endpoint
	Router   *router.Router
	Replicas interface {
		Get(id uint32) *partition.Replica
		All() []*partition.Replica
	}
	// Discard is replicas.Manager.Discard.
	Discard func(id uint32, epoch uint64, confirm func() error) error
	// OnDiscarded is called on the leader after a node may have discarded its replica.
	OnDiscarded func(node string, id uint32)
}

// Checker coordinates checks, and takes part in those of other nodes.
type Checker struct {
	cfg       Config
	deps      Deps
	snapshots *snapshots

	checks, mismatches, incomplete, rebuilds atomic.Uint64
}

// New returns a Checker and registers its RPC handlers.
func New(cfg Config, deps Deps) *Checker {
	c := &Checker{cfg: cfg, deps: deps, snapshots: newSnapshots(cfg.Clock, cfg.BytesPerSec)}
	proposeRPC.Handle(deps.Endpoint, c.handlePropose)
	digestRPC.Handle(deps.Endpoint, c.handleDigest)
	repairRPC.Handle(deps.Endpoint, c.handleRepair)
	discardRPC.Handle(deps.Endpoint, c.handleDiscard)
	return c
}

// Observe takes ownership of a storage snapshot of a local replica. It does not block.
func (c *Checker) Observe(id uint32, snap *fsm.ChecksumSnapshot) { c.snapshots.add(id, snap) }

// Close stops all hashing and releases the snapshots. The replicas must be closed.
func (c *Checker) Close() { c.snapshots.running.Stop() }

// Stats counts the checks that this node has coordinated, and the local replicas that it has
// discarded.
type Stats struct{ Checks, Mismatches, Incomplete, Rebuilds uint64 }

// Stats returns the current counts.
func (c *Checker) Stats() Stats {
	return Stats{c.checks.Load(), c.mismatches.Load(), c.incomplete.Load(), c.rebuilds.Load()}
}

// checksAtOnce limits the concurrent checks of one Check call. They share the hashing rate, but
// their waits for unreachable replicas overlap.
const checksAtOnce = 8

// Check checks the given partitions and returns a report for each. It fails only if ctx ends.
func (c *Checker) Check(ctx context.Context, ids []uint32) ([]Report, error) {
	slots := make(chan struct{}, checksAtOnce)
	reports := taskgroup.Map(ids, func(id uint32) Report {
		slots <- struct{}{}
		defer func() { <-slots }()
		return c.check(ctx, id)
	})
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%w: the check was interrupted: %w", router.ErrUncertain, ctx.Err())
	}
	return reports, nil
}

// check runs one check, and a repair if that is needed and safe.
func (c *Checker) check(ctx context.Context, id uint32) Report {
	report := Report{Partition: id}
	started, err := callLeader(ctx, c, proposeRPC, checkID{Partition: id})
	if err != nil {
		report.Status, report.Detail = Incomplete, "the check could not start: "+err.Error()
	} else {
		report.Index = started.Index
		report.Replicas = c.collect(ctx, checkID{id, started.Index}, started.Members)
		c.conclude(ctx, &report)
	}
	if ctx.Err() == nil || report.differs() {
		c.record(&report)
	}
	return report
}

// conclude sets the status of a report that has all digests.
func (c *Checker) conclude(ctx context.Context, r *Report) {
	v := compare(r.Replicas)
	switch {
	case v.differ && len(v.majority) == 0:
		r.Status = Mismatch
		r.Detail = "no majority of the voters has the same checksum, so no replica was changed; " +
			"see KahunaReplicasDiffer in the runbook"
	case v.differ:
		r.Status, r.Detail = Rebuilding, "rebuilding from the majority: "+c.names(v.minority)
		if _, err := callLeader(ctx, c, repairRPC, checkID{r.Partition, r.Index}); err != nil {
			r.Status = Mismatch
			r.Detail = fmt.Sprintf("cannot rebuild %s now: %v; run PARTITION CHECK again", c.names(v.minority), err)
		}
	case len(v.missing) > 0:
		r.Status, r.Detail = Incomplete, "no checksum from "+c.names(v.missing)
	default:
		r.Status = Consistent
	}
}

// record counts and logs the outcome of a check.
func (c *Checker) record(r *Report) {
	c.checks.Add(1)
	log, text := c.cfg.Logger.Debug(), "the replicas of a partition are consistent"
	switch {
	case r.differs():
		c.mismatches.Add(1)
		log, text = c.cfg.Logger.Error(), "the replicas of a partition differ"
	case r.Status == Incomplete:
		c.incomplete.Add(1)
		log, text = c.cfg.Logger.Warn(), "could not compare all replicas of a partition"
	}
	digests := zerolog.Dict()
	for _, replica := range r.Replicas {
		digests.Str(c.names([]string{replica.Node}), cmp.Or(replica.Digest, replica.Error))
	}
	log.Uint32("partition", r.Partition).Uint64("index", r.Index).Dict("checksums", digests).Str("detail", r.Detail).Msg(text)
}

// handlePropose starts a check on the leader.
func (c *Checker) handlePropose(ctx context.Context, req checkID) (resp proposeResponse, err error) {
	r := c.deps.Replicas.Get(req.Partition)
	if r == nil || !r.Leads() {
		return resp, rpc.Refuse(partition.ErrNotLeader)
	}
	results, err := r.Write(ctx, fsm.RequestBatch{&op.Checksum{}})
	if err != nil {
		return resp, err
	}
	if !results[0].Done {
		return resp, errors.New("the partition is being merged or has changed its leader")
	}
	r.ProposeEmpty() // Followers learn of the commit at once.
	return proposeResponse{Index: results[0].Rev, Members: r.Group().Status().Peers}, nil
}
