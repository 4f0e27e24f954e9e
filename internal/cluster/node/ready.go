package node

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"kahuna/internal/cluster/partition"
)

// readyFor is for how long a node that could serve is still called ready. An election takes less, and all nodes miss that leader: who
// sends clients only to nodes that are ready must not be left without any.
const readyFor = 5 * time.Second

// Ready tells why the node can't serve; nil when it can, or could a moment ago: the range map is known, and the groups of its replicas have
// leaders that they have caught up with. It does not wait.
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

// tends tells whether the node is in the cluster and knows the range map, so that it can look after what it leads. It may not be ready: a
// partition without a majority, of which it has a replica, must not keep it from that.
func (n *Node) tends() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.starting == nil && n.router.routes.Load().version > 0
}

// serving tells why the node can't serve now.
func (n *Node) serving() error {
	routes := n.router.routes.Load()
	if routes.version == 0 {
		return errors.New("the range map is not known yet")
	}
	for id, r := range routes.byID {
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

// behindMax is by how many entries a replica of a node that is ready may be behind.
const behindMax = 4096

// current tells why a replica is of no use yet.
func (n *Node) current(r *partition.Replica) error {
	if r.Leads() {
		return nil
	}
	s := r.Group().Status()
	switch {
	case s.LeaderID == "" || s.LeaderID == n.identity.Node():
		return fmt.Errorf("partition %d has no leader yet; do other nodes run, and reach this one at %s?", r.ID(), n.cfg.Network.LocalAddr())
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
