package placement

// trackChanges examines the changes in flight. It ends the replica moves that are complete, marks
// those that are stuck, and cancels splits and merges that take too long or block a repair.
func (p *planner) trackChanges() {
	for i := range p.s.Changes {
		c := &p.s.Changes[i]
		g := &p.groups[p.groupIndex[c.Range]]
		if c.Kind == SetReplicas {
			p.trackMove(c, g)
			continue
		}
		p.changing++
		blocksRepair := p.needsRepair(g)
		g.busy, g.touched = true, true
		if c.Kind == Merge {
			right := &p.groups[p.groupIndex[c.Other]]
			blocksRepair = blocksRepair || p.needsRepair(right)
			right.busy, right.touched = true, true
		}
		switch late := c.Began > 0 && p.now > c.Began.Add(p.limits.ChangeWithin.Milliseconds()); {
		case c.Cancel:
		case blocksRepair:
			p.decisions = append(p.decisions, Decision{Kind: Cancel, Range: c.Range, Why: "a replica must be replaced first"})
		case late:
			p.decisions = append(p.decisions, Decision{Kind: Cancel, Range: c.Range, Why: "timed out"})
		}
	}
}

// needsRepair reports whether a range must move a replica off a dead or draining node.
func (p *planner) needsRepair(g *group) bool {
	return p.first(g.wanted, dead) >= 0 || p.mustEvacuate(g)
}

func (p *planner) trackMove(c *Change, g *group) {
	if g.leader < 0 {
		return
	}
	if g.converged() {
		decision := Decision{Kind: EndMove, Range: c.Range, Why: "all replicas are in place"}
		if c.From != "" && c.To != "" {
			decision.Until = p.now.Add(p.limits.Cooldown.Milliseconds())
		}
		p.decisions = append(p.decisions, decision)
		return
	}
	within := p.limits.CatchUpWithin.Milliseconds() + 4*1000*g.bytes()/max(1, p.limits.CopyBytesPerSec)
	g.newNode = p.indexOf(c.To)
	if c.Began > 0 && p.now > c.Began.Add(within) && g.newNode >= 0 && !g.votes(g.newNode) {
		g.stuck = true
	}
}
