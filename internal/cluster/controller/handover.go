package controller

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
)

const (
	// handoversAtOnce limits the concurrent transfers from this node.
	handoversAtOnce = 64
	// handoverRetry is the pause after a failed transfer, during which its group rejected writes.
	handoverRetry = 10 * time.Second
)

// handover is a group that this node leads, and the decision to give it up.
type handover struct {
	placement.Handover
	replica *partition.Replica
	failed  bool // a transfer was tried, and none has succeeded
}

// pendingHandover is a decision that waits until it is due, on the monotonic clock.
type pendingHandover struct {
	why string
	due time.Duration
}

// runHandovers applies placement.State.Handover to the groups that this node leads, once per interval. It needs
// neither the meta leader nor a write, so it also works when this node is the impaired meta leader.
func (c *Controller) runHandovers(ctx context.Context) {
	pending := map[uint32]pendingHandover{}
	for !c.cfg.KeepLeaders && clock.Pause(ctx, nodestatus.PollInterval) && !c.cfg.Membership.RefusesLeadership() {
		c.leaveStalled(ctx)
		now, previous := c.cfg.Clock.Mono(), pending
		pending = map[uint32]pendingHandover{}
		var due []*handover
		for _, h := range c.decideHandovers() {
			p := previous[h.replica.ID()]
			if p.why != h.Why {
				p = pendingHandover{why: h.Why, due: now + h.After}
			}
			pending[h.replica.ID()] = p
			if now >= p.due {
				due = append(due, h)
			}
		}
		limited, cancel := context.WithTimeout(ctx, changeTimeout)
		c.handOver(limited, due)
		cancel()
		for _, h := range due {
			if h.failed && !h.Force {
				pending[h.replica.ID()] = pendingHandover{why: h.Why, due: c.cfg.Clock.Mono() + handoverRetry}
			}
		}
	}
}

// leaveStalled steps down in the groups in which this node has stalled. A transfer would wait
// for the entries that make no progress. The node's lower rank moves its other leaderships.
func (c *Controller) leaveStalled(ctx context.Context) {
	stuck, penalty := c.cfg.Status.FindStalls(ctx)
	for _, r := range stuck {
		c.cfg.Logger.Warn().Uint32("partition", r.ID()).Dur("penalty-ms", penalty).
			Msg("this leader makes no progress although the other voters could; stepping down; check this node's disk and network, including the MTU")
		r.Group().StepDown()
	}
}

// DrainLeaders transfers this node's leaderships to other voters before it stops, which spares
// their groups an election timeout. The node keeps the leaderships that have not moved when ctx is
// done, and accepts no more transfers. Leases keep their remaining time in either case.
func (c *Controller) DrainLeaders(ctx context.Context) {
	c.cfg.Membership.RefuseLeadership()
	c.handOver(ctx, c.decideHandovers())
	taskgroup.Each(c.cfg.Replicas.All(), handoversAtOnce, func(r *partition.Replica) {
		r.RecordLeaseClock(ctx) // for a leadership that stays here
	})
}

// decideHandovers returns the groups that this node leads and should give up.
func (c *Controller) decideHandovers() (all []*handover) {
	state := c.cfg.Router.State()
	for _, r := range c.cfg.Replicas.All() {
		if !r.Group().Status().Leader {
			continue
		}
		if h := state.Handover(c.leadership(r)); len(h.To) > 0 {
			all = append(all, &handover{Handover: h, replica: r})
		}
	}
	return all
}

// leadership returns what this node knows about a group that it leads.
func (c *Controller) leadership(r *partition.Replica) *placement.Leadership {
	routes := c.cfg.Router.Routes()
	goal, _ := goalOf(routes, r.ID())
	l := &placement.Leadership{
		Group: r.ID(), Self: c.cfg.NodeID, Members: c.cfg.Status.Members(r), Goal: goal.Voters,
		SendingSnapshot: r.Group().Status().SendingSnapshot, Condition: c.condition,
		Together: routes.State.LeadersTogether(&c.cfg.Limits),
	}
	if ranges := routes.State.Ranges; len(ranges) == 1 {
		l.PartitionLeader = c.cfg.Router.KnownLeader(ranges[0].ID)
	}
	return l
}

func (c *Controller) condition(node string) placement.Condition {
	condition := c.cfg.Status.Condition(node)
	condition.Stopping = node == c.cfg.NodeID && c.cfg.Membership.RefusesLeadership()
	return condition
}

// handOver executes handovers concurrently. It skips the successors that are stopping, do not respond now, or have
// fallen in rank since their last poll.
func (c *Controller) handOver(ctx context.Context, all []*handover) {
	var successors []string
	for _, h := range all {
		successors = append(successors, h.To...)
	}
	slices.Sort(successors)
	refusing := nodestatus.CallEach(ctx, slices.Compact(successors), func(ctx context.Context, node string) bool {
		return c.cfg.Membership.AcceptsLeadership(ctx, node) && c.cfg.Status.Poll(ctx, node)
	})
	taskgroup.Each(all, handoversAtOnce, func(h *handover) {
		for _, to := range c.cfg.Router.State().Handover(c.leadership(h.replica)).To {
			if slices.Contains(h.To, to) && !slices.Contains(refusing, to) && ctx.Err() == nil && c.tryHandover(ctx, h, to) {
				return
			}
		}
	})
}

// tryHandover transfers a leadership to one successor. It returns false if the next one should be tried.
func (c *Controller) tryHandover(ctx context.Context, h *handover, to string) bool {
	log := c.cfg.Logger.With().
		Uint32("partition", h.replica.ID()).Str("to", c.cfg.Router.State().DisplayName(to)).Str("reason", h.Why).Logger()
	// A transfer waits for this node's syncs. If it is bound to time out, it only delays the election.
	if syncTime := c.condition(c.cfg.NodeID).SyncTime; h.Force && syncTime >= c.cfg.ElectionTimeout {
		log.Warn().Dur("sync-ms", syncTime).Msg("the disk is too slow to transfer a leadership; stepping down")
		h.replica.Group().StepDown()
		return true
	}
	err := h.replica.TransferLeadership(ctx, to)
	h.failed = err != nil
	switch {
	case err == nil:
		log.Info().Msg("transferred a leadership")
		return true
	case !h.replica.Group().Status().Leader:
		return true
	case h.Force:
		log.Warn().Err(err).Msg("failed to transfer a leadership; stepping down")
		h.replica.Group().StepDown()
		return true
	}
	log.Warn().Err(err).Msg("failed to transfer a leadership")
	return false
}
