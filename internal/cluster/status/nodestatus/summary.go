package nodestatus

import (
	"context"
	"maps"
	"time"

	"kahuna/internal/state/fsm"
)

// summaryAgeMax is the usual bound on the age of the polls behind a Summary when it is fetched.
const summaryAgeMax = PollInterval + PollTimeout

// Summary is the meta leader's view of the cluster. The meta leader polls every node for the
// planner, so a node that fetches its result needs to poll only a few others. A Summary is
// immutable.
type Summary struct {
	// Groups holds the meta group and the partitions by ID.
	Groups map[uint32]Group
	// Silent lists the nodes that did not respond to the meta leader's last poll. The fault may be
	// in one link, so each node polls these itself.
	Silent []string

	source  string // the meta leader
	version version
	at      time.Duration // end of the fetch, on the monotonic clock
}

// fetchSummary fetches the meta leader's Summary and stores it. Calls must not overlap.
func (m *Monitor) fetchSummary(ctx context.Context) (*Summary, error) {
	leader := m.cfg.Router.KnownLeader(fsm.Meta)
	last := m.summary.Load()
	if last == nil || last.source != leader {
		last = &Summary{}
	}
	resp, err := m.requestSummary(ctx, leader, statusRequest{last.version})
	if err != nil {
		return nil, err
	}
	s := last.apply(&resp)
	s.source, s.at = leader, m.cfg.Clock.Mono()
	m.summary.Store(s)
	return s, nil
}

func (m *Monitor) requestSummary(ctx context.Context, leader string, req statusRequest) (summaryResponse, error) {
	if leader == "" || leader == m.cfg.NodeID {
		return m.handleSummary(ctx, req)
	}
	return summaryRPC.CallWithin(ctx, m.cfg.Endpoint, leader, PollTimeout, req)
}

// apply returns a copy of s with the changes in a response.
func (s *Summary) apply(resp *summaryResponse) *Summary {
	next := &Summary{Groups: s.Groups, Silent: resp.silent, version: resp.version}
	if !resp.full && len(resp.changed) == 0 {
		return next
	}
	next.Groups = make(map[uint32]Group, max(len(s.Groups), len(resp.changed)))
	if !resp.full {
		maps.Copy(next.Groups, s.Groups)
	}
	for _, g := range resp.changed {
		next.Groups[g.ID] = g
	}
	return next
}
