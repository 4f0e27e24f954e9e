package placement

const (
	whyRedirect = "target node is dead or draining"
	whyStuck    = "new replica did not catch up in time"
)

// redirect retargets a membership change that cannot finish. In order of preference, it goes back
// to the outgoing node if that is active, goes to a node that pick chooses, abandons the new
// replica if the others suffice, or goes back to any live outgoing voter.
func (p *planner) redirect(g *group) {
	from := p.awaited(g)
	if from < 0 {
		return
	}
	why := whyRedirect
	if g.stuck {
		why = whyStuck
	}
	to := p.outgoing(g, func(n *node) bool { return n.active })
	if to < 0 {
		to = p.pick(g, from)
	}
	if to < 0 && (g.stuck || draining(&p.nodes[from])) && len(g.wanted) > g.least && g.survives(from, -1) {
		p.move(g, from, -1, why)
		return
	}
	if to < 0 {
		to = p.outgoing(g, anyNode)
	}
	if to >= 0 && g.survives(from, to) {
		p.move(g, from, to, why)
	}
}

// awaited returns the node for which a change waits in vain, or -1. That is a new member that is
// dead, stuck, or draining and not retained; or, if only removals remain, a dead target without which the outgoing
// voters are needed for the quorum.
func (p *planner) awaited(g *group) int {
	filling := false
	for _, n := range g.wanted {
		if g.votes(n) {
			continue
		}
		filling = true
		unwanted := draining(&p.nodes[n]) && !p.retains(g)
		stuck := g.stuck && n == g.newNode
		if dead(&p.nodes[n]) || unwanted || stuck {
			return n
		}
	}
	if filling || g.survives(-1, -1) {
		return -1
	}
	return p.first(g.wanted, dead)
}

// futileBytes returns the size of the copies that redirect gives up. They must not count as in progress, because a
// large one would prevent its own replacement and all other repairs.
func (p *planner) futileBytes() (sum int64) {
	for i := range p.ranges() {
		if g := &p.groups[i]; g.inFlight() {
			if n := p.awaited(g); n >= 0 && !g.votes(n) {
				sum += g.bytes()
			}
		}
	}
	return sum
}

// outgoing returns a live voter that is not a target and matches ok, or -1.
func (p *planner) outgoing(g *group, ok func(*node) bool) int {
	for i := range g.conf {
		if c := &g.conf[i]; c.voter && c.live && !g.wants(c.node) && ok(&p.nodes[c.node]) {
			return c.node
		}
	}
	return -1
}
