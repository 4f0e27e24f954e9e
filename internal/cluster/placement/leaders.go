package placement

import (
	"cmp"
	"slices"
)

// balanceLeaders evens out the leaderships, by count and by load, among nodes of the same rank. Moves to a better
// rank are up to each group's leader; see State.Handover.
func (p *planner) balanceLeaders() {
	room := p.limits.Transfers
	led := make([][]*group, len(p.nodes))
	total, leaderless := int64(0), int64(0)
	for i := range p.ranges() {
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
	for _, from := range p.byLeaderWeight() {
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

// byLeaderWeight orders the nodes by descending leader weight.
func (p *planner) byLeaderWeight() []int {
	order := make([]int, len(p.nodes))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(p.nodes[b].leaderWeight, p.nodes[a].leaderWeight) })
	return order
}

// transfer plans a leadership transfer for a range if that evens out the weights. It leaves a range alone while a
// live member is behind, because the next leader would start its snapshot again.
func (p *planner) transfer(g *group, slack int64) bool {
	if g.touched || !g.converged() || slices.ContainsFunc(g.conf, func(c peer) bool { return c.live && !c.caughtUp }) {
		return false
	}
	from, to := &p.nodes[g.leader], p.successor(g)
	if to < 0 || !evens(g.leaderWeight, from.leaderWeight, p.nodes[to].leaderWeight, slack) || p.loadUnknown(g, to) {
		return false
	}
	from.leaderWeight -= g.leaderWeight
	p.nodes[to].leaderWeight += g.leaderWeight
	p.decisions = append(p.decisions, Decision{Kind: TransferLeader, Range: g.id, From: from.id, To: p.nodes[to].id, Why: "balancing leaders"})
	return true
}

// loadUnknown reports whether recent transfers have made the measured loads too unreliable to
// balance.
func (p *planner) loadUnknown(g *group, to int) bool {
	return p.mean.ops > 0 && (g.load.Measured < freshFor || p.nodes[to].fresh)
}

// successor returns the live voter of the leader's rank with the least leader weight, or -1. It also returns -1 if
// the leader is not fit or a voter has a better rank.
func (p *planner) successor(g *group) int {
	found, own := -1, p.nodes[g.leader].rank.Settled()
	if own.Fitness != Fit {
		return -1
	}
	for _, c := range g.conf {
		if !c.live || c.node == g.leader {
			continue
		}
		n := &p.nodes[c.node]
		if n.rank.Compare(own) < 0 {
			return -1
		}
		if n.rank == own && !n.slowSyncs && (found < 0 || n.leaderWeight < p.nodes[found].leaderWeight) {
			found = c.node
		}
	}
	return found
}
