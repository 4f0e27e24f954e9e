package placement

import (
	"cmp"
	"slices"
)

// balanceLeaders moves leaderships off nodes that are draining or out of disk space, and balances
// the rest by count and by load.
func (p *planner) balanceLeaders() {
	room := p.limits.Transfers
	led := make([][]*group, len(p.nodes))
	total, leaderless := int64(0), int64(0)
	for i := range p.groups {
		g := &p.groups[i]
		switch {
		case g.leader >= 0:
			led[g.leader] = append(led[g.leader], g)
			total += g.leaderWeight
		case g.margin() >= 0:
			leaderless++
		}
	}
	// Any node may have become the leader of a group without a known leader. Widen the slack by
	// their number, so that only certain imbalances cause a transfer.
	slack := p.slack(total, p.mean.ops > 0) + leaderless*unit
	for _, from := range p.byLeads() {
		for _, g := range led[from] {
			if room <= 0 {
				return
			}
			if p.transfer(g, slack) {
				room--
			}
		}
	}
}

// byLeads orders the nodes: first those that must not lead, then by descending leader weight.
func (p *planner) byLeads() []int {
	order := make([]int, len(p.nodes))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int {
		x, y := &p.nodes[a], &p.nodes[b]
		return cmp.Or(cmp.Compare(boolToInt(x.mayLead()), boolToInt(y.mayLead())), cmp.Compare(y.leaderWeight, x.leaderWeight))
	})
	return order
}

// transfer plans a leadership transfer for a group if one is needed and possible.
func (p *planner) transfer(g *group, slack int64) bool {
	from := &p.nodes[g.leader]
	to := p.successor(g)
	if to < 0 {
		return false
	}
	why := "node is draining"
	switch {
	case !from.active:
	case from.outOfSpace:
		why = "node's disk is full"
	default:
		if g == p.meta() || g.touched || !g.converged() ||
			!evens(g.leaderWeight, from.leaderWeight, p.nodes[to].leaderWeight, slack) || p.loadUnknown(g, to) {
			return false
		}
		why = "balancing leaders"
	}
	if g != p.meta() {
		from.leaderWeight -= g.leaderWeight
		p.nodes[to].leaderWeight += g.leaderWeight
	}
	p.decisions = append(p.decisions, Decision{Kind: TransferLeader, Range: g.id, From: from.id, To: p.nodes[to].id, Why: why})
	return true
}

// loadUnknown reports whether recent transfers have made the measured loads too unreliable to
// balance.
func (p *planner) loadUnknown(g *group, to int) bool {
	return p.mean.ops > 0 && (g.load.Measured < freshFor || p.nodes[to].fresh)
}

func (n *node) mayLead() bool { return n.active && !n.outOfSpace }

// successor returns the caught-up voter with the least leader weight, or -1.
func (p *planner) successor(g *group) int {
	found := -1
	for i := range g.conf {
		c := &g.conf[i]
		if !c.voter || !c.live || !c.caughtUp || c.node == g.leader || !p.nodes[c.node].mayLead() || !g.wants(c.node) {
			continue
		}
		if found < 0 || p.nodes[c.node].leaderWeight < p.nodes[found].leaderWeight {
			found = c.node
		}
	}
	return found
}
