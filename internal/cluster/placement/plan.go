package placement

import (
	"slices"

	"kahuna/internal/op"
)

// Plan returns the steps to take now, most urgent first. now is a TSO timestamp. The caller applies
// the edits with Apply in one compare-and-set, requests the leadership transfers, and calls Plan
// again when it has newer reports. Plan is deterministic and guarantees:
//
//   - No edit leaves a group without a live quorum, or gives a replica to a node that is not live
//     and active.
//   - At most limits.StepsAtOnce ranges and one meta voter are in flight.
//   - A group changes by one replica at a time, and only while it has a leader and a live quorum.
//   - A live replica on an active node moves only to separate zones, to prepare a merge, or to even
//     out weights that differ by more than the slack. A changed range then cools down, so the plan
//     converges.
//   - A merged range is far from the split limits and vice versa, so nothing oscillates.
//
// Its running time is linear in the number of replicas, plus, for each step, linear in the number
// of nodes.
func Plan(s *State, r Reports, now op.Timestamp, limits Limits) []Step {
	p := planner{view: newView(s, r, now, limits), now: now}
	p.trackChanges()
	p.metaVoters()
	p.removeDrained()
	p.repair()
	p.split()
	p.merge()
	p.balanceReplicas()
	p.balanceLeaders()
	return p.steps
}

type planner struct {
	*view
	now      op.Timestamp
	steps    []Step
	budget   int // How many more ranges may begin a membership change.
	changing int // The number of splits and merges in flight.
	pool     pool
}

// exchange plans to move a replica or a meta vote between two nodes. Either may be -1 for none.
func (p *planner) exchange(kind StepKind, g *group, from, to int, why string) {
	step := Step{Kind: kind, Range: g.id, From: p.name(from), To: p.name(to), Why: why}
	if why == whyStuck {
		step.Until = p.now.Add(p.limits.AvoidFor.Milliseconds())
	}
	p.steps = append(p.steps, step)
	g.touched = true
	next := make([]int, 0, len(g.wanted)+1)
	for _, n := range g.wanted {
		if n != from {
			next = append(next, n)
		}
	}
	if to >= 0 {
		next = append(next, to)
	}
	g.wanted = next
}

// move plans to move a replica of a range, and updates the nodes' weights.
func (p *planner) move(g *group, from, to int, why string) {
	p.exchange(SetReplicas, g, from, to, why)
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
