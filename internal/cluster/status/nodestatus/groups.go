package nodestatus

import (
	"fmt"
	"math"
	"slices"
	"time"

	"kahuna/internal/cluster/placement"
)

// Group is the state of a Raft group according to the latest report of its leader.
type Group struct {
	ID     uint32
	Leader string // "" if no reachable node leads the group; the fields below are then zero
	Term   uint64
	Voters []Voter
	Stuck  bool // see placement.ReplicaReport

	Bytes, OpsPerSec uint64
}

// Voter is a voting member of a Group.
type Voter struct {
	Node      string
	Reachable bool
	CaughtUp  bool   // implies Reachable
	DiskFull  bool   // its node refuses writes, and stops replicating if the disk fills further
	Lag       uint64 // entries that only the leader has applied; 0 if CaughtUp
}

// Dependable reports whether the group can go on committing with this voter in its quorum.
func (v Voter) Dependable() bool { return v.CaughtUp && !v.DiskFull }

// Groups returns the meta group, followed by the partitions in the order of s.Ranges. It combines
// this node's own polls with the last Summary, and does not block.
func (m *Monitor) Groups(s *placement.State, unreachable func(node string) bool) []Group {
	// The survey needs this long to reach every node.
	oldest := m.cfg.Clock.Mono() - liveFor - time.Duration(len(s.Members())/surveyNodesMax)*PollInterval
	summary := m.summary.Load()
	if summary != nil && summary.at < oldest-(summaryMissesMax+1)*PollInterval {
		summary = nil // The polls have taken over.
	}
	leaders := m.leaderReports(s, func(node string, polled time.Duration) bool {
		return polled >= oldest && !unreachable(node) && !summary.supersedes(node, polled)
	})
	groups := make([]Group, 0, len(s.Ranges)+1)
	for _, id := range s.GroupIDs() {
		g := m.group(id, leaders[id], unreachable)
		if summary != nil {
			g = m.withSummary(g, summary, unreachable)
		}
		groups = append(groups, g)
	}
	return groups
}

// supersedes reports whether s, which may be nil, knows more about a node than a poll at the given
// time.
func (s *Summary) supersedes(node string, polled time.Duration) bool {
	return s != nil && polled < s.at-summaryAgeMax && !slices.Contains(s.Silent, node)
}

// withSummary completes a group that was built from this node's own polls. It returns the summary's
// group instead if that has a later leader, unless this node has newer knowledge of that leader.
func (m *Monitor) withSummary(own Group, summary *Summary, unreachable func(string) bool) Group {
	g := summary.Groups[own.ID]
	if g.Term <= own.Term || unreachable(g.Leader) || m.polledAfter(g.Leader, summary.at) {
		for i := range own.Voters {
			v := &own.Voters[i]
			seen, _ := m.cache.get(v.Node)
			if m.polledAfter(v.Node, seen.reported-summaryAgeMax) {
				continue
			}
			summarized := g.voter(v.Node)
			v.DiskFull = summarized.DiskFull
			if !v.CaughtUp {
				v.Lag = summarized.Lag
			}
		}
		return own
	}
	g.Voters = slices.Clone(g.Voters)
	for i := range g.Voters {
		if v := &g.Voters[i]; unreachable(v.Node) {
			v.Reachable, v.CaughtUp = false, false
		}
	}
	return g
}

// polledAfter reports whether this node has a status of a node from after the given time.
func (m *Monitor) polledAfter(node string, at time.Duration) bool {
	seen, ok := m.cache.get(node)
	return node == m.cfg.NodeID || ok && seen.at > at
}

// voter returns the voter on a node, or the zero Voter.
func (g *Group) voter(node string) Voter {
	if i := slices.IndexFunc(g.Voters, func(v Voter) bool { return v.Node == node }); i >= 0 {
		return g.Voters[i]
	}
	return Voter{}
}

// leaderReport is the report of a node that claims to lead a group.
type leaderReport struct {
	timedReport
	node string
}

// leaderReports returns the report of each group's leader, if a node claims to be that. It uses the
// cached status of the nodes for which valid is true.
func (m *Monitor) leaderReports(s *placement.State, valid func(node string, polled time.Duration) bool) map[uint32]*leaderReport {
	leaders := map[uint32]*leaderReport{}
	for _, r := range m.cfg.Replicas.All() {
		if r.Leads() {
			status := r.Group().Status()
			report := m.local.replica(r.ID())
			report.Term, report.Applied = status.Term, status.Applied
			report.Members = m.membersOf(r.ID(), r.Machine().Applied(), &status)
			leaders[r.ID()] = &leaderReport{timedReport{ReplicaReport: report}, m.cfg.NodeID}
		}
	}
	for _, node := range s.Members() {
		seen, ok := m.cache.get(node)
		if !ok || node == m.cfg.NodeID || !valid(node, seen.at) {
			continue
		}
		for _, r := range seen.status.led() {
			if other := leaders[r.Range]; other == nil || r.Term > other.Term {
				leaders[r.Range] = &leaderReport{r, node}
			}
		}
	}
	return leaders
}

func (m *Monitor) group(id uint32, leader *leaderReport, unreachable func(string) bool) Group {
	if leader == nil {
		return Group{ID: id}
	}
	g := Group{ID: id, Leader: leader.node, Term: leader.Term, Stuck: leader.Stuck, Bytes: leader.Bytes, OpsPerSec: leader.OpsPerSec}
	for _, member := range leader.Members {
		if !member.Voter {
			continue
		}
		v := Voter{Node: member.ID, Reachable: member.Live && !unreachable(member.ID), DiskFull: m.Condition(member.ID).DiskFull}
		v.CaughtUp = v.Reachable && member.CaughtUp
		if !v.CaughtUp {
			v.Lag = leader.Applied - min(leader.Applied, m.applied(member.ID, id))
		}
		g.Voters = append(g.Voters, v)
	}
	return g
}

// applied returns the last applied index that a node has reported for a replica, or 0.
func (m *Monitor) applied(node string, id uint32) uint64 {
	if node == m.cfg.NodeID {
		return m.local.replica(id).Applied
	}
	if r := m.cache.of(node).replica(id); r != nil {
		return r.Applied
	}
	return 0
}

// Unhealthy returns the voters that are unreachable, and those that are reachable but not caught up.
func (g *Group) Unhealthy() (down, behind []string) {
	for _, v := range g.Voters {
		if !v.Reachable {
			down = append(down, v.Node)
		} else if !v.CaughtUp {
			behind = append(behind, v.Node)
		}
	}
	return down, behind
}

// FaultTolerance returns how many more voters the group may lose.
func (g *Group) FaultTolerance() int {
	if g.Stuck {
		return 0
	}
	spare := (len(g.Voters) - 1) / 2
	for _, v := range g.Voters {
		if !v.Dependable() {
			spare--
		}
	}
	return max(0, spare)
}

// Health evaluates the latest reports of the leaders of all groups. It does not block.
//
// tolerance is the largest number of nodes whose loss leaves every group with a quorum of
// dependable voters. It is also 0 if a group has no such quorum now. problem describes a group without
// a leader, or a voter that is unreachable or behind. It is nil if there is none.
func (m *Monitor) Health(s *placement.State) (tolerance int, problem error) {
	tolerance = math.MaxInt
	for _, g := range m.Groups(s, m.Unreachable) {
		tolerance = min(tolerance, g.FaultTolerance())
		if problem == nil {
			problem = g.problem(s)
		}
	}
	return tolerance, problem
}

// problem returns one reason why the group is not healthy, or nil.
func (g *Group) problem(s *placement.State) (err error) {
	if g.Leader == "" {
		return fmt.Errorf("partition %d has no leader that this node can reach", g.ID)
	}
	if g.Stuck {
		return fmt.Errorf("partition %d commits nothing", g.ID)
	}
	for _, v := range g.Voters {
		switch {
		case !v.Reachable:
			err = fmt.Errorf("partition %d: the replica on %s is unreachable", g.ID, s.DisplayName(v.Node))
		case !v.CaughtUp:
			err = fmt.Errorf("partition %d: the replica on %s has not caught up", g.ID, s.DisplayName(v.Node))
		}
	}
	return err
}
