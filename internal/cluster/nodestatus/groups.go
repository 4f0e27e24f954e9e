package nodestatus

import (
	"fmt"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
)

// Group is the state of a Raft group according to the latest report of its leader.
type Group struct {
	ID     uint32
	Leader string // "" if no reachable node leads the group; the fields below are then zero
	Term   uint64
	Voters []Voter

	Bytes, OpsPerSec uint64
}

// Voter is a voting member of a Group.
type Voter struct {
	Node      string
	Reachable bool
	CaughtUp  bool   // implies Reachable
	Lag       uint64 // entries that only the leader has applied; 0 if CaughtUp
}

// Groups returns the meta group, followed by the partitions in the order of s.Ranges. It does not
// block.
func (m *Monitor) Groups(s *placement.State, unreachable func(node string) bool) []Group {
	leaders := m.leaderReports(s, unreachable)
	groups := make([]Group, 0, len(s.Ranges)+1)
	groups = append(groups, m.group(s, fsm.Meta, leaders[fsm.Meta], unreachable))
	for i := range s.Ranges {
		id := s.Ranges[i].ID
		groups = append(groups, m.group(s, id, leaders[id], unreachable))
	}
	return groups
}

// leaderReport is the report of a node that claims to lead a group.
type leaderReport struct {
	timedReport
	node string
}

// leaderReports returns the report of each group's leader, if a reachable node claims to be that.
func (m *Monitor) leaderReports(s *placement.State, unreachable func(node string) bool) map[uint32]*leaderReport {
	leaders := map[uint32]*leaderReport{}
	for _, r := range m.deps.Replicas.All() {
		if r.Leads() {
			status := r.Group().Status()
			report := m.local.replica(r.ID())
			report.Term, report.Applied = status.Term, status.Applied
			report.Members = m.membersOf(r.ID(), r.Machine().Applied(), &status)
			leaders[r.ID()] = &leaderReport{timedReport{ReplicaReport: report}, m.cfg.NodeID}
		}
	}
	members := s.Members()
	oldest := m.cfg.Clock.Mono() - liveFor - time.Duration(len(members)/surveyNodesMax)*PollInterval
	for _, node := range members {
		seen, ok := m.cache.get(node)
		if !ok || seen.at < oldest || node == m.cfg.NodeID || unreachable(node) {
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

func (m *Monitor) group(s *placement.State, id uint32, leader *leaderReport, unreachable func(string) bool) Group {
	if leader == nil {
		return Group{ID: id}
	}
	g := Group{ID: id, Leader: leader.node, Term: leader.Term, Bytes: leader.Bytes, OpsPerSec: leader.OpsPerSec}
	for _, member := range leader.Members {
		if !member.Voter {
			continue
		}
		v := Voter{Node: member.ID, Reachable: member.Live && !unreachable(member.ID)}
		v.CaughtUp = v.Reachable && (member.CaughtUp || m.keepsUpV1(s, member.ID, &leader.timedReport))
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

// FaultTolerance returns how many more voters the group may lose.
func (g *Group) FaultTolerance() int {
	healthy := 0
	for _, v := range g.Voters {
		if v.CaughtUp {
			healthy++
		}
	}
	return max(0, healthy-(len(g.Voters)/2+1))
}

// problem returns one reason why the group is not healthy, or nil.
func (g *Group) problem(s *placement.State) (err error) {
	if g.Leader == "" {
		return fmt.Errorf("partition %d has no leader that this node can reach", g.ID)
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
