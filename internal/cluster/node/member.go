package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// leaderlessAfter is how long a node goes without a meta leader before it asks whether it is still
// a member. It is longer than an election.
const lostAfter = 3 * time.Second

// watchRemoval stops the node once it has been removed from the cluster.
//
// A node normally learns of its removal from the meta log. A node that was partitioned at the time
// receives no more entries, so a node without a meta leader registers again, which the cluster
// refuses for a removed node.
func (n *Node) watchMembership() {
	tick := time.NewTicker(lookInterval)
	defer tick.Stop()
	since := n.cfg.Clock.Mono()
	for {
		select {
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
		if n.router.KnownLeader(fsm.Meta) != "" {
			since = n.cfg.Clock.Mono()
			continue
		}
		if n.cfg.Clock.Mono()-since < lostAfter && !n.outsideMeta() {
			continue
		}
		since = n.cfg.Clock.Mono()
		if err := n.askMembership(); errors.Is(err, placement.ErrRemoved) {
			n.fault(err)
			return
		}
	}
}

// outsideMeta reports whether the latest meta configuration in the local log excludes this node.
// That entry is the last one that a removed node receives, and it never learns that it committed.
func (n *Node) outsideMeta() bool {
	r := n.Replica(fsm.Meta)
	if r == nil {
		return false
	}
	peers := r.Group().Status().Peers
	return len(peers) > 0 && !slices.ContainsFunc(peers, func(p raftgroup.Peer) bool { return p.ID == n.identity.Node() })
}

// checkMembership registers this node again. It returns placement.ErrRemoved for a removed node.
func (n *Node) askMembership() error {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
	defer cancel()
	_, err := n.admit(ctx, n.self())
	return err
}
