package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// changeTimeout bounds one planning pass and one Raft configuration change.
const changeTimeout = 5 * time.Second

// runReconciler brings the Raft configuration of each group that this node leads to the planned
// one, one change at a time. Each change follows from the cluster state and the current
// configuration alone, so the next leader can continue.
func (c *Controller) runReconciler(ctx context.Context) {
	tick := time.Tick(nodestatus.PollInterval)
	for {
		changed := c.cfg.Meta.Changed()
		c.cfg.Status.PollMembers(ctx)
		acted := false
		for c.reconcile(ctx) {
			acted = true
			c.cfg.Status.PollMembers(ctx)
		}
		if acted {
			c.notifyConfigApplied(ctx)
		}
		select {
		case <-changed:
		case <-c.cfg.Status.PollRequested():
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// reconcile makes one change in each group that needs one, and reports whether it made any.
func (c *Controller) reconcile(ctx context.Context) (acted bool) {
	routes := c.cfg.Router.Routes()
	for _, r := range c.cfg.Replicas.All() {
		goal, ok := goalOf(routes, r.ID())
		if applied, some := c.cfg.Status.Uninitialized(r); some && r.Leads() {
			_ = truncateForNewReplica(r, applied)
		}
		if !ok || !r.Leads() || ctx.Err() != nil {
			continue
		}
		if change := routes.State.Change(r.ID()); change != nil && change.Kind == placement.Merge || r.Frozen() {
			continue // A merge needs both groups to keep their members.
		}
		if !slices.Contains(goal.Voters, c.cfg.NodeID) {
			goal.Voters = c.byRank(routes.State, goal.Voters) // Reconcile transfers the leadership to the first that can take it.
		}
		action := placement.Reconcile(goal, c.cfg.NodeID, c.cfg.Status.Members(r))
		if action.Kind != placement.Nothing && c.applyAction(ctx, r, goal, action) {
			acted = true
		}
	}
	return acted
}

// byRank returns a sorted copy of nodes, best first.
func (c *Controller) byRank(s *placement.State, nodes []string) []string {
	return slices.SortedStableFunc(slices.Values(nodes), func(a, b string) int {
		return s.Rank(a, c.condition(a)).Compare(s.Rank(b, c.condition(b)))
	})
}

// applyAction makes and logs one configuration change, and reports whether it succeeded.
func (c *Controller) applyAction(ctx context.Context, r *partition.Replica, goal placement.Goal, a placement.Action) bool {
	timeout := changeTimeout
	if withdrawsVote(a.Kind) {
		timeout += c.cfg.RequestTimeout // ConfirmWithout takes as long as a write.
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	peer := raftgroup.Peer{ID: a.Node, Addr: a.Node}
	err := r.Configure(ctx, func() error {
		// While this call waited, a consistency check may have discarded a voter that a relies on.
		if placement.Reconcile(goal, c.cfg.NodeID, c.cfg.Status.Members(r)) != a {
			return errors.New("the status of the members has changed")
		}
		return c.changeConfig(ctx, r, a.Kind, peer)
	})
	log, text := c.cfg.Logger.Info(), "changed the members of a group"
	if err != nil {
		log, text = c.cfg.Logger.Warn().Err(err), "failed to change the members of a group; retrying"
	}
	log.Uint32("partition", r.ID()).Stringer("action", a.Kind).Str("node", a.Node).Str("reason", a.Why).Msg(text)
	return err == nil
}

// withdrawsVote reports whether an action can take a vote from a member.
func withdrawsVote(kind placement.ActionKind) bool {
	return kind == placement.Demote || kind == placement.Remove
}

func (c *Controller) changeConfig(ctx context.Context, r *partition.Replica, kind placement.ActionKind, peer raftgroup.Peer) (err error) {
	if r.ID() == fsm.Meta && kind != placement.AddNonvoter && kind != placement.Transfer {
		// A majority of the current voters must have witnessed the latest timestamp; see package tso.
		if _, err := c.cfg.Router.Now(ctx, 1); err != nil {
			return err
		}
	}
	if withdrawsVote(kind) {
		// A voter that has just failed, or whose disk hangs, still counts as live.
		if err := r.Group().ConfirmWithout(ctx, peer.ID); err != nil {
			return fmt.Errorf("the remaining voters may have no quorum: %w", err)
		}
	}
	switch kind {
	case placement.AddNonvoter:
		if err = truncateForNewReplica(r, skipReplay(r)); err == nil {
			err = r.Group().AddNonvoter(ctx, peer)
		}
		if err == nil {
			c.cfg.Status.Invalidate(peer.ID, r.ID()) // The cached report may describe an earlier replica on that node.
		}
	case placement.AddVoter:
		peer.Voter = true
		err = r.Group().AddVoter(ctx, peer)
	case placement.Demote:
		err = r.Group().Demote(ctx, peer.ID)
	case placement.Remove:
		err = r.Group().Remove(ctx, peer.ID)
	case placement.Transfer:
		err = r.TransferLeadership(ctx, peer.ID)
	}
	return err
}

// Pending describes an outstanding configuration change of a group that this node leads, or returns
// nil if there is none.
func (c *Controller) Pending() error {
	routes := c.cfg.Router.Routes()
	for _, r := range c.cfg.Replicas.All() {
		if !r.Leads() {
			continue
		}
		goal, ok := goalOf(routes, r.ID())
		a := placement.Reconcile(goal, c.cfg.NodeID, c.cfg.Status.Members(r))
		if !ok || a.Why == "" {
			continue
		}
		what := a.Why
		if a.Kind != placement.Nothing {
			what = fmt.Sprintf("%v %s (%s)", a.Kind, a.Node, a.Why)
		}
		return fmt.Errorf("partition %d: %s", r.ID(), withNames(routes.State, what))
	}
	return nil
}

// withNames replaces the node IDs in text with node names.
func withNames(s *placement.State, text string) string {
	for i := range s.Nodes {
		text = strings.ReplaceAll(text, s.Nodes[i].ID, s.DisplayName(s.Nodes[i].ID))
	}
	return text
}

// goalOf returns the planned members of a group, or false if the cluster state has none.
func goalOf(routes *router.Routes, id uint32) (g placement.Goal, ok bool) {
	switch at := routes.ByID[id]; {
	case routes.Version == 0:
	case id == fsm.Meta:
		return routes.State.MetaGoal(), true
	case at != nil:
		return routes.State.RangeGoal(at), true
	}
	return g, false
}

// replayEntriesMax is the longest log that a new replica receives in full.
const replayEntriesMax = 256

// skipReplay returns the index up to which the log must be truncated before a replica is added, or
// 0. For a long log a snapshot is cheaper than a replay, and it obeys the copy rate limit. Dropping
// the first entry is enough to force one, and no other replica needs that entry.
func skipReplay(r *partition.Replica) uint64 {
	if s := r.Group().Status(); s.First == 1 && s.Applied > replayEntriesMax {
		return s.First
	}
	return 0
}

// truncateForNewReplica drops the log entries that a new replica must not apply, because they
// belong to an earlier range of the partition. It also drops those up to applied: a replica that
// lost its state needs a snapshot at or after the last index that it applied.
func truncateForNewReplica(r *partition.Replica, applied uint64) error {
	err := r.Group().CompactPast(max(r.Machine().State().RangeIndex, applied))
	if errors.Is(err, raftgroup.ErrNothingToCompact) {
		err = fmt.Errorf("the log still has entries of the partition's earlier range: %w", err)
	}
	return err
}

// notifyConfigApplied asks the meta leader to poll this node and plan again. A replica change
// blocks other changes until the planner sees it finished, so this speeds up rebalancing. If the
// notification is lost or unsupported, the next regular pass has the same effect.
func (c *Controller) notifyConfigApplied(ctx context.Context) {
	c.cfg.Status.Refresh(true)
	ctx, cancel := context.WithTimeout(ctx, nodestatus.PollTimeout)
	defer cancel()
	if c.cfg.Replicas.Leads(fsm.Meta) {
		notify.Send(c.configApplied)
	} else if leader := c.cfg.Router.KnownLeader(fsm.Meta); leader != "" {
		_, _ = configAppliedRPC.Call(ctx, c.cfg.Endpoint, leader, configAppliedRequest(c.cfg.NodeID))
	}
}

// handleConfigApplied polls the node that changed a group's members and wakes the planner.
func (c *Controller) handleConfigApplied(ctx context.Context, req configAppliedRequest) (rpc.Empty, error) {
	c.cfg.Status.Poll(ctx, string(req))
	notify.Send(c.configApplied)
	return rpc.Empty{}, nil
}
