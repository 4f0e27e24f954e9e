package placement

import (
	"cmp"
	"slices"
)

const whyBalance = "balancing leaders"

// placeLeaders gathers or balances the leaderships.
func (p *planner) placeLeaders() {
	p.updateSpreading()
	if p.s.LeadersTogether(&p.limits) {
		p.gatherLeaders()
	} else {
		p.balanceLeaders()
	}
}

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
	if room > 0 && room == p.limits.Transfers {
		p.transferAlongChains(led, slack, room)
		p.moveToIdleNode(led, slack)
	}
}

// relieves reports whether the weights become more even if the node from loses, and the node to gains, the weight of
// a range's leadership. The meta leader also gives a range to a node that is lighter only by its own work.
func (p *planner) relieves(g *group, from, to int, slack int64) bool {
	more, less, meta := p.nodes[from].leaderWeight, p.nodes[to].leaderWeight, p.meta()
	if from == meta.leader && meta.leaderWeight > 0 && more-less > max(slack, g.leaderWeight+meta.leaderWeight/2) {
		return true
	}
	return evens(g.leaderWeight, more, less, slack)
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

// transfer plans a leadership transfer for a range if that evens out the weights.
func (p *planner) transfer(g *group, slack int64) bool {
	if !p.mayTransfer(g) {
		return false
	}
	to := p.successors(g)
	if len(to) == 0 || !p.relieves(g, g.leader, to[0], slack) || p.loadUnknown(g, to[0]) {
		return false
	}
	p.planTransfer(g, to[0], whyBalance)
	return true
}

// mayTransfer is false while a live member is behind, because the next leader would start its snapshot again.
func (p *planner) mayTransfer(g *group) bool {
	return !g.touched && g.converged() && !slices.ContainsFunc(g.conf, func(c peer) bool { return c.live && !c.caughtUp })
}

func (p *planner) planTransfer(g *group, to int, why string) {
	from := &p.nodes[g.leader]
	g.touched = true
	from.leaderWeight -= g.leaderWeight
	p.nodes[to].leaderWeight += g.leaderWeight
	p.decisions = append(p.decisions, Decision{Kind: TransferLeader, Range: g.id, From: from.id, To: p.nodes[to].id, Why: why})
}

// loadUnknown reports whether recent transfers have made the measured loads too unreliable to
// balance.
func (p *planner) loadUnknown(g *group, to int) bool {
	return p.mean.ops > 0 && (g.load.Measured < freshFor || p.nodes[to].fresh)
}

// successors returns the live voters of the leader's rank, by ascending leader weight. It returns none if
// the leader is not fit or a voter has a better rank.
func (p *planner) successors(g *group) (found []int) {
	own := p.nodes[g.leader].rank.Settled()
	if own.Fitness != Fit {
		return nil
	}
	for _, c := range g.conf {
		if !c.live || c.node == g.leader {
			continue
		}
		n := &p.nodes[c.node]
		if n.rank.Compare(own) < 0 {
			return nil
		}
		if n.rank == own && !n.slowSyncs {
			found = append(found, c.node)
		}
	}
	slices.SortStableFunc(found, func(a, b int) int { return cmp.Compare(p.nodes[a].leaderWeight, p.nodes[b].leaderWeight) })
	return found
}
