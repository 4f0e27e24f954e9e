package placement

import "slices"

// merge merges neighbours that have been small and idle for MergeAfter, down to the minimum number
// of ranges. It first moves the right range's replicas to the left range's nodes, one at a time.
// They then stay there even if the move has restarted the measurement; otherwise the two would
// never meet.
func (p *planner) merge() {
	if p.limits.MergeAfter <= 0 {
		return
	}
	over := len(p.ranges()) - max(p.s.MinRanges, p.usable) - p.changing
	room := p.limits.SplitsAtOnce - p.changing
	for i := 0; i+1 < len(p.ranges()) && over > 0 && room > 0; i++ {
		if p.small(i) && p.small(i+1) && p.smallTogether(i) && p.planMerge(i) {
			over--
			room--
			i++ // The right range cannot also be a left one.
		}
	}
}

// small reports whether a range is small and idle enough to be merged, regardless of for how long.
func (p *planner) small(i int) bool {
	g := &p.groups[i]
	return !g.touched && g.load != nil && g.load.Measured > 0 && farBelow(g.load.Bytes, p.limits.SplitBytes) &&
		farBelow(g.load.OpsPerSec, p.limits.SplitLoad) && g.movable() && p.problem(g) == healthy
}

func (p *planner) cold(i int) bool { return p.groups[i].load.Measured >= p.limits.MergeAfter }

// farBelow reports whether a value is far below its split limit. A limit of 0 means none.
func farBelow(what, limit uint64) bool { return limit == 0 || what*mergeBelow <= limit }

func (p *planner) smallTogether(i int) bool {
	a, b := p.groups[i].load, p.groups[i+1].load
	return farBelow(a.Bytes+b.Bytes, p.limits.SplitBytes) && farBelow(a.OpsPerSec+b.OpsPerSec, p.limits.SplitLoad) &&
		p.s.Ranges[i].Replication == p.s.Ranges[i+1].Replication
}

// planMerge merges range i with its right neighbour, moves the neighbour's replicas towards it, or
// holds both in place until they can merge. It returns false if it can do none of these.
func (p *planner) planMerge(i int) bool {
	left, right := &p.groups[i], &p.groups[i+1]
	cold := p.cold(i) && p.cold(i+1)
	switch {
	case !left.converged():
		return false
	case !slices.Equal(p.s.Ranges[i].Replicas, p.s.Ranges[i+1].Replicas):
		if right.converged() && !(cold && p.colocate(left, right)) {
			return false
		}
	case right.converged() && cold && !left.coolingDown:
		p.steps = append(p.steps, Step{Kind: Merge, Range: left.id, Other: right.id, Why: "both are small and idle"})
		left.busy, right.busy = true, true
		p.changing++
	}
	left.touched, right.touched = true, true
	return true
}

// colocate moves one replica of right to a node of left. The move must not put more replicas into
// one zone, or repair would undo it and the two would never meet.
func (p *planner) colocate(left, right *group) bool {
	if !p.mayMove() || !p.pool.canCopy(right) {
		return false
	}
	for _, from := range right.leaderLast() {
		for _, to := range left.wanted {
			if !left.wants(from) && !right.wants(to) && p.canColocate(right, from, to) {
				p.move(right, from, to, "preparing a merge")
				p.budget--
				return true
			}
		}
	}
	return false
}

func (p *planner) canColocate(g *group, from, to int) bool {
	return p.pool.accepts(&p.nodes[to]) && !slices.Contains(g.avoid, to) && !p.clashes(g, to, from) && g.survives(from, to) &&
		p.replicasInZone(g, from, p.nodes[to].zone) <= p.replicasInZone(g, from, p.nodes[from].zone)
}
