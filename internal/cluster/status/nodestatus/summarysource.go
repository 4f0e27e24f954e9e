package nodestatus

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
)

var errNoSummary = errors.New("this node has not recently polled all nodes as the meta leader")

// summarySource is the meta leader's side of a Summary. Each change of a group has a sequence
// number, so a response omits the groups that the caller has.
type summarySource struct {
	mu       sync.Mutex
	polledAt time.Duration // end of the last poll of all nodes, on the monotonic clock; 0 if none
	silent   []string      // the nodes that failed that poll
	outdated bool          // whether groups predates that poll

	seq       uint64
	removedAt uint64 // sequence number of the last removal of a group
	groups    map[uint32]sequencedGroup
}

type sequencedGroup struct {
	Group
	seq uint64
}

// polledAll records that the meta leader has polled all nodes.
func (s *summarySource) polledAll(now time.Duration, silent []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.polledAt, s.silent, s.outdated = max(1, now), silent, true
}

// handleSummary returns the changes of the Summary since the requested version.
func (m *Monitor) handleSummary(_ context.Context, req statusRequest) (summaryResponse, error) {
	s := &m.source
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := m.cfg.Replicas.Get(fsm.Meta); r == nil || !r.Leads() || s.polledAt == 0 || m.cfg.Clock.Mono()-s.polledAt > liveFor {
		return summaryResponse{}, rpc.Refuse(errNoSummary)
	}
	if s.outdated {
		s.update(m.polledGroups(s.silent))
	}
	return s.since(req.since, m.local.incarnation), nil
}

// polledGroups returns all groups according to the last poll. Voters are as their leader sees them,
// because the receiver of a Summary may reach a node that this node cannot.
func (m *Monitor) polledGroups(silent []string) []Group {
	state, oldest := m.cfg.Router.State(), m.cfg.Clock.Mono()-liveFor-PollTimeout
	leaders := m.leaderReports(state, func(node string, polled time.Duration) bool {
		return polled >= oldest && !slices.Contains(silent, node)
	})
	var groups []Group
	for _, id := range state.GroupIDs() {
		groups = append(groups, m.group(id, leaders[id], func(string) bool { return false }))
	}
	return groups
}

// update replaces the groups. It requires s.mu.
func (s *summarySource) update(groups []Group) {
	s.outdated = false
	if s.groups == nil {
		s.groups = map[uint32]sequencedGroup{}
	}
	exists := make(map[uint32]bool, len(groups))
	for _, g := range groups {
		exists[g.ID] = true
		if old, ok := s.groups[g.ID]; !ok || !similarGroups(&old.Group, &g) {
			s.seq++
			s.groups[g.ID] = sequencedGroup{g, s.seq}
		}
	}
	if len(s.groups) > len(groups) {
		maps.DeleteFunc(s.groups, func(id uint32, _ sequencedGroup) bool { return !exists[id] })
		s.seq++
		s.removedAt = s.seq
	}
}

func similarGroups(a, b *Group) bool {
	sameLeadership := a.Leader == b.Leader && a.Term == b.Term && a.Stuck == b.Stuck
	nearLoad := near(a.Bytes, b.Bytes, 1<<20) && near(a.OpsPerSec, b.OpsPerSec, 10)
	return sameLeadership && nearLoad && slices.Equal(a.Voters, b.Voters)
}

// since returns the changes after known. It returns all groups if known is from another run of the
// process or precedes a removal. It requires s.mu.
func (s *summarySource) since(known version, incarnation uint64) summaryResponse {
	resp := summaryResponse{version: version{incarnation, s.seq}, silent: s.silent}
	if known == resp.version {
		return resp
	}
	resp.full = known.incarnation != incarnation || known.seq > s.seq || known.seq < s.removedAt
	for _, g := range s.groups {
		if resp.full || g.seq > known.seq {
			resp.changed = append(resp.changed, g.Group)
		}
	}
	return resp
}
