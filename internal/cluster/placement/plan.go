package placement

import (
	"slices"

	"kahuna/internal/op"
)

// Plan returns the decisions to carry out now, most urgent first. now is a TSO timestamp. The caller applies
// the edits with Apply in one compare-and-set, requests the leadership transfers, and calls Plan
// again when it has newer reports. Plan is deterministic and guarantees:
//
//   - No edit leaves a group without a live quorum, or gives a replica to a node that is not live.
//     A draining node gets one only as a group's third voter, and a leaving node none.
//   - Only a leaving node or a lower replication factor takes a group below three voters.
//   - At most limits.ChangesAtOnce ranges and one meta voter are in flight.
//   - A group changes by one replica at a time, and only while it has a leader and a live quorum.
//   - A live replica on an active node moves only to spread over the zones, to prepare a merge, or to even
//     out weights that differ by more than the slack. A changed range then cools down, so the plan
//     converges.
//   - A merged range is far from the conditions for a split and vice versa, so nothing oscillates.
//
// Its running time is linear in the number of replicas and samples, plus, for each decision, linear in
// the number of nodes. Choosing the border of a busy range reads the ranges and samples again.
func Plan(s *State, r Reports, now op.Timestamp, limits Limits) []Decision {
	p := planner{view: newView(s, r, now, limits), now: now}
	p.trackChanges()
	p.metaVoters()
	p.removeDrained()
	p.repair()
	p.split()
	p.merge()
	p.balanceReplicas()
	p.placeLeaders()
	return p.decisions
}

type planner struct {
	*view
	now       op.Timestamp
	decisions []Decision
	budget    int // How many more ranges may begin a membership change.
	changing  int // The number of splits and merges in flight.
	pool      pool
}

// move plans to move a replica or a meta vote between two nodes, and updates their weights. Either
// may be -1 for none.
func (p *planner) move(g *group, from, to int, why string) {
	decision := Decision{Kind: SetReplicas, Range: g.id, From: p.name(from), To: p.name(to), Why: why}
	if why == whyStuck {
		decision.Until = p.now.Add(p.limits.AvoidFor.Milliseconds())
	}
	g.touched = true
	g.wanted = slices.DeleteFunc(slices.Clone(g.wanted), func(n int) bool { return n == from })
	if to >= 0 {
		g.wanted = append(g.wanted, to)
	}
	if g == p.meta() { // A vote has no weight and needs no copy.
		decision.Kind = SetMetaVoters
		p.decisions = append(p.decisions, decision)
		return
	}
	p.decisions = append(p.decisions, decision)
	if from >= 0 {
		p.nodes[from].weight -= g.weight
		p.pool.update(from)
	}
	if to >= 0 {
		p.nodes[to].weight += g.weight
		p.nodes[to].copies++
		p.nodes[to].copyBytes += g.bytes()
		p.pool.copying += g.bytes()
		p.pool.update(to)
	}
}

// pick chooses the node to replace from in a group, or to add if from is -1. It returns -1 if there is
// none.
func (p *planner) pick(g *group, from int) int {
	var to int
	switch {
	case g == p.meta():
		to = p.pickVoter(g, from)
	case !p.pool.canCopy(g):
		return -1
	default:
		to = p.pool.pick(g, from)
	}
	if to < 0 {
		return p.pickDrained(g, from)
	}
	return to
}

func (p *planner) name(n int) string {
	if n < 0 {
		return ""
	}
	return p.nodes[n].id
}

// leaderLast returns the target nodes with the leader at the end, so that it is moved last.
func (g *group) leaderLast() []int {
	order := slices.DeleteFunc(slices.Clone(g.wanted), func(n int) bool { return n == g.leader })
	if len(order) < len(g.wanted) {
		order = append(order, g.leader)
	}
	return order
}
