package node

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// changeTimeout bounds one planning pass and one Raft configuration change.
const tendTimeout = 5 * time.Second

// runReconciler brings the Raft configuration of each group that this node leads to the planned
// one, one change at a time. Each change follows from the cluster state and the current
// configuration alone, so the next leader can continue.
func (n *Node) tend() {
	tick := time.NewTicker(lookInterval)
	defer tick.Stop()
	for {
		changed := n.documents.Changed()
		n.lookAround()
		acted := false
		for n.tendGroups() {
			acted = true
			n.lookAround()
		}
		if acted {
			n.tellTended()
		}
		select {
		case <-changed:
		case <-n.looking:
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
	}
}

// serves is told that this node leads a partition. It has to know at once how the members are: until it does, they seem not to answer.
func (n *Node) serves() {
	n.watch.WakeAll()
	n.invalidation.BecameLeader()
	wake(n.looking)
}

// reconcile makes one change in each group that needs one, and reports whether it made any.
func (n *Node) tendGroups() (acted bool) {
	routes := n.router.Routes()
	for _, r := range n.Replicas() {
		goal, ok := n.goal(routes, r.ID())
		if applied, some := n.hasEmpty(r); some && r.Leads() {
			_ = n.passRanged(r, applied)
		}
		if !ok || !r.Leads() || n.ctx.Err() != nil {
			continue
		}
		if c := routes.State.Change(r.ID()); c != nil && c.Kind == placement.Merge || r.Frozen() {
			continue // A merge needs both groups to keep their members.
		}
		action := placement.Reconcile(goal, n.identity.Node(), n.members(r))
		if action.Kind != placement.Nothing && n.act(r, action) {
			acted = true
		}
	}
	return acted
}

// Members returns the members of a replica's group, with their liveness and progress.
func (n *Node) members(r *partition.Replica) []placement.Member {
	status := r.Group().Status()
	return n.membersOf(r, &status)
}

func (n *Node) membersOf(r *partition.Replica, status *raftgroup.Status) (members []placement.Member) {
	now := n.cfg.Clock.Mono()
	for _, p := range status.Peers {
		m := placement.Member{ID: p.ID, Addr: p.Addr, Voter: p.Voter}
		if p.ID == n.identity.Node() {
			m.Live, m.CaughtUp = true, true
		} else if seen, ok := n.sights.get(p.ID); ok && now-seen.at < liveFor {
			m.Live = true
			if s := seen.sight.replica(r.ID()); s != nil {
				// A replica without state cannot vote.
				m.CaughtUp = !s.Empty && s.Applied > 0 && s.Applied+caughtUpWithin >= status.Commit
			}
		}
		members = append(members, m)
	}
	return members
}

// Uninitialized reports whether a member of a replica's group waits for a snapshot, and the highest
// index that such a member has applied.
func (n *Node) hasEmpty(r *partition.Replica) (applied uint64, some bool) {
	for _, p := range r.Group().Status().Peers {
		if seen, ok := n.sights.get(p.ID); ok {
			if s := seen.sight.replica(r.ID()); s != nil && s.Empty {
				applied, some = max(applied, s.Applied), true
			}
		}
	}
	return applied, some
}

// applyAction makes and logs one configuration change, and reports whether it succeeded.
func (n *Node) act(r *partition.Replica, a placement.Action) bool {
	ctx, cancel := context.WithTimeout(n.ctx, tendTimeout)
	defer cancel()
	peer := raftgroup.Peer{ID: a.Peer.ID, Addr: a.Peer.Addr}
	err := r.Configure(ctx, func() error { return n.change(ctx, r, a.Kind, peer) })
	log, text := n.cfg.Logger.Info(), "changed the members of a group"
	if err != nil {
		log, text = n.cfg.Logger.Warn().Err(err), "failed to change the members of a group; retrying"
	}
	log.Uint32("partition", r.ID()).Stringer("action", a.Kind).Str("node", a.Peer.ID).Str("reason", a.Why).Msg(text)
	return err == nil
}

func (n *Node) change(ctx context.Context, r *partition.Replica, kind placement.ActionKind, peer raftgroup.Peer) (err error) {
	switch kind {
	case placement.AddNonvoter:
		if err = n.passRanged(r, skipped(r)); err == nil {
			err = r.Group().AddNonvoter(ctx, peer)
		}
		if err == nil {
			n.lookAgain(peer.ID, r.ID()) // The cached report may describe an earlier replica on that node.
		}
	case placement.AddVoter:
		peer.Voter = true
		err = r.Group().AddVoter(ctx, peer)
	case placement.Demote:
		err = r.Group().Demote(ctx, peer.ID)
	case placement.Remove:
		err = r.Group().Remove(ctx, peer.ID)
	case placement.Transfer:
		err = r.Group().TransferLeadership(ctx, peer.ID)
	}
	return err
}

// Pending describes an outstanding configuration change of a group that this node leads, or returns
// nil if there is none.
func (n *Node) Placed() error {
	routes := n.router.Routes()
	for _, r := range n.Replicas() {
		if !r.Leads() {
			continue
		}
		goal, ok := n.goal(routes, r.ID())
		a := placement.Reconcile(goal, n.identity.Node(), n.members(r))
		if !ok || a.Why == "" {
			continue
		}
		what := a.Why
		if a.Kind != placement.Nothing {
			what = fmt.Sprintf("%v %s (%s)", a.Kind, a.Peer.ID, a.Why)
		}
		return fmt.Errorf("partition %d: %s", r.ID(), named(routes.State, what))
	}
	return nil
}

// withNames replaces the node IDs in text with node names.
func named(s *placement.State, text string) string {
	for i := range s.Nodes {
		text = strings.ReplaceAll(text, s.Nodes[i].ID, s.Called(s.Nodes[i].ID))
	}
	return text
}

// goalOf returns the planned members of a group, or false if the cluster state has none. Raft
// addresses a node by its ID.
func (n *Node) goal(routes *router.Routes, id uint32) (g placement.Goal, ok bool) {
	switch at := routes.ByID[id]; {
	case routes.Version == 0:
		return g, false
	case id == fsm.Meta:
		g = routes.State.MetaGoal()
	case at != nil:
		g = routes.State.RangeGoal(at)
	default:
		return g, false
	}
	for _, peers := range [][]placement.Peer{g.Voters, g.Nonvoters} {
		for i := range peers {
			peers[i].Addr = peers[i].ID
		}
	}
	return g, true
}
