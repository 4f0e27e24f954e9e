package node

import (
	"context"
	"fmt"
	"strings"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// tendTimeout bounds one change of a group's members.
const tendTimeout = 5 * time.Second

// tend brings the groups that this node leads to what the cluster's state says, one change at a time for each group, until the
// node stops. A change that is not finished when the leadership or the node ends is taken up by the next leader: what is to be done
// follows from the state and the group's members alone.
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
	n.feeds.table.WakeAll()
	n.hearers.serves()
	wake(n.looking)
}

// tendGroups makes one change in each group that needs one, and tells whether it made any.
func (n *Node) tendGroups() (acted bool) {
	routes := n.router.routes.Load()
	for _, r := range n.Replicas() {
		goal, ok := n.goal(routes, r.ID())
		if applied, some := n.hasEmpty(r); some && r.Leads() {
			_ = n.passRanged(r, applied)
		}
		if !ok || !r.Leads() || n.ctx.Err() != nil {
			continue
		}
		if c := routes.state.Change(r.ID()); c != nil && c.Kind == placement.Merge || r.Frozen() {
			continue // the members of both stay until that has ended
		}
		action := placement.Reconcile(goal, n.identity.Node(), n.members(r))
		if action.Kind != placement.Nothing && n.act(r, action) {
			acted = true
		}
	}
	return acted
}

// members are a group's members as its leader sees them.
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
				m.CaughtUp = !s.Empty && s.Applied > 0 && s.Applied+caughtUpWithin >= status.Commit // one that has nothing votes for nobody
			}
		}
		members = append(members, m)
	}
	return members
}

// hasEmpty tells whether a member has a replica that waits for a snapshot, and what it has applied of the log before.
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

// act carries out a change of a group, and tells whether it was made.
func (n *Node) act(r *partition.Replica, a placement.Action) bool {
	ctx, cancel := context.WithTimeout(n.ctx, tendTimeout)
	defer cancel()
	peer := raftgroup.Peer{ID: a.Peer.ID, Addr: a.Peer.Addr}
	err := r.Configure(ctx, func() error { return n.change(ctx, r, a.Kind, peer) })
	log := n.cfg.Logger.Info()
	if err != nil {
		log = n.cfg.Logger.Warn().Err(err)
	}
	log.Uint32("partition", r.ID()).Stringer("action", a.Kind).Str("node", a.Peer.ID).Str("why", a.Why).Msg("the group's members are changed")
	return err == nil
}

// change makes one change of a group's members.
func (n *Node) change(ctx context.Context, r *partition.Replica, kind placement.ActionKind, peer raftgroup.Peer) (err error) {
	switch kind {
	case placement.AddNonvoter:
		if err = n.passRanged(r, skipped(r)); err == nil {
			err = r.Group().AddNonvoter(ctx, peer)
		}
		if err == nil {
			n.lookAgain(peer.ID, r.ID()) // what is known may be of a replica that the node had before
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

// Placed tells what is still to be done in the groups that this node leads; nil: nothing.
func (n *Node) Placed() error {
	routes := n.router.routes.Load()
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
		return fmt.Errorf("partition %d: %s", r.ID(), named(routes.state, what))
	}
	return nil
}

// named has a text call nodes by their names.
func named(s *placement.State, text string) string {
	for i := range s.Nodes {
		text = strings.ReplaceAll(text, s.Nodes[i].ID, s.Called(s.Nodes[i].ID))
	}
	return text
}

// goal is what the cluster's state says about the members of a group; false when it says nothing. Nodes have their ids as
// addresses: that is what groups know them by.
func (n *Node) goal(routes *routes, id uint32) (g placement.Goal, ok bool) {
	switch at := routes.byID[id]; {
	case routes.version == 0:
		return g, false
	case id == fsm.Meta:
		g = routes.state.MetaGoal()
	case at != nil:
		g = routes.state.RangeGoal(at)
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
