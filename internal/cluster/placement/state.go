package placement

import (
	"slices"
	"strings"

	"kahuna/internal/op"
)

// Limits of a State. They bound decoding and planning.
const (
	MaxNodes      = 4096 // Including tombstones.
	MaxTombstones = 1024 // The oldest are dropped.
	MaxRanges     = 1 << 20
	MaxReplicas   = 9   // Per group.
	MaxTextBytes  = 512 // The length of an ID, name, address or zone.
)

// State is the cluster state, which the meta group replicates.
type State struct {
	ClusterID   string
	Version     op.ClusterVersion // The agreed cluster version. It never decreases.
	Replication int               // The default number of replicas per partition.
	NextID      uint32            // The ID of the next partition. IDs are never reused.
	Nodes       []Node            // Sorted by ID.
	MetaVoters  []string          // The IDs of the meta group's voters. All other nodes are non-voters.
	MinRanges   int               // Merging stops at this number of ranges.
	Ranges      []Range           // Sorted by position. They tile the key space.
	Changes     []Change          // The changes in flight, sorted by Range.
	Cooldowns   []Cooldown
	LeaderZones []string  `json:",omitempty"` // The zones that should lead, best first.
	Spreading   Spreading `json:",omitzero"`
}

// NodeStatus is the membership status of a node. The values are stored, so they must not change.
type NodeStatus byte

const (
	Active   NodeStatus = 1 // The node accepts replicas.
	Draining NodeStatus = 2 // Its leaderships and then its replicas are moved away.
	Leaving  NodeStatus = 3 // Like Draining, and then the node becomes Left.
	Left     NodeStatus = 4 // A tombstone. The node cannot rejoin with this ID.
)

func (s NodeStatus) String() string {
	switch s {
	case Active:
		return "active"
	case Draining:
		return "draining"
	case Leaving:
		return "leaving"
	case Left:
		return "left"
	}
	return "unknown"
}

// Node is a current or former member of the cluster.
type Node struct {
	ID          string // Generated with the data directory.
	Name        string // The name that operators use.
	PeerAddr    string // The address for other nodes.
	ClientAddr  string // The address for ordinary clients.
	ClusterAddr string // The address for cluster-aware clients.
	Zone        string // The failure domain, or "" if unknown.
	Status      NodeStatus
	DrainTotal  int    `json:"Relieve"` // How many groups the node had when it began to drain or leave, or 0.
	Departed    uint32 // The order in which tombstones were created, from 1; 0 for members.
}

// Range is a partition and the part of the key space that it owns. Keys are ordered by slot, then
// by name.
type Range struct {
	ID             uint32
	Epoch          uint64 // Increases when From or To changes.
	From           op.Position
	To             op.Position // The zero Position means the end of the key space.
	Replication    int         // The number of replicas; 0 selects the cluster's default.
	Replicas       []string    // The IDs of the group's target voters.
	BootstrapPeers []string    // The only nodes that may bootstrap the group; empty once none may.
}

// Clone returns a deep copy. Only the names in positions, which are immutable, are shared.
func (s *State) Clone() *State {
	c := *s
	c.Nodes = slices.Clone(s.Nodes)
	c.MetaVoters = slices.Clone(s.MetaVoters)
	c.LeaderZones = slices.Clone(s.LeaderZones)
	c.Ranges = slices.Clone(s.Ranges)
	c.Changes, c.Cooldowns = slices.Clone(s.Changes), slices.Clone(s.Cooldowns)
	for i := range c.Ranges {
		r := &c.Ranges[i]
		r.Replicas, r.BootstrapPeers = slices.Clone(r.Replicas), slices.Clone(r.BootstrapPeers)
	}
	return &c
}

// Node returns the node or tombstone with an ID, or nil. The result points into s.
func (s *State) Node(id string) *Node {
	if i, ok := s.nodeAt(id); ok {
		return &s.Nodes[i]
	}
	return nil
}

func (s *State) nodeAt(id string) (int, bool) {
	return slices.BinarySearchFunc(s.Nodes, id, func(n Node, id string) int { return strings.Compare(n.ID, id) })
}

// DisplayName returns the name of a node, or its ID if it has none.
func (s *State) DisplayName(id string) string {
	if n := s.Node(id); n != nil && n.Name != "" {
		return n.Name
	}
	return id
}

// Members returns the sorted IDs of all nodes that have not left.
func (s *State) Members() (ids []string) {
	for i := range s.Nodes {
		if s.Nodes[i].Status != Left {
			ids = append(ids, s.Nodes[i].ID)
		}
	}
	return ids
}

// ActiveNodes returns the number of nodes that accept replicas.
func (s *State) ActiveNodes() (n int) {
	for i := range s.Nodes {
		n += boolToInt(s.Nodes[i].Status == Active)
	}
	return n
}
