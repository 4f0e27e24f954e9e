// Package controller plans and executes changes of replica placement. It has four loops:
//
//   - The planner runs on the meta leader. It passes the cluster state and the nodes' reports to
//     placement.Plan, and writes the result back to the cluster state.
//   - The reconciler runs on each group's leader. It changes the Raft configuration to match the
//     cluster state.
//   - The handover loop runs on each group's leader. It passes the leadership to a voter of a
//     better rank.
//   - The executor runs on each partition's leader. It applies planned splits and merges in the
//     partition's log, and then records them in the cluster state.
//
// No loop has durable state of its own, so a new leader continues where the previous one stopped.
package controller

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/membership"
	"kahuna/internal/cluster/meta"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/replicas"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/raftgroup"
)

// Config configures a Controller and connects it to the rest of the node.
type Config struct {
	NodeID         string
	Limits         placement.Limits
	KeepLeaders    bool // skip the planned leadership transfers and the handover loop
	RequestTimeout time.Duration
	// ElectionTimeout is the least time that Raft allows for a transfer.
	ElectionTimeout time.Duration
	Clock           clock.Clock
	Logger          zerolog.Logger

	Endpoint   *rpc.Endpoint
	Router     *router.Router
	Meta       *meta.Store
	Store      *storage.Store
	Status     *nodestatus.Monitor
	Replicas   *replicas.Set
	Membership *membership.Manager

	// Now returns the local TSO's approximate time, or 0 if it is not serving.
	Now func() op.Timestamp
	// EnableFastPath lets the TSO enable its co-located fast path. The planner calls it once per
	// pass.
	EnableFastPath func(context.Context, *placement.State)
	// OnFatal is called with an error after which the node must stop.
	OnFatal func(error)
}

// Controller plans placement changes, and executes them in the groups that this node leads.
type Controller struct {
	cfg Config
	// leadingSince is the monotonic time since which this node leads the meta group, or 0. Only the
	// planner uses it.
	leadingSince time.Duration
	// pausedUntil is the monotonic time until which the planner does not balance leaders.
	pausedUntil   atomic.Int64
	whole         wholeLog                               // Only the planner uses it.
	bottlenecks   atomic.Pointer[[]placement.Bottleneck] // nil unless this node plans
	configApplied chan struct{}                          // wakes the planner
	changePlanned chan struct{}                          // wakes the executor
}

// New returns a Controller and registers its RPC handlers.
func New(cfg Config) *Controller {
	c := &Controller{cfg: cfg, configApplied: make(chan struct{}, 1), changePlanned: make(chan struct{}, 1)}
	c.whole.epochs = map[placement.Whole]uint64{}
	transferRPC.Handle(cfg.Endpoint, c.handleTransfer)
	pauseRPC.Handle(cfg.Endpoint, c.handlePause)
	configAppliedRPC.Handle(cfg.Endpoint, c.handleConfigApplied)
	checkpointRPC.Handle(cfg.Endpoint, c.handleCheckpoint)
	mergeRPC.Handle(cfg.Endpoint, c.handleMerge)
	return c
}

// Run runs the four loops until ctx is done.
func (c *Controller) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.runPlanner(ctx) })
	wg.Go(func() { c.runReconciler(ctx) })
	wg.Go(func() { c.runHandovers(ctx) })
	c.runExecutor(ctx)
	wg.Wait()
}

// Wake makes the executor look for splits and merges before its next interval.
func (c *Controller) Wake() { notify.Send(c.changePlanned) }

// runPlanner plans once per interval while this node leads the meta group.
func (c *Controller) runPlanner(ctx context.Context) {
	tick := time.Tick(nodestatus.PollInterval)
	for {
		extra := false
		select {
		case <-tick:
		case <-c.configApplied:
			extra = true
		case <-ctx.Done():
			return
		}
		if !c.cfg.Replicas.Leads(fsm.Meta) {
			c.leadingSince = 0
			c.bottlenecks.Store(nil)
			continue
		}
		if c.leadingSince == 0 {
			c.leadingSince = max(1, c.cfg.Clock.Mono())
		}
		if err := c.plan(ctx, extra); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn().Err(err).Msg("replica placement failed; retrying")
		}
	}
}

// plan runs the planner, writes the new cluster state and requests the planned leadership
// transfers. An extra pass between two ticks only completes finished changes, because the planner's
// rate limits assume one pass per interval.
func (c *Controller) plan(ctx context.Context, extra bool) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	s, version, err := c.cfg.Meta.State(ctx)
	if err != nil || s == nil {
		return err
	}
	now := c.cfg.Now()
	if now == 0 {
		return nil
	}
	if !extra {
		c.cfg.EnableFastPath(ctx, s)
	}
	reports := c.cfg.Status.Reports(s, c.leadingSince)
	c.explainWhole(s, reports, now)
	limits := c.cfg.Limits
	if c.cfg.Clock.Mono() < time.Duration(c.pausedUntil.Load()) {
		limits.Transfers = 0
	}
	decisions := placement.Plan(s, reports, now, limits)
	if extra {
		decisions = slices.DeleteFunc(decisions, func(s placement.Decision) bool { return s.Kind != placement.EndMove })
	}
	for _, decision := range decisions {
		decision.From, decision.To = s.DisplayName(decision.From), s.DisplayName(decision.To)
		c.cfg.Logger.Info().Stringer("step", decision).Msg("planned a placement change")
	}
	next, err := placement.Apply(s, decisions, now)
	if err != nil {
		return err
	}
	if next != s {
		if _, err := c.cfg.Meta.Put(ctx, meta.StateKey, next.Encode(), version); err != nil {
			return err
		}
	}
	var errs []error
	for _, decision := range decisions {
		if decision.Kind == placement.TransferLeader && !c.cfg.KeepLeaders {
			errs = append(errs, c.requestTransfer(ctx, s, reports[decision.From].Replicas, decision))
		}
	}
	return errors.Join(errs...)
}

// requestTransfer requests a planned leadership transfer. replicas is the report of the leader's node.
func (c *Controller) requestTransfer(ctx context.Context, s *placement.State, replicas []placement.ReplicaReport, d placement.Decision) error {
	i := slices.IndexFunc(replicas, func(r placement.ReplicaReport) bool { return r.Range == d.Range })
	if i < 0 {
		return nil
	}
	err := TransferLeader(ctx, c.cfg.Endpoint, &replicas[i], d.From, d.To)
	if errors.Is(err, raftgroup.ErrUnreachable) { // Nothing was changed, for example because the leader moved.
		return nil
	}
	return err
}
