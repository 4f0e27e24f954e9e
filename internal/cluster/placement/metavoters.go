package placement

import (
	"cmp"
	"slices"

	"kahuna/internal/state/fsm"
)

const whyManyVoters = "too many voters"

// metaVoters keeps the right number of live voters in the meta group, and spreads them over the zones.
func (p *planner) metaVoters() {
	g := p.meta()
	switch {
	case !g.movable():
	case !g.converged():
		p.redirect(g)
	case p.replace(g, dead, "node is dead"), p.replaceDraining(g):
	case len(g.wanted) > g.least && p.first(g.wanted, draining) >= 0:
		if p.mayShrink(g) {
			p.dropVoter(g, draining, whyManyVoters)
		}
	case p.mayDropDead(g):
		p.dropVoter(g, dead, "node is dead and no other node can take the vote")
	case len(g.wanted) < g.size():
		p.reassign(g, -1, "too few voters")
	case len(g.wanted) > g.size():
		p.dropVoter(g, anyNode, whyManyVoters)
	case p.crowded(g):
		p.spread(g)
	case len(p.ranges()) == 1:
		p.joinPartition(g, &p.groups[0])
	}
}

// mayDropDead reports whether the meta group should give up a dead voter that no node can replace. Such a voter
// raises the quorum and never contributes to it. Each of two sites keeps its half of the votes, because the other
// site would otherwise commit alone.
func (p *planner) mayDropDead(g *group) bool {
	fewest := max(tolerantVoters, p.s.Replication)
	return len(g.wanted) > fewest && p.first(g.wanted, dead) >= 0 && !p.activeZones.Halves(g.want)
}

// joinPartition moves a meta vote to a replica of the only partition, if that does not raise the crowding. The TSO's
// fast path needs one node to lead both groups.
func (p *planner) joinPartition(g, partition *group) {
	if partition.busy || !partition.converged() {
		return
	}
	for _, to := range partition.wanted {
		if !p.mayVote(g, to, -1) || !g.follows(to) {
			continue
		}
		for _, from := range g.leaderLast() {
			if !partition.wants(from) && p.crowding(g, from, p.nodes[to].zone) <= p.crowdingAt(g, from) && g.survives(from, to) {
				p.move(g, from, to, "the only partition has a replica there")
				return
			}
		}
	}
}

// mayVote reports whether a node can take the meta vote of from, or a new one if from is -1.
func (p *planner) mayVote(g *group, n, from int) bool {
	return p.nodes[n].live && p.nodes[n].active && !g.wants(n) && !p.clashes(g, n, from)
}

// dropVoter removes a voter that matches is. It prefers leaving nodes, then draining ones, then unreachable
// ones, then crowded zones, and then followers.
func (p *planner) dropVoter(g *group, is func(*node) bool, why string) {
	order := g.leaderLast()
	slices.SortStableFunc(order, func(a, b int) int {
		x, y := &p.nodes[a], &p.nodes[b]
		return cmp.Or(cmp.Compare(boolToInt(y.leaving), boolToInt(x.leaving)), cmp.Compare(boolToInt(x.active), boolToInt(y.active)),
			cmp.Compare(boolToInt(x.live), boolToInt(y.live)), cmp.Compare(p.crowdingAt(g, b), p.crowdingAt(g, a)))
	})
	p.dropFirst(g, order, is, why)
}

// pickVoter chooses a new voter, preferring a caught-up node and then the least crowded zone. It
// returns -1 if there is none.
func (p *planner) pickVoter(g *group, from int) int {
	found := -1
	better := func(a, b int) int {
		return cmp.Or(cmp.Compare(boolToInt(g.follows(b)), boolToInt(g.follows(a))),
			cmp.Compare(p.crowding(g, from, p.nodes[a].zone), p.crowding(g, from, p.nodes[b].zone)))
	}
	for i := range p.nodes {
		if p.mayVote(g, i, from) && !p.exceedsHalf(g, from, p.nodes[i].zone) && (found < 0 || better(i, found) < 0) {
			found = i
		}
	}
	return found
}

// removeDrained turns leaving nodes without replicas into tombstones. While some group has no known
// leader, the node itself must report that it has no replicas.
func (p *planner) removeDrained() {
	if !slices.ContainsFunc(p.s.Nodes, func(n Node) bool { return n.Status == Leaving }) {
		return
	}
	has, unseen := p.remaining()
	for i, n := range p.nodes {
		empty := has[i] == 0 && (unseen == 0 || n.live && n.reported == 0)
		if p.s.Nodes[i].Status == Leaving && empty && !slices.Contains(p.s.MetaVoters, n.id) {
			p.decisions = append(p.decisions, Decision{Kind: RemoveNode, From: n.id, Why: "node is leaving and has no replicas left"})
		}
	}
}

// remaining counts, for each node, the groups that have it as a target or as a member (in the meta
// group, as a voter). unseen is the number of groups whose members are uncertain because they have
// no known leader.
func (v *view) remaining() (has []int, unseen int) {
	has = make([]int, len(v.nodes))
	for i := range v.groups {
		g := &v.groups[i]
		for _, n := range g.wanted {
			has[n]++
		}
		for j := range g.conf {
			if c := &g.conf[j]; c.node >= 0 && !g.wants(c.node) && (c.voter || g.id != fsm.Meta) {
				has[c.node]++
			}
		}
		unseen += boolToInt(g.leader < 0)
	}
	return has, unseen
}
