package placement

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
)

// Errors that reject a change of the cluster's nodes. Nothing was changed.
var (
	// ErrRemoved reports that a node has left. It can return only with a new data directory and ID.
	ErrRemoved = errors.New("placement: the node was removed from the cluster; start it with an empty data directory to join as a new one")
	// ErrUnknownNode reports that no member has the ID.
	ErrUnknownNode = errors.New("placement: there is no such node; NODE LIST shows the nodes")
	// ErrInUse reports that a node cannot leave because it still has replicas.
	ErrInUse = errors.New("placement: the node still has replicas; NODE DRAIN moves them away")
	// ErrTooMany reports that the cluster has MaxNodes nodes.
	ErrTooMany = fmt.Errorf("placement: the cluster has reached the limit of %d nodes", MaxNodes)
)

// Join adds a node, or updates the addresses, name and zone of a known node and keeps its status.
// It returns ErrRemoved for a node that has left.
//
// If a new node has the peer address of a member, that member has lost its data directory. It
// becomes Leaving, so that its replicas are replaced at once; if it does return at another address,
// it becomes Active again. If a known node takes the address of another member, that member is
// assumed to have moved too and to report its new address soon.
func (s *State) Join(n Node) error {
	n.Status, n.DrainTotal, n.Departed = Active, 0, 0
	at, found := s.nodeAt(n.ID)
	switch {
	case found && s.Nodes[at].Status == Left:
		return ErrRemoved
	case found:
		if old := &s.Nodes[at]; !s.displaced(old) || n.PeerAddr == old.PeerAddr {
			n.Status, n.DrainTotal = old.Status, old.DrainTotal
		}
		s.Nodes[at] = n
		return nil
	case len(s.Nodes) >= MaxNodes:
		return ErrTooMany
	default:
		s.Nodes = slices.Insert(s.Nodes, at, n)
	}
	for i := range s.Nodes {
		if other := &s.Nodes[i]; other.ID != n.ID && other.Status != Left && other.PeerAddr == n.PeerAddr {
			s.startDrain(other, Leaving)
		}
	}
	return nil
}

// displaced reports whether a node is leaving and another member has its address.
func (s *State) displaced(n *Node) bool {
	return n.Status == Leaving && slices.ContainsFunc(s.Nodes, func(other Node) bool {
		return other.ID != n.ID && other.Status != Left && other.PeerAddr == n.PeerAddr
	})
}

// SetStatus makes a member Active, Draining or Leaving. The planner moves everything off a Draining
// or Leaving node, and then turns Leaving into Left. SetStatus does not check quorums; CanLeave
// does.
func (s *State) SetStatus(id string, status NodeStatus) error {
	n := s.Node(id)
	switch {
	case n == nil:
		return ErrUnknownNode
	case n.Status == Left:
		return ErrRemoved
	case status == Active:
		n.Status, n.DrainTotal = Active, 0
	case status == Draining || status == Leaving:
		s.startDrain(n, status)
	default:
		return fmt.Errorf("placement: cannot set the status of a node to %s", status)
	}
	return nil
}

func (s *State) startDrain(n *Node, status NodeStatus) {
	if n.Status == Active {
		n.DrainTotal = s.groupsOf(n.ID)
	}
	n.Status = status
}

// groupsOf counts the groups that have a node as a target voter.
func (s *State) groupsOf(id string) (n int) {
	for i := range s.Ranges {
		if slices.Contains(s.Ranges[i].Replicas, id) {
			n++
		}
	}
	if slices.Contains(s.MetaVoters, id) {
		n++
	}
	return n
}

// Leave turns a node into a tombstone. It returns ErrInUse while the node is a target voter of any
// group. It is idempotent.
func (s *State) Leave(id string) error {
	n := s.Node(id)
	if n == nil {
		return ErrUnknownNode
	}
	if n.Status == Left {
		return nil
	}
	if groups := s.groupsOf(id); groups > 0 {
		return fmt.Errorf("%w (%d groups)", ErrInUse, groups)
	}
	last := slices.MaxFunc(s.Nodes, func(a, b Node) int { return cmp.Compare(a.Departed, b.Departed) }).Departed
	n.Status, n.DrainTotal, n.Departed = Left, 0, last+1
	// The tombstones have consecutive numbers, so this drops the oldest above the limit.
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n Node) bool { return n.Status == Left && n.Departed+MaxTombstones <= last+1 })
	s.pruneReferences()
	return nil
}

// pruneReferences removes references to nodes whose tombstones were dropped.
func (s *State) pruneReferences() {
	s.Cooldowns = slices.DeleteFunc(s.Cooldowns, func(c Cooldown) bool { return c.Node != "" && s.Node(c.Node) == nil })
	for i := range s.Changes {
		for _, id := range []*string{&s.Changes[i].From, &s.Changes[i].To} {
			if s.Node(*id) == nil {
				*id = ""
			}
		}
	}
}
