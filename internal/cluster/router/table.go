package router

import (
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Routes is an immutable snapshot of the range map.
type Routes struct {
	State *placement.State
	// Version is the version of the cluster state in the meta store, or 0 before the first.
	Version uint64
	// LearnedUntil is the monotonic time until which corrections from partitions override the
	// cluster state. It is 0 if there are none.
	LearnedUntil time.Duration
	ByID         map[uint32]*placement.Range

	// Slots holds the partition that serves each slot.
	Slots *[op.Slots]uint32
	// ClusterAddrs holds the cluster-port address of each member that has one.
	ClusterAddrs map[string]string

	// former has the partitions that have most recently left the range map, oldest first.
	former []formerPartition
}

func newRoutes(s *placement.State, version uint64) *Routes {
	r := &Routes{State: s, Version: version, ByID: make(map[uint32]*placement.Range, len(s.Ranges)), Slots: slotPartitions(s.Ranges),
		ClusterAddrs: make(map[string]string, len(s.Nodes))}
	for i := range s.Ranges {
		r.ByID[s.Ranges[i].ID] = &s.Ranges[i]
	}
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.Status != placement.Left && n.ClusterAddr != "" {
			r.ClusterAddrs[n.ID] = n.ClusterAddr
		}
	}
	return r
}

// noRoutes returns the range map before the cluster state is known: one partition without replicas.
func noRoutes() *Routes { return newRoutes(&placement.State{Ranges: []placement.Range{{ID: 1}}}, 0) }

// Find returns the partition to which an operation goes.
func (r *Routes) Find(o op.Op) uint32 {
	if from, _, ok := op.Span(o); ok {
		return r.State.FindAt(from).ID
	}
	switch o := o.(type) {
	case *op.ValidateReads:
		if len(o.Reads) == 0 {
			return r.State.FindAt(o.Scans[0].From).ID
		}
	case *op.ValidateReadsSince:
		return r.Find(&o.ValidateReads)
	case *op.PessimisticLock:
		if len(o.Names) == 0 {
			return r.State.FindAt(o.Scans[0].From).ID
		}
	}
	if op.Is(o, op.Meta) {
		return fsm.Meta
	}
	return r.State.Find(o.Target().Key).ID
}

// Members returns the nodes that may lead a partition.
func (r *Routes) Members(id uint32) []string {
	if id == fsm.Meta {
		return r.State.MetaVoters
	}
	if at := r.ByID[id]; at != nil {
		return at.Replicas
	}
	return nil
}

// hints maps partition IDs to the node IDs of their leaders. An entry may be out of date, in which
// case the node says so when it is called.
type hints struct{ leaders sync.Map }

func (h *hints) get(id uint32) string {
	if node, ok := h.leaders.Load(id); ok {
		return node.(string)
	}
	return ""
}

func (h *hints) set(id uint32, node string) {
	if node == "" {
		h.leaders.Delete(id)
	} else if h.get(id) != node {
		h.leaders.Store(id, node)
	}
}

// slotPartitions returns the partition in which each slot begins.
func slotPartitions(ranges []placement.Range) *[op.Slots]uint32 {
	slots := new([op.Slots]uint32)
	at := 0
	for slot := range slots {
		for at+1 < len(ranges) && !startsAfter(&ranges[at+1], uint16(slot)) {
			at++
		}
		slots[slot] = ranges[at].ID
	}
	return slots
}

// startsAfter reports whether a range begins after the start of a slot.
func startsAfter(r *placement.Range, slot uint16) bool {
	return r.From.Slot > slot || r.From.Slot == slot && len(r.From.Name) > 0
}

// KnownLeader returns the leader of a partition, which may be this node, or "" if none is known.
func (t *Table) KnownLeader(id uint32) string {
	if replica := t.replica(id); replica != nil {
		if replica.Leads() {
			return t.self
		}
		node, _ := replica.Group().Leader()
		return node
	}
	return t.hints.get(id)
}

// RemoteLeader returns the node to which requests for a partition should go: its leader or, if none
// is known, its other members in turn. It returns "" if this node leads or there is no other
// member.
func (t *Table) RemoteLeader(id uint32) string {
	if replica := t.replica(id); replica != nil {
		if node, _ := replica.Group().Leader(); node != "" {
			if node == t.self {
				return ""
			}
			return node
		}
	}
	if node := t.hints.get(id); node != "" && node != t.self {
		return node
	}
	members := t.routes.Load().lastMembers(id)
	for range members {
		if node := members[t.rotation.Add(1)%uint64(len(members))]; node != t.self {
			return node
		}
	}
	return ""
}

// State returns the cluster state, including the range map, as this node knows it.
func (t *Table) State() *placement.State { return t.routes.Load().State }

// Partition returns the ID of the partition that owns a key, as far as this node knows.
func (t *Table) Partition(n op.Name) uint32 { return t.State().Find(n.Key).ID }

// Table is a node's routing table: the range map and a cache of partition leaders. Its methods
// never block.
type Table struct {
	version *clusterversion.Tracker
	self    string
	replica func(id uint32) *partition.Replica
	mono    func() time.Duration

	routes   atomic.Pointer[Routes] // Never nil.
	hints    hints                  // Leaders as other nodes reported them.
	last     hints                  // The most recent result of LastLeader for each partition.
	rotation atomic.Uint64          // Rotates through the members of a group without a known leader.
	events   leaderEvents
	merged   mergedRequests
}

// NewTable returns an empty routing table. replica returns the local replica of a partition, or
// nil, and mono reads the monotonic clock.
func NewTable(nodeID string, replica func(id uint32) *partition.Replica, mono func() time.Duration) *Table {
	r := &Table{self: nodeID, replica: replica, mono: mono, version: clusterversion.New(op.V1)}
	r.routes.Store(noRoutes())
	r.events.monitor = make(chan struct{}, 1)
	return r
}

// Replica returns the local replica of a partition, or nil.
func (t *Table) Replica(id uint32) *partition.Replica { return t.replica(id) }

// Routes returns the current snapshot of the range map.
func (t *Table) Routes() *Routes { return t.routes.Load() }

// SetRoutes replaces the range map with a version of the cluster state.
func (t *Table) SetRoutes(s *placement.State, version uint64) {
	t.version.Raise(s.Version)
	next := newRoutes(s, version)
	next.rememberFormer(t.routes.Load())
	t.routes.Store(next)
}

// Hint returns the cached leader of a partition, or "". It may be out of date.
func (t *Table) Hint(id uint32) string { return t.hints.get(id) }

// SetHint caches the leader of a partition. An empty node ID removes the entry.
func (t *Table) SetHint(id uint32, node string) { t.hints.set(id, node) }

// ForgetHint removes the cached leader of a partition if it is node. It keeps a leader that another
// goroutine has set meanwhile.
func (t *Table) ForgetHint(id uint32, node string) { t.hints.leaders.CompareAndDelete(id, node) }

// LastLeader returns the known leader of a partition and true. While no leader is known, it
// returns the last leader that it reported, or "", and false.
func (t *Table) LastLeader(id uint32) (node string, current bool) {
	node = t.KnownLeader(id)
	if node == "" {
		return t.last.get(id), false
	}
	t.last.set(id, node)
	return node, true
}

// Learn corrects the range map from a local replica that has applied a split or a merge.
func (t *Table) Learn(replica *partition.Replica) { t.learn(extentOf(replica)) }

// Version returns the cluster version as this node knows it.
func (t *Table) Version() *clusterversion.Tracker { return t.version }
