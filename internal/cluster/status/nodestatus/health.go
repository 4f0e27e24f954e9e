package nodestatus

import (
	"math"

	"kahuna/internal/cluster/placement"
)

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
func (m *Monitor) Health(s *placement.State) Health {
	h := Health{FaultTolerance: math.MaxInt}
	for _, g := range m.Groups(s, m.Unreachable) {
		h.FaultTolerance = min(h.FaultTolerance, g.FaultTolerance())
		if h.Problem == nil {
			h.Problem = g.problem(s)
		}
	}
	return h
}
