package placement

import (
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// view joins a State with the Reports. It refers to nodes by their index in State.Nodes.
type view struct {
	s           *State
	limits      Limits
	index       map[string]int // Node indexes by ID.
	nodes       []node
	groups      []group        // In the order of State.Ranges, followed by the meta group.
	groupIndex  map[uint32]int // Indexes in groups by ID.
	usable      int            // The number of live, active nodes.
	active      int            // The number of active nodes, live or not.
	alive       int            // The number of active nodes that are not dead.
	drains      []int          // The nodes whose status is Draining.
	unmeasured  bool           // Some live node has reported no complete Workload.
	routing     bool           // Some live node reports Pressure.RoutingClients.
	limitOps    uint64         // The least Pressure.LimitOpsPerSec that a live node reports, or 0.
	ranks       map[Rank]int   // The number of live, active nodes by settled rank.
	zones       []zone
	activeZones ZoneSizes
	mean        mean
	total       total // From the ranges that have been measured for freshFor.
	steady      total // From those that have been measured for steadyAfter.
}

// node is the planner's view of a node. Its counters include the decisions made so far.
type node struct {
	id           string
	live         bool
	recent       bool // The node is live, or has not been polled for long enough to tell.
	dead         bool
	active       bool // The node accepts replicas if it is live.
	leaving      bool
	left         bool
	zone         int
	addr         string
	full         bool // The disk is too full for new replicas.
	rank         Rank
	slowDisk     bool      // As Condition.SlowDisk.
	slowSyncs    bool      // The disk is too slow for an election that is not needed.
	fresh        bool      // The node has recently gained a leadership whose load is not yet known.
	copies       int       // The number of incoming copies.
	copyBytes    int64     // The bytes of the incoming copies.
	reported     int       // The number of range replicas that the node reports.
	weight       int64     // The weight of its target replicas.
	leaderWeight int64     // The weight of its leaderships.
	opsPerSec    uint64    // The load of the ranges that it leads.
	workload     *Workload // It is nil unless the node is live and has reported one.
}

func newView(s *State, r Reports, now op.Timestamp, limits Limits) *view {
	v := &view{s: s, limits: limits, index: make(map[string]int, len(s.Nodes)), nodes: make([]node, len(s.Nodes)), ranks: map[Rank]int{}}
	zones := map[string]int{} // Indexes in v.zones by name.
	for i := range s.Nodes {
		n := &s.Nodes[i]
		v.index[n.ID] = i
		z, ok := zones[n.Zone]
		if !ok {
			z = len(zones)
			zones[n.Zone] = z
			v.zones = append(v.zones, zone{rank: s.Rank(n.ID, Condition{}).Zone})
		}
		report, known := r[n.ID]
		own := 0
		for j := range report.Replicas {
			own += boolToInt(report.Replicas[j].Range != fsm.Meta)
		}
		v.nodes[i] = node{id: n.ID, zone: z, addr: n.PeerAddr, reported: own,
			active: n.Status == Active, leaving: n.Status == Leaving, left: n.Status == Left,
			live: known && report.live(limits), recent: known && report.Age <= limits.LiveWithin,
			dead: known && report.Age >= limits.DeadAfter, full: report.full(),
			rank: s.Rank(n.ID, report.Condition), slowDisk: report.SlowDisk, slowSyncs: report.SyncTime > SlowSync}
		v.active += boolToInt(v.nodes[i].active)
		if n.Status == Draining {
			v.drains = append(v.drains, i)
		}
		if v.nodes[i].live && !v.nodes[i].left {
			v.nodes[i].opsPerSec, v.nodes[i].workload = report.OpsPerSec, report.Workload
			v.addWorkload(report.Workload)
		}
		if v.nodes[i].live && v.nodes[i].active {
			v.usable++
			v.zones[z].usable++
			v.ranks[v.nodes[i].rank.Settled()]++
		}
	}
	v.activeZones = s.ActiveZones()
	v.addGroups(r)
	v.weigh()
	v.applyCooldowns(now)
	return v
}

// addWorkload adds the workload of a live node, which may be nil.
func (v *view) addWorkload(w *Workload) {
	if w == nil || w.Pressure.Cores == 0 {
		v.unmeasured = true
		return
	}
	v.routing = v.routing || w.Pressure.RoutingClients
	if ops := w.Pressure.LimitOpsPerSec; ops > 0 && (v.limitOps == 0 || ops < v.limitOps) {
		v.limitOps = ops
	}
}

// bestReports picks one report for each of v.groups: that of the leader with the highest term, or else
// that of the most current follower. It ignores nodes that are not live.
func (v *view) bestReports(r Reports) []source {
	best := make([]source, len(v.groups))
	for i, n := range v.nodes {
		if !n.live || n.left {
			continue
		}
		replicas := r[n.id].Replicas
		for j := range replicas {
			next := source{&replicas[j], i}
			at, listed := v.groupIndex[next.Range]
			if listed && next.newer(&best[at]) {
				best[at] = next
			}
		}
	}
	return best
}

// source is a replica's report and the index of its node.
type source struct {
	*ReplicaReport
	node int
}

func (a *source) newer(b *source) bool {
	switch {
	case b.ReplicaReport == nil:
		return true
	case a.Leads != b.Leads:
		return a.Leads
	case a.Term != b.Term:
		return a.Term > b.Term
	}
	return a.Applied > b.Applied
}

func (v *view) addGroups(r Reports) {
	v.groups = make([]group, len(v.s.Ranges)+1)
	v.groupIndex = v.s.rangeIndexes()
	v.groupIndex[fsm.Meta] = len(v.s.Ranges)
	reports := v.bestReports(r)
	aliveZones := ZoneSizes{}
	for i := range v.nodes {
		if alive(&v.nodes[i]) {
			v.alive++
			aliveZones[v.s.Nodes[i].Zone]++
		}
	}
	indexes := make([]int, 0, 3*len(v.groups))
	peers := make([]peer, 0, 3*len(v.groups))
	add := func(g *group, id uint32, want, least int, wanted []string) {
		*g = group{id: id, want: want, least: max(1, least), leader: -1}
		from := len(indexes)
		for _, id := range wanted {
			indexes = append(indexes, v.indexOf(id))
		}
		g.wanted = indexes[from:len(indexes):len(indexes)]
		report := &reports[v.groupIndex[id]]
		if report.ReplicaReport != nil {
			from := len(peers)
			peers = v.appendConf(peers, report)
			g.conf = peers[from:len(peers):len(peers)]
			if report.Leads {
				g.leader, g.load = report.node, report.ReplicaReport
			}
		}
	}
	for i := range v.s.Ranges {
		r := &v.s.Ranges[i]
		want := v.s.Wanted(r)
		add(&v.groups[i], r.ID, min(want, v.active), min(want, v.alive), r.Replicas)
		v.retainDraining(&v.groups[i], want)
	}
	voters := v.s.metaVotersFor(v.activeZones)
	add(v.meta(), fsm.Meta, voters, min(voters, v.s.metaVotersFor(aliveZones)), v.s.MetaVoters)
	if v.s.Replication >= tolerantVoters { // Otherwise the partitions tolerate no failure either.
		v.retainDraining(v.meta(), tolerantVoters)
	}
}

func (v *view) indexOf(id string) int {
	if i, ok := v.index[id]; ok {
		return i
	}
	return -1
}

func (v *view) appendConf(peers []peer, report *source) []peer {
	for i := range report.Members {
		m := &report.Members[i]
		p := peer{node: v.indexOf(m.ID), voter: m.Voter, live: true}
		if self := p.node == report.node; report.Leads {
			p.live, p.caughtUp = m.Live || self, m.CaughtUp || self
		}
		p.live = p.live && p.node >= 0 && v.nodes[p.node].live
		peers = append(peers, p)
	}
	return peers
}

func (v *view) ranges() []group { return v.groups[:len(v.groups)-1] }

func (v *view) meta() *group { return &v.groups[len(v.groups)-1] }
