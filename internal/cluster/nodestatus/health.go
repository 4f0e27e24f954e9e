package nodestatus

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/placement"
)

// surveyNodesMax is the number of nodes that one round of the survey polls.
const surveyNodesMax = 8

// survey polls the other nodes in turn until ctx is done. Only a group's leader knows which members
// are caught up, and Health needs that for all groups. While summaries are in use, they provide that
// for all but the silent nodes.
func (m *Monitor) survey(ctx context.Context) {
	tick := time.NewTicker(PollInterval)
	defer tick.Stop()
	for next := 0; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		summary, inUse := m.summary.get()
		peers := slices.DeleteFunc(m.deps.Router.State().Members(), func(id string) bool {
			return id == m.cfg.NodeID || inUse && (summary == nil || !slices.Contains(summary.Silent, id))
		})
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
	h := Health{FaultTolerance: math.MaxInt}
	for _, g := range m.Groups(s, unreachable) {
		h.FaultTolerance = min(h.FaultTolerance, g.FaultTolerance())
		if h.Problem == nil {
			h.Problem = g.problem(s)
		}
	}
	return h
}
