package placement

import (
	"cmp"
	"slices"

	"kahuna/internal/op"
)

// ZoneSizes holds the number of nodes in each zone. Nodes without a zone count as the zone "".
type ZoneSizes map[string]int

// ActiveZones returns the zones of the nodes that accept replicas, whether or not they are reachable.
func (s *State) ActiveZones() ZoneSizes {
	sizes := ZoneSizes{}
	for i := range s.Nodes {
		if s.Nodes[i].Status == Active {
			sizes[s.Nodes[i].Zone]++
		}
	}
	return sizes
}

// votes returns how many voters a group can have with at most perZone in each zone.
func (z ZoneSizes) votes(perZone int) (n int) {
	for _, size := range z {
		n += min(size, perZone)
	}
	return n
}

// Tolerates reports whether a group of this many voters can be placed so that it has a quorum without any one zone.
func (z ZoneSizes) Tolerates(voters int) bool { return z.votes(voters-quorum(voters)) >= voters }

// Halves reports whether there are two sites that can each hold half of a group of this many voters. Every commit of
// such a group is on disk in both.
func (z ZoneSizes) Halves(voters int) bool {
	return len(z) == 2 && z[""] == 0 && voters%2 == 0 && z.votes(voters/2) == voters
}

// metaVotersBase is the size of the meta group, given enough nodes, unless the replication factor is
// higher. Release 1.1.0 accepts no larger one.
const metaVotersBase = 5

// WantedMetaVoters returns how many voters the meta group should have with the active nodes.
func (s *State) WantedMetaVoters() int { return s.metaVotersFor(s.ActiveZones()) }

// metaVotersFor returns how many voters the meta group should have if the nodes of these zones can vote.
func (s *State) metaVotersFor(zones ZoneSizes) int {
	most := metaVotersBase
	if s.Version >= op.V3 {
		most = max(most, s.Replication)
	}
	voters := odd(max(1, min(most, zones.votes(most))))
	switch {
	case zones.Halves(s.Replication) && zones.Halves(metaVotersBase-1):
		return max(s.Replication, metaVotersBase-1)
	case zones.Halves(s.Replication):
		return s.Replication
	case s.Replication < voters && !zones.Tolerates(voters) && zones.Tolerates(3):
		return 3
	}
	return voters
}

// zone is the planner's view of a zone.
type zone struct {
	usable int // The number of live, active nodes.
	rank   int // As Rank.Zone.
}

// crowding returns the cost of giving a zone a vote of a group, apart from the vote of node without. A zone without a
// vote costs least, in the order of State.LeaderZones. Any other costs more with each vote that it has.
//
// spread moves a vote only to a lower cost, and balancing and merging never to a higher one. Each such move evens out
// the votes per zone or gives one to a better zone, so the plan converges.
func (v *view) crowding(g *group, without, zone int) int {
	if shared := v.replicasInZone(g, without, zone); shared > 0 {
		return maxLeaderZones + shared
	}
	return v.zones[zone].rank
}

// crowdingAt returns the cost of the vote that a node has.
func (v *view) crowdingAt(g *group, n int) int { return v.crowding(g, n, v.nodes[n].zone) }

// exceedsHalf reports whether one more vote would give one of two sites a quorum. Not even the replacement of a dead
// voter may do that, because the other site would then miss commits.
func (v *view) exceedsHalf(g *group, without, zone int) bool {
	return v.activeZones.Halves(g.want) && v.replicasInZone(g, without, zone) >= g.want/2
}

// crowded reports whether some vote of a group would cost less on a live node of another zone.
func (v *view) crowded(g *group) bool {
	worst := 0
	for _, n := range g.wanted {
		worst = max(worst, v.crowdingAt(g, n))
	}
	for z := 0; z < len(v.zones) && worst > 0; z++ {
		spare := v.zones[z].usable
		for _, n := range g.wanted {
			spare -= boolToInt(v.nodes[n].zone == z && v.nodes[n].live && v.nodes[n].active)
		}
		if spare > 0 && v.crowding(g, -1, z) < worst {
			return true
		}
	}
	return false
}

const whySpread = "spreading the votes over the zones"

// spread moves the most costly vote of a group for which there is a cheaper zone, and reports whether there was one.
func (p *planner) spread(g *group) bool {
	order := g.leaderLast()
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(p.crowdingAt(g, b), p.crowdingAt(g, a)) })
	for _, from := range order {
		to := p.pick(g, from)
		if to >= 0 && p.crowding(g, from, p.nodes[to].zone) < p.crowdingAt(g, from) && g.survives(from, to) {
			p.move(g, from, to, whySpread)
			return true
		}
	}
	return false
}
