package placement

import (
	"cmp"
	"slices"
)

// The problems that a range's replicas can have, most urgent first.
const (
	hasDead = iota
	hasDraining
	hasFew
	hasMany
	isCrowded
	healthy
)

// repair replaces dead and draining replicas, adds missing ones, drops surplus ones and spreads
// them over the zones. Among equally urgent ranges, the one closest to losing its quorum goes
// first.
func (p *planner) repair() {
	p.pool = newPool(p.view)
	p.pool.copying -= p.futileBytes()
	p.budget = p.limits.ChangesAtOnce
	var queues [healthy][]*group
	ranges := p.ranges()
	for i := range ranges {
		g := &ranges[i]
		if g.inFlight() {
			p.budget--
			p.redirect(g)
		} else if problem := p.problem(g); problem < healthy && g.movable() {
			queues[problem] = append(queues[problem], g)
		}
	}
	for problem, queue := range queues {
		slices.SortStableFunc(queue, func(a, b *group) int { return cmp.Compare(a.margin(), b.margin()) })
		for _, g := range queue {
			if p.budget <= 0 || p.pool.empty() && problem != hasDraining && problem != hasMany {
				break
			}
			if p.fix(g, problem) {
				p.budget--
			}
		}
	}
}

// problem returns the most urgent problem of a range, or healthy.
func (p *planner) problem(g *group) int {
	switch {
	case p.first(g.wanted, dead) >= 0:
		return hasDead
	case p.mustEvacuate(g):
		return hasDraining
	case len(g.wanted) < g.size():
		return hasFew
	case len(g.wanted) > g.size():
		return hasMany
	case p.crowded(g):
		return isCrowded
	}
	return healthy
}

func anyNode(*node) bool    { return true }
func dead(n *node) bool     { return n.dead }
func alive(n *node) bool    { return n.active && !n.dead }
func leaving(n *node) bool  { return n.leaving }
func draining(n *node) bool { return !n.active } // It includes the leaving nodes.

// first returns the first of the nodes that matches is, or -1.
func (v *view) first(nodes []int, is func(*node) bool) int {
	for _, n := range nodes {
		if is(&v.nodes[n]) {
			return n
		}
	}
	return -1
}

// fix plans a repair and reports whether it could.
func (p *planner) fix(g *group, problem int) bool {
	switch problem {
	case hasDead:
		return p.replace(g, dead, "node is dead") || p.evacuate(g)
	case hasDraining:
		return p.evacuate(g)
	case hasFew:
		return p.reassign(g, -1, "too few replicas")
	case hasMany:
		return p.drop(g)
	case isCrowded:
		return p.spread(g)
	}
	return false
}

// replace replaces the first replica whose node matches is and for which there is a target.
func (p *planner) replace(g *group, is func(*node) bool, why string) bool {
	for _, from := range g.leaderLast() {
		if is(&p.nodes[from]) && p.reassign(g, from, why) {
			return true
		}
	}
	return false
}

// reassign moves the replica on from, or adds one if from is -1, and reports whether it found a target.
func (p *planner) reassign(g *group, from int, why string) bool {
	to := p.pick(g, from)
	if to < 0 || !g.survives(from, to) {
		return false
	}
	p.move(g, from, to, why)
	return true
}

// evacuate moves a replica off a draining node, or drops it if no other node exists to take it. Leaving nodes go
// first, because the group may retain a replica on a node that only drains.
func (p *planner) evacuate(g *group) bool {
	if p.replaceDraining(g) {
		return true
	}
	if !p.mayShrink(g) {
		return false
	}
	const why = "node is draining and no other node can take the replica"
	return p.dropFirst(g, g.leaderLast(), leaving, why) || p.dropFirst(g, g.leaderLast(), draining, why)
}

// replaceDraining replaces a replica on a leaving node, or else one on a draining node.
func (p *planner) replaceDraining(g *group) bool {
	const why = "node is draining"
	return p.replace(g, leaving, why) || p.replace(g, draining, why)
}

// mayShrink reports whether a draining node may leave a group without a replacement. It may not while a
// voter that stays has a slow disk, because every commit of the smaller group could wait for that disk.
func (p *planner) mayShrink(g *group) bool {
	staysSlow := func(n *node) bool { return n.active && n.live && n.slowDisk }
	return len(g.wanted) > g.least && p.first(g.wanted, staysSlow) < 0
}

// drop removes a surplus replica. It prefers unreachable nodes, then followers, then shared zones,
// then heavy nodes.
func (p *planner) drop(g *group) bool {
	order := g.leaderLast()
	slices.SortStableFunc(order, func(a, b int) int {
		x, y := &p.nodes[a], &p.nodes[b]
		return cmp.Or(cmp.Compare(boolToInt(x.live), boolToInt(y.live)), cmp.Compare(boolToInt(a == g.leader), boolToInt(b == g.leader)),
			cmp.Compare(p.crowdingAt(g, b), p.crowdingAt(g, a)), cmp.Compare(y.weight, x.weight))
	})
	return p.dropFirst(g, order, anyNode, "too many replicas")
}

// dropFirst removes the first of the nodes that matches is and that the quorum can spare. It reports
// whether there was one.
func (p *planner) dropFirst(g *group, nodes []int, is func(*node) bool, why string) bool {
	for _, from := range nodes {
		if is(&p.nodes[from]) && g.survives(from, -1) {
			p.move(g, from, -1, why)
			return true
		}
	}
	return false
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}
