package nodestatus

import (
	"maps"
	"slices"

	"kahuna/internal/cluster/placement"
)

// ZoneTolerance says what the loss of one zone would cost now. Its JSON form is part of CLUSTER STATUS.
type ZoneTolerance struct {
	// Zones lists the zones of the active nodes and of the voters, sorted. With fewer than two, the other fields are zero.
	Zones []string `json:"zones"`
	// Tolerant is set if every group keeps a quorum of dependable voters without any one zone.
	Tolerant bool `json:"tolerant"`
	// Needed lists the zones without which some group has no such quorum.
	Needed []string `json:"needed,omitempty"`
	// Lossless is set if no zone has a quorum of any group, so that every commit is on disk in two zones.
	Lossless bool `json:"lossless"`
}

// ZoneTolerance evaluates the latest reports of the leaders of all groups. It does not block.
func (m *Monitor) ZoneTolerance(s *placement.State) ZoneTolerance {
	if !slices.ContainsFunc(s.Nodes, func(n placement.Node) bool { return n.Zone != "" }) {
		return ZoneTolerance{}
	}
	return ZoneToleranceOf(s, m.Groups(s, m.Unreachable))
}

// ZoneToleranceOf evaluates the actual voters of groups. A node without a zone might be in any, so it counts as lost
// with each.
func ZoneToleranceOf(s *placement.State, groups []Group) ZoneTolerance {
	zoneOf := func(node string) string {
		if n := s.Node(node); n != nil {
			return n.Zone
		}
		return ""
	}
	known := s.ActiveZones()
	for i := range groups {
		for _, v := range groups[i].Voters {
			known[zoneOf(v.Node)]++
		}
	}
	delete(known, "")
	z := ZoneTolerance{Zones: slices.Sorted(maps.Keys(known))}
	if len(z.Zones) < 2 {
		return z
	}
	z.Tolerant, z.Lossless = true, true
	needed := map[string]bool{}
	for i := range groups {
		voters := groups[i].Voters
		if len(voters) == 0 { // The group has no leader, so its voters are unknown.
			z.Tolerant, z.Lossless = false, false
		}
		for _, voter := range voters {
			zone := zoneOf(voter.Node)
			inside, healthyOutside := 0, 0
			for _, v := range voters {
				if other := zoneOf(v.Node); other == zone || other == "" {
					inside++
				} else if v.Dependable() {
					healthyOutside++
				}
			}
			quorum := len(voters)/2 + 1
			z.Lossless = z.Lossless && inside < quorum
			z.Tolerant = z.Tolerant && healthyOutside >= quorum
			if healthyOutside < quorum && zone != "" {
				needed[zone] = true
			}
		}
	}
	z.Needed = slices.Sorted(maps.Keys(needed))
	return z
}
