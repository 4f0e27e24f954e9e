package nodestatus

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
)

// surveyNodesMax is the number of nodes that one round of the survey polls.
const surveyNodesMax = 8

// survey polls the other nodes in turn until ctx is done. Only a group's leader knows which members
// are caught up, and Health needs that for all groups.
func (m *Monitor) survey(ctx context.Context) {
	tick := time.NewTicker(PollInterval)
	defer tick.Stop()
	for next := 0; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		peers := slices.DeleteFunc(m.deps.Router.State().Members(), func(id string) bool { return id == m.cfg.NodeID })
		pollCtx, cancel := context.WithTimeout(ctx, PollTimeout)
		var wg sync.WaitGroup
		for range min(len(peers), surveyNodesMax) {
			next = (next + 1) % len(peers)
			node := peers[next]
			if seen, ok := m.cache.get(node); !ok || m.cfg.Clock.Mono()-seen.at >= PollInterval*9/10 {
				wg.Go(func() { m.Poll(pollCtx, node) })
			}
		}
		wg.Wait()
		cancel()
	}
}

// Health summarizes all groups of the cluster, including the meta group.
type Health struct {
	// FaultTolerance is the largest number of nodes whose loss leaves every group with a quorum of
	// reachable, caught-up voters. It is also 0 if a group has no such quorum now.
	FaultTolerance int
	// Problem describes a group without a leader, or a voter that is unreachable or behind. It is
	// nil if there is none.
	Problem error
}

// Health evaluates the latest reports of the groups' leaders. It does not block.
func (m *Monitor) Health(s *placement.State, unreachable func(node string) bool) Health {
	leaders := m.leaderReports(s, unreachable)
	h := Health{FaultTolerance: math.MaxInt}
	add := func(id uint32) {
		spare, problem := m.groupHealth(s, id, leaders[id], unreachable)
		h.FaultTolerance = min(h.FaultTolerance, spare)
		if h.Problem == nil {
			h.Problem = problem
		}
	}
	add(fsm.Meta)
	for i := range s.Ranges {
		add(s.Ranges[i].ID)
	}
	return h
}

// leaderReports returns the report of each group's leader, if a reachable node claims to be that.
func (m *Monitor) leaderReports(s *placement.State, unreachable func(node string) bool) map[uint32]*timedReport {
	leaders := map[uint32]*timedReport{}
	for _, r := range m.deps.Replicas.All() {
		if r.Leads() {
			report := placement.ReplicaReport{Range: r.ID(), Term: r.Group().Status().Term, Members: m.Members(r)}
			leaders[r.ID()] = &timedReport{ReplicaReport: report}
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
				leaders[r.Range] = &r
			}
		}
	}
	return leaders
}

// groupHealth returns how many more voters a group may lose, and one of its problems.
func (m *Monitor) groupHealth(s *placement.State, id uint32, leader *timedReport, unreachable func(string) bool) (spare int, problem error) {
	if leader == nil {
		return 0, fmt.Errorf("partition %d has no leader that this node can reach", id)
	}
	voters, healthy := 0, 0
	for _, member := range leader.Members {
		if !member.Voter {
			continue
		}
		voters++
		switch {
		case !member.Live || unreachable(member.ID):
			problem = fmt.Errorf("partition %d: the replica on %s is unreachable", id, s.DisplayName(member.ID))
		case !member.CaughtUp && !m.keepsUpV1(s, member.ID, leader):
			problem = fmt.Errorf("partition %d: the replica on %s has not caught up", id, s.DisplayName(member.ID))
		default:
			healthy++
		}
	}
	return max(0, healthy-(voters/2+1)), problem
}
