package node

import (
	"errors"
	"maps"
	"slices"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
)

// syncInterval is how often the manager retries work that was blocked, if no change wakes it.
const keepInterval = 500 * time.Millisecond

// followState keeps the local replicas in line with the cluster state.
func (n *Node) keepState() {
	tick := time.NewTicker(keepInterval)
	defer tick.Stop()
	for {
		changed := n.documents.Changed()
		if err := n.follow(); err != nil {
			n.fault(err)
			return
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
	}
}

// sync loads the cluster state, creates the replicas that it assigns to this node, and destroys
// those that it no longer assigns.
func (n *Node) follow() error {
	if err := n.adopt(); err != nil {
		return err
	}
	routes := n.router.Routes()
	for _, r := range routes.State.Ranges {
		if n.Replica(r.ID) != nil || !slices.Contains(r.Replicas, n.identity.Node()) {
			continue
		}
		if err := n.add(&r); err != nil {
			return err
		}
	}
	return n.retireUnwanted(routes)
}

// create creates and opens a replica. If another local replica still holds part of the range, it
// does nothing and the next sync retries. The record may exist already, from an interrupted attempt
// or from a split.
func (n *Node) add(r *placement.Range) error {
	if !n.births.begin(r.ID) {
		return nil
	}
	defer n.births.end(r.ID)
	if n.Replica(r.ID) != nil || !n.claims.take(r.ID, r.From, r.To) {
		return nil
	}
	create := fsm.Create
	if r.Epoch > 1 {
		create = fsm.CreateEmpty // The log covers an earlier range, so wait for a snapshot.
	}
	err := create(n.store, r.ID, r.From, r.To)
	n.claims.release(r.ID)
	switch {
	case errors.Is(err, fsm.ErrClaimed), errors.Is(err, fsm.ErrClearing):
		return nil
	case err != nil && !errors.Is(err, fsm.ErrExists):
		return err
	}
	return n.openReplica(r.ID)
}

// SyncState installs the local meta replica's cluster state in the router and the RPC address book
// if it is newer. It also replaces routes that were learned from partitions and have expired. It
// returns placement.ErrRemoved if this node has left. Calls must not overlap.
func (n *Node) adopt() error {
	s, version, err := n.documents.LocalState()
	old := n.router.Routes()
	if err != nil || version < old.Version || version == old.Version && (old.LearnedUntil == 0 || n.cfg.Clock.Mono() < old.LearnedUntil) {
		return err
	}
	if err := n.belong(s.ClusterID); err != nil {
		return err
	}
	addresses := map[string]string{}
	for _, node := range s.Nodes {
		if node.Status != placement.Left {
			addresses[node.ID] = node.PeerAddr
		} else if node.ID == n.identity.Node() {
			return placement.ErrRemoved
		}
	}
	n.hub.SetAddresses(addresses)
	if !maps.Equal(addresses, n.addresses) {
		// The addresses must survive a power failure. If all nodes lose power, none can commit the
		// meta log before they have found each other.
		if err := n.store.Checkpoint(nil); err != nil {
			return err
		}
		n.addresses = addresses
	}
	n.router.SetRoutes(s, version)
	if meta := n.Replica(fsm.Meta); meta != nil && version > old.Version {
		meta.Nudge() // Otherwise followers learn of the commit up to a second later.
	}
	n.watch.MembersChanged()
	n.sights.keep(s.Members())
	n.presence.keep(s.Members())
	if len(s.Changes) > 0 {
		wake(n.stepping)
	}
	return nil
}

func (n *Node) belong(cluster string) error {
	before := n.identity.Cluster()
	err := n.identity.Belong(cluster)
	if err == nil && before == "" && n.cfg.OnBelong != nil {
		n.cfg.OnBelong()
	}
	return err
}

// HasState reports whether the local replica has the cluster state, and so the cluster's other
// metadata.
func (n *Node) Member() bool {
	_, version, err := n.documents.LocalState()
	return err == nil && version > 0
}
