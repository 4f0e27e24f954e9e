package placement

import "slices"

// The reasons for a merge.
const (
	whyIdle    = "both are small and idle"
	whyCrossed = "many transactions cross their border"
	whyNoGain  = "one leader can serve both"
)

// merge merges neighbours whose border does not pay, down to the minimum number of ranges. It first
// moves the right range's replicas to the left range's nodes, one at a time. They then stay there
// even if the move has restarted the measurement; otherwise the two would never meet.
func (p *planner) merge() {
	remaining := len(p.ranges()) - p.changing
	least := max(p.s.MinRanges, 1)
	if p.limits.MergeAfter <= 0 || remaining <= least {
		return
	}
	room := p.limits.SplitsAtOnce - p.changing
	costs := newBorders(p.view).existing()
	for i := 0; i+1 < len(p.ranges()) && remaining > least && room > 0; i++ {
		p.holdUnmeasured(i)
		if !p.mayMerge(i) || !p.mayMerge(i+1) || p.s.Ranges[i].Replication != p.s.Ranges[i+1].Replication {
			continue
		}
		why := p.borderLoss(i, costs[i])
		if remaining > p.usable && p.smallTogether(i) {
			why = whyIdle
		}
		if why != "" && p.planMerge(i, why) {
			remaining--
			room--
			i++ // The right range cannot also be a left one.
		}
	}
}

// holdUnmeasured keeps the balancers from a settled range i and its right neighbour during the seconds in which a
// new leader of the neighbour reports nothing. They would undo the move that has prepared a merge.
func (p *planner) holdUnmeasured(i int) {
	left, right := &p.groups[i], &p.groups[i+1]
	if p.mayMerge(i) && left.load.Measured >= p.limits.MergeAfter && !right.measured() && right.margin() >= 0 {
		left.touched, right.touched = true, true
	}
}

func (p *planner) mayMerge(i int) bool {
	g := &p.groups[i]
	return !g.touched && g.measured() && g.movable() && p.problem(g) == healthy
}

// settled reports whether range i and its right neighbour have kept their bounds and leaders for MergeAfter.
func (p *planner) settled(i int) bool {
	return min(p.groups[i].load.Measured, p.groups[i+1].load.Measured) >= p.limits.MergeAfter
}

// farBelow reports whether a value is far below its split limit. A limit of 0 means none.
func farBelow(what, limit uint64) bool { return limit == 0 || what*mergeBelow <= limit }

// smallTogether reports whether range i and its right neighbour would be far from a split even at a saturated leader.
func (p *planner) smallTogether(i int) bool {
	left, right := &p.groups[i], &p.groups[i+1]
	busy, _ := p.limits.BusyRange()
	shares := p.shares(left) + p.shares(right)
	light := farBelow(left.load.OpsPerSec+right.load.OpsPerSec, busy) || !p.limits.LoadAlone && shares > 0 && shares <= splitShares/2
	return light && farBelow(left.load.Bytes+right.load.Bytes, p.limits.SplitBytes)
}

// everywhere reports whether every node holds range i. Unreachable nodes count, so that an outage does not
// merge what their return would split.
func (v *view) everywhere(i int) bool { return v.active <= v.s.Wanted(&v.s.Ranges[i]) }

// fits reports whether a range of this many bytes would be well below the size limit.
func (l *Limits) fits(bytes uint64) bool { return l.SplitBytes == 0 || bytes <= l.SplitBytes/4*3 }

// borderLoss returns why the border between range i and its right neighbour, which has the cost c, does not
// pay. It returns "" if the border stays.
func (p *planner) borderLoss(i int, c cost) string {
	left, right := &p.groups[i], &p.groups[i+1]
	switch {
	case p.unmeasured || !p.limits.fits(left.load.Bytes+right.load.Bytes):
		return ""
	case p.limits.LoadAlone && !farBelow(left.load.OpsPerSec+right.load.OpsPerSec, p.limits.SplitLoad):
		return ""
	case p.everywhere(i) && !p.settled(i):
		return "" // No replica has to move, so planMerge need not keep the balancer from the two.
	case c >= costly:
		return whyCrossed
	case !p.everywhere(i) && p.limits.LoadAlone:
		return ""
	case max(left.load.Measured, right.load.Measured) < p.limits.MergeAfter:
		return "" // The balancer may spread the halves of a recent split.
	case !p.needsTwoLeaders(left, right):
		return whyNoGain
	}
	return ""
}

// needsTwoLeaders reports whether a merge could leave the leader of left without capacity to spare at the recent
// peak. It attributes the utilization of a node to the ranges that it leads, in proportion to their load.
func (p *planner) needsTwoLeaders(left, right *group) bool {
	own, other := &p.nodes[left.leader], &p.nodes[right.leader]
	peak := own.workload.PeakPct
	if ops := right.load.OpsPerSec; other != own {
		peak += other.workload.PeakPct * (ops + 1) / (max(ops, other.opsPerSec) + 1)
	}
	// Waits vanish as soon as the disks or cores keep up, so their absence does not show how much more these can take.
	nearLimit := p.limitOps > 0 && 2*(left.load.OpsPerSec+right.load.OpsPerSec) > p.limitOps
	return p.active > 1 && (peak > SparePct || nearLimit)
}

// planMerge merges range i with its right neighbour, moves the neighbour's replicas towards it, or
// holds both in place until they can merge. It returns false if it can do none of these.
func (p *planner) planMerge(i int, why string) bool {
	left, right := &p.groups[i], &p.groups[i+1]
	settled := p.settled(i)
	switch {
	case !left.converged():
		return false
	case !slices.Equal(p.s.Ranges[i].Replicas, p.s.Ranges[i+1].Replicas):
		if right.converged() && !(settled && p.colocate(left, right)) {
			return false
		}
	case right.converged() && settled && !left.coolingDown:
		p.decisions = append(p.decisions, Decision{Kind: Merge, Range: left.id, Other: right.id, Why: why})
		left.busy, right.busy = true, true
		p.changing++
	}
	left.touched, right.touched = true, true
	return true
}

// colocate moves one replica of right to a node of left. The move must not raise the
// crowding, or repair would undo it and the two would never meet.
func (p *planner) colocate(left, right *group) bool {
	if !p.mayMove() || !p.pool.canCopy(right) {
		return false
	}
	for _, from := range right.leaderLast() {
		for _, to := range left.wanted {
			if !left.wants(from) && !right.wants(to) && p.canMove(right, from, to) {
				p.move(right, from, to, "preparing a merge")
				p.budget--
				return true
			}
		}
	}
	return false
}

// canMove reports whether a replica can move between two nodes without raising the crowding.
func (p *planner) canMove(g *group, from, to int) bool {
	return p.pool.accepts(&p.nodes[to]) && !slices.Contains(g.avoid, to) && !p.clashes(g, to, from) && g.survives(from, to) &&
		p.crowding(g, from, p.nodes[to].zone) <= p.crowdingAt(g, from)
}
