package placement

import (
	"cmp"
	"slices"

	"kahuna/internal/op"
)

// split splits ranges that are too large or have been too busy for SplitAfter, those furthest over
// the limit first. A range is not split for load if no position halves the load, as with one hot
// key.
func (p *planner) split() {
	room := p.limits.SplitsAtOnce - p.changing
	if room <= 0 {
		return
	}
	var found []excess
	for i := range p.ranges() {
		if e, ok := p.excess(i); ok {
			found = append(found, e)
		}
	}
	slices.SortStableFunc(found, func(a, b excess) int { return cmp.Compare(b.pct, a.pct) })
	for _, e := range found[:min(room, len(found), MaxChanges-len(p.s.Changes))] {
		p.steps = append(p.steps, Step{Kind: Split, Range: e.g.id, At: e.at, Why: e.why})
		e.g.touched, e.g.busy = true, true
		p.changing++
	}
}

// excess describes a range that is over a split limit.
type excess struct {
	g   *group
	at  op.Position
	pct uint64 // The size or load in percent of the limit.
	why string
}

func (p *planner) excess(i int) (e excess, ok bool) {
	g, r := &p.groups[i], &p.s.Ranges[i]
	if g.load == nil || g.load.Measured == 0 || g.touched || g.coolingDown || !g.converged() || !g.movable() || p.problem(g) < hasFew {
		return e, false
	}
	l := p.limits
	if l.SplitBytes > 0 && g.load.Bytes >= l.SplitBytes && r.SplitsAt(g.load.HalfSize) {
		return excess{g, g.load.HalfSize, g.load.Bytes * 100 / l.SplitBytes, "size is over the limit"}, true
	}
	if l.SplitLoad > 0 && g.load.OpsPerSec >= l.SplitLoad && g.load.Measured >= l.SplitAfter && r.SplitsAt(g.load.HalfLoad) && p.worthSplitting() {
		return excess{g, g.load.HalfLoad, g.load.OpsPerSec * 100 / l.SplitLoad, "load is over the limit"}, true
	}
	return e, false
}

// worthSplitting reports whether a split can spread load: there is another node, and there are not
// already so many ranges that moving leaderships would do as well.
func (p *planner) worthSplitting() bool {
	return p.usable > 1 && len(p.ranges())+p.changing < p.usable*p.limits.RangesPerNode
}
