package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/status/nodestatus"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// leaderlessAfter is how long a node goes without a meta leader before it registers again. It is longer than an
// election.
const leaderlessAfter = 3 * time.Second

// watchMembership keeps this node's description in the cluster state true, and stops the node once it has been removed.
//
// A node normally learns both from the meta log. But it receives no more entries if it was partitioned at the time of
// its removal, or if the members have a wrong address for it. Its local state then looks right. A node without a meta
// leader therefore registers again, which the cluster refuses for a removed node.
func (m *Manager) watchMembership(ctx context.Context) {
	since := m.cfg.Clock.Mono()
	for clock.Pause(ctx, nodestatus.PollInterval) {
		leaderless := m.cfg.Router.KnownLeader(fsm.Meta) == ""
		if !leaderless {
			_ = m.Ready() // Ready's grace period counts from its last successful call.
		}
		if !leaderless && !m.misdescribed() {
			since = m.cfg.Clock.Mono()
			continue
		}
		if m.cfg.Clock.Mono()-since < leaderlessAfter && !m.outsideMeta() {
			continue
		}
		since = m.cfg.Clock.Mono()
		if err := m.registerAgain(ctx); errors.Is(err, placement.ErrRemoved) {
			m.cfg.OnFatal(err)
			return
		}
	}
}

// misdescribed reports whether the local cluster state has changed this node's description since it has joined. The
// registration of an earlier process can arrive that late.
func (m *Manager) misdescribed() bool {
	return m.Joined() && !describes(m.cfg.Router.State(), m.cfg.Self)
}

// registerAgain corrects the members' view of this node. If that fails, the members may be unable to elect a leader until
// they know this node's address, so it tells them directly. If it reaches none of them, their addresses may have changed
// since it last received an entry, so it uses the join list.
func (m *Manager) registerAgain(ctx context.Context) error {
	err := m.registerIfChanged(ctx)
	if err == nil || isFatal(err) || !m.Joined() { // Until the node has joined, the join loop announces it.
		return err
	}
	m.tellMembers(ctx)
	reachable := func(node string) bool { return !m.cfg.Status.Unreachable(node) }
	if slices.ContainsFunc(m.cfg.Status.Peers(), reachable) {
		return err
	}
	return m.joinListed(ctx)
}

// outsideMeta reports whether the latest meta configuration in the local log excludes this node.
// That entry is the last one that a removed node receives, and it never learns that it committed.
func (m *Manager) outsideMeta() bool {
	r := m.cfg.Replicas.Get(fsm.Meta)
	if r == nil {
		return false
	}
	peers := r.Group().Status().Peers
	return len(peers) > 0 && !slices.ContainsFunc(peers, func(p raftgroup.Peer) bool { return p.ID == m.cfg.Self.ID })
}

// registerIfChanged is register, unless the cluster state already describes this node. After a slow
// election, a needless write would delay the new leader's timestamp bound, for which all clients wait.
func (m *Manager) registerIfChanged(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, m.cfg.RequestTimeout)
	defer cancel()
	s, _, err := m.cfg.Meta.State(limited)
	if err != nil || s == nil {
		return err
	}
	if describes(s, m.cfg.Self) {
		return nil
	}
	return m.register(ctx)
}
