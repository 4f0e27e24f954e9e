package operator

import (
	"slices"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// Cluster-aware clients expect one node per slot. That node is the leader of the partition in which
// the slot starts. If a slot spans several partitions, the node forwards requests for the others.

const (
	// leadersWait bounds AwaitLeaders. It is below the default timeouts of the client libraries.
	leadersWait = time.Second
	leadersPoll = 20 * time.Millisecond
)

// SlotRange is a run of slots that one node serves.
type SlotRange struct {
	From, To uint16 // inclusive
	Node     int    // index into Topology.Nodes
	Led      bool   // whether Node is known to lead; otherwise it forwards to the leader
	Replicas []int  // indexes of the other nodes that have a replica
}

// Topology is the cluster as a cluster-aware client sees it.
type Topology struct {
	Self        int              // index of this node in Nodes
	Nodes       []placement.Node // all members; always includes this node
	Slots       []SlotRange      // all slots, in order
	Unreachable []bool           // by index in Nodes: whether this node finds it unreachable
	Epoch       uint64           // version of the cluster state
}

// State returns "ok" if the node knows a leader for every slot, and otherwise "fail".
func (t *Topology) State() string {
	if t.LedSlots() < op.Slots {
		return "fail"
	}
	return "ok"
}

// LedSlots returns the number of slots whose leader the node knows.
func (t *Topology) LedSlots() (n int) {
	for _, r := range t.Slots {
		if r.Led {
			n += int(r.To) - int(r.From) + 1
		}
	}
	return n
}

// IsUnreachable reports whether the node at an index of Nodes has stopped responding to this one.
func (t *Topology) IsUnreachable(index int) bool {
	return index < len(t.Unreachable) && t.Unreachable[index]
}

// Redirect returns the cluster address of the node that serves a slot, or "" if that is this node
// or unknown. It does not block. The result is a hint, which the other node checks again.
func (s *Service) Redirect(slot uint16) string {
	routes := s.cfg.Router.Routes()
	node := s.cfg.Router.KnownLeader(routes.Slots[slot])
	if node == "" || node == s.cfg.Self.ID {
		return ""
	}
	return routes.ClusterAddrs[node]
}

// AwaitLeaders gives a node that has just started the time to learn the leaders. Until then, Topology assigns their
// slots to this node. All calls together wait for at most leadersWait.
func (s *Service) AwaitLeaders() {
	due := s.leadersDue()
	for time.Now().Before(due) && !s.knowsLeaders() {
		time.Sleep(leadersPoll)
	}
}

func (s *Service) knowsLeaders() bool {
	return !slices.ContainsFunc(s.Topology().Slots, func(r SlotRange) bool { return !r.Led })
}

// Topology returns the current assignment of slots to nodes. It does not block.
func (s *Service) Topology() Topology {
	routes := s.cfg.Router.Routes()
	self := s.cfg.Self
	t := Topology{Epoch: routes.Version}
	t.Nodes = slices.DeleteFunc(slices.Clone(routes.State.Nodes), func(n placement.Node) bool { return n.Status == placement.Left })
	if !slices.ContainsFunc(t.Nodes, func(n placement.Node) bool { return n.ID == self.ID }) {
		t.Nodes = append(t.Nodes, self)
	}
	indexes := map[string]int{}
	for i, n := range t.Nodes {
		indexes[n.ID] = i
		t.Unreachable = append(t.Unreachable, n.ID != self.ID && s.cfg.Status.Unreachable(n.ID))
	}
	t.Self = indexes[self.ID]
	s.addSlots(&t, routes, indexes)
	return t
}

func (s *Service) addSlots(t *Topology, routes *router.Routes, indexes map[string]int) {
	var last uint32
	for slot, id := range routes.Slots {
		if slot > 0 && id == last {
			t.Slots[len(t.Slots)-1].To = uint16(slot)
			continue
		}
		last = id
		r := SlotRange{From: uint16(slot), To: uint16(slot)}
		r.Node, r.Led = s.servingNode(id, t, indexes)
		for _, node := range routes.Members(id) {
			index, found := indexes[node]
			if found && index != r.Node {
				r.Replicas = append(r.Replicas, index)
			}
		}
		slices.Sort(r.Replicas)
		if end := len(t.Slots) - 1; end >= 0 && t.Slots[end].Node == r.Node && t.Slots[end].Led == r.Led &&
			slices.Equal(t.Slots[end].Replicas, r.Replicas) {
			t.Slots[end].To = r.To
			continue
		}
		t.Slots = append(t.Slots, r)
	}
}

// servingNode returns the node that clients should use for a partition: its leader, else its last
// known leader, else this node.
func (s *Service) servingNode(id uint32, t *Topology, indexes map[string]int) (index int, led bool) {
	node, led := s.cfg.Router.LastLeader(id)
	index, found := indexes[node]
	if !found || index != t.Self && t.Nodes[index].ClusterAddr == "" {
		return t.Self, led
	}
	return index, led
}
