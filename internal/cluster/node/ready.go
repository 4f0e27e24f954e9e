package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/cluster/partition"
)

// readyGrace is how long a node stays ready after it could last serve. It is longer than an
// election. All nodes lose a leader at the same time, and a load balancer must not be left without
// any ready node.
const readyFor = 5 * time.Second

// Ready returns nil if the node can serve, or could within readyGrace, and otherwise the reason. A
// node can serve when it knows the range map and each local replica has a leader and is caught up.
// Ready does not block.
func (n *Node) Ready() error {
	n.mu.Lock()
	err := n.starting
	n.mu.Unlock()
	if err != nil {
		return err
	}
	now := n.cfg.Clock.Mono()
	if err = n.serving(); err == nil {
		n.served.Store(int64(now) + 1)
		return nil
	}
	if served := n.served.Load(); served > 0 && now-time.Duration(served) < readyFor {
		return nil
	}
	return err
}

// Joined reports whether the node is a member and knows the range map. Background work waits for
// this and not for Ready, so that one partition without a quorum does not stop work on the others.
func (n *Node) tends() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.starting == nil && n.router.Routes().Version > 0
}

// checkServing returns the reason why the node cannot serve now, or nil.
func (n *Node) serving() error {
	routes := n.router.Routes()
	if routes.Version == 0 {
		return errors.New("the range map is not known yet")
	}
	for id, r := range routes.ByID {
		if slices.Contains(r.Replicas, n.identity.Node()) && n.Replica(id) == nil && n.absorber(id) == nil {
			return fmt.Errorf("the replica of partition %d is not open yet", id)
		}
	}
	for _, r := range n.Replicas() {
		if err := n.current(r); err != nil {
			return err
		}
	}
	return nil
}

// lagMax is the number of entries by which a replica of a ready node may lag.
const behindMax = 4096

func (n *Node) current(r *partition.Replica) error {
	if r.Leads() {
		return nil
	}
	s := r.Group().Status()
	switch {
	case s.LeaderID == "" || s.LeaderID == n.identity.Node():
		return fmt.Errorf("partition %d has no leader yet; check that the other nodes are running and can reach this node at %s", r.ID(), n.cfg.Network.LocalAddr())
	case s.Applied+behindMax < s.Commit:
		return fmt.Errorf("the replica of partition %d is %d entries behind", r.ID(), s.Commit-s.Applied)
	}
	return nil
}

func (n *Node) setReady(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.starting = err
}
