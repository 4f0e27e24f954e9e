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

// A node that is removed learns it from the log of the meta group, if that still reaches it. One that was cut off meanwhile hears
// nothing any more: its group has gone on without it. So a node that follows nobody asks.

// lostAfter is for how long a node has followed no leader of the meta group before it asks the others whether it is still a member: longer
// than an election takes. The end of the log, which says who left, may not have come here either.
const lostAfter = 3 * time.Second

// watchMembership finds out that the node was removed, until the node stops.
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
		if n.router.known(fsm.Meta) != "" {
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

// outsideMeta tells whether the meta group's members, as far as its log came here, are others: the end of that log, which says who left,
// is the last that a node which is removed gets, and nobody tells it any more that this is committed.
func (n *Node) outsideMeta() bool {
	r := n.Replica(fsm.Meta)
	if r == nil {
		return false
	}
	peers := r.Group().Status().Peers
	return len(peers) > 0 && !slices.ContainsFunc(peers, func(p raftgroup.Peer) bool { return p.ID == n.identity.Node() })
}

// askMembership tells the cluster about this node once more, which a removed one may not.
func (n *Node) askMembership() error {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
	defer cancel()
	_, err := n.admit(ctx, n.self())
	return err
}
