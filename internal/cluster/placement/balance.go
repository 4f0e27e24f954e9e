package placement

import (
	"cmp"
	"slices"
)

// balanceReplicas moves replicas off nodes whose weight exceeds the others' by more than the slack.
// Every move makes the weights more even, so it terminates.
func (p *planner) balanceReplicas() {
	// A new leader reports no writes at first, so the nodes of its range would look light.
	if !p.mayMove() || p.mean.writes > 0 && p.total.ops == 0 {
		return
	}
	total := int64(0)
	for i := range p.nodes {
		total += p.nodes[i].weight
	}
	slack := p.slack(total, p.mean.bytes > 0 || p.mean.writes > 0)
	full := p.above(p.nodes[p.pool.zones[0][0]].weight + slack)
	if len(full) == 0 {
		return
	}
	hosts := p.movableOf(full)
	// Take one replica from each node in turn, so that none falls below those still waiting.
	for moved := true; moved; {
		moved = false
		for _, from := range full {
			var done bool
			hosts[from], done = p.unload(from, hosts[from], slack)
			moved = moved || done
		}
	}
}

// mayMove reports whether an optional move may begin. Half of the budget is reserved for repairs.
func (p *planner) mayMove() bool { return p.budget > p.limits.ChangesAtOnce/2 && !p.pool.empty() }

// above returns the live, active nodes that are heavier than most, heaviest first.
func (p *planner) above(most int64) (full []int) {
	for i := range p.nodes {
		if n := &p.nodes[i]; n.live && n.active && n.weight > most {
			full = append(full, i)
		}
	}
	slices.SortStableFunc(full, func(a, b int) int { return cmp.Compare(p.nodes[b].weight, p.nodes[a].weight) })
	return full
}

// movableOf returns, by node index, the movable ranges of the given nodes. The ranges that a node
// leads come last.
func (p *planner) movableOf(nodes []int) [][]*group {
	hosts, led := make([][]*group, len(p.nodes)), make([][]*group, len(p.nodes))
	for _, n := range nodes {
		hosts[n] = []*group{}
	}
	ranges := p.ranges()
	for i := range ranges {
		g := &ranges[i]
		if g.touched || g.coolingDown || g.splitPending || !g.movable() || !g.converged() || p.problem(g) < isCrowded {
			continue
		}
		for _, n := range g.wanted {
			switch {
			case hosts[n] == nil:
			case n == g.leader:
				led[n] = append(led[n], g)
			default:
				hosts[n] = append(hosts[n], g)
			}
		}
	}
	for _, n := range nodes {
		hosts[n] = append(hosts[n], led[n]...)
	}
	return hosts
}

// unload moves one of the ranges off a node if that evens out the weights. It returns the ranges
// that it has not considered.
func (p *planner) unload(from int, ranges []*group, slack int64) (rest []*group, moved bool) {
	for i, g := range ranges {
		if !p.mayMove() || p.nodes[from].weight <= p.nodes[p.pool.zones[0][0]].weight+slack {
			return ranges[i:], false
		}
		if g.touched {
			continue
		}
		if to := p.pool.pickBelow(g, from, slack); to >= 0 && g.survives(from, to) {
			p.move(g, from, to, "balancing replicas")
			p.budget--
			return ranges[i+1:], true
		}
	}
	return nil, false
}
