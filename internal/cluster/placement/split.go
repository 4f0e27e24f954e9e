package placement

import (
	"cmp"
	"slices"

	"kahuna/internal/op"
)

// The reasons for a split.
const (
	whySize = "size is over the limit"
	whyLoad = "load is over the limit"
	whyCPU  = "its leader is short of CPU, another node is not, and few transactions cross the border"
)

// The reasons for leaving a range whole although it is over a limit.
const (
	wholeEverywhere = "every node holds it, so a split would spread no data"
	wholeOneNode    = "no other node can take a part of its load"
	wholeManyRanges = "the nodes have enough partitions to balance the load"
	wholeUnmeasured = "some nodes have not reported their CPU use"
	wholeSpareCPU   = "its leader is not short of CPU"
	wholeAllBusy    = "no other node has CPU to spare"
	wholeCrossed    = "transactions or pipelines would cross every border that divides its load"
	wholeHotKey     = "no border divides its load, as with one hot key"
	wholeLargeKey   = "no border divides its size, as with one large key"
)

// split splits the ranges for which that pays, those furthest over their limit first.
func (p *planner) split() {
	room := p.limits.SplitsAtOnce - p.changing
	if room <= 0 {
		return
	}
	var found []excess
	for i := range p.ranges() {
		g := &p.groups[i]
		if !g.measured() || g.touched || g.coolingDown || !g.converged() || !g.movable() || p.problem(g) < hasFew {
			continue
		}
		if e := p.sizeExcess(i); e.splits() {
			found = append(found, e)
		} else if e := p.loadExcess(i); e.splits() {
			found = append(found, e)
		}
	}
	slices.SortStableFunc(found, func(a, b excess) int { return cmp.Compare(b.pct, a.pct) })
	for _, e := range found[:min(room, len(found), MaxChanges-len(p.s.Changes))] {
		p.decisions = append(p.decisions, Decision{Kind: Split, Range: e.g.id, At: e.at, Why: e.why})
		e.g.touched, e.g.busy = true, true
		p.changing++
	}
}

// Whole is a reason for which Plan does not split a range that is over a split limit.
type Whole struct {
	Range uint32
	Why   string
}

// LeftWhole returns the reasons for which Plan does not split ranges that are over a split limit. It omits
// those that pass by themselves, such as a cooldown.
func LeftWhole(s *State, r Reports, now op.Timestamp, limits Limits) (all []Whole) {
	p := planner{view: newView(s, r, now, limits), now: now}
	for i := range p.ranges() {
		if !p.groups[i].measured() {
			continue
		}
		size, load := p.sizeExcess(i), p.loadExcess(i)
		if size.splits() || load.splits() {
			continue
		}
		for _, why := range []string{size.why, load.why} {
			if why != "" {
				all = append(all, Whole{p.groups[i].id, why})
			}
		}
	}
	return all
}

// excess is the decision about a range that is over a split limit. It is zero for a range within the limit,
// and has only a reason for a range that stays whole.
type excess struct {
	g   *group
	at  op.Position
	pct uint64 // The size or load in percent of the limit.
	why string
}

func (e excess) splits() bool { return e.g != nil }

// sizeExcess decides whether range i is split because of its size. It counts only live nodes, so the
// replacement of a dead node causes no split.
func (p *planner) sizeExcess(i int) excess {
	g, r, l := &p.groups[i], &p.s.Ranges[i], &p.limits
	switch {
	case l.SplitBytes == 0 || g.load.Bytes < l.SplitBytes:
		return excess{}
	case g.load.Bytes < l.WholeBytes && p.usable <= p.s.Wanted(r):
		return excess{why: wholeEverywhere}
	case !r.SplitsAt(g.load.HalfSize):
		return excess{why: wholeLargeKey}
	}
	return excess{g, g.load.HalfSize, g.load.Bytes * 100 / l.SplitBytes, whySize}
}

// loadExcess decides whether range i is split because of its load.
func (p *planner) loadExcess(i int) excess {
	g, r, l := &p.groups[i], &p.s.Ranges[i], &p.limits
	if l.SplitLoad == 0 || g.load.OpsPerSec < l.SplitLoad || g.load.Measured < l.SplitAfter {
		return excess{}
	}
	if why := p.cannotSpread(g); why != "" {
		return excess{why: why}
	}
	if !r.SplitsAt(g.load.HalfLoad) {
		return excess{why: wholeHotKey}
	}
	pct := g.load.OpsPerSec * 100 / l.SplitLoad
	if l.LoadAlone {
		return excess{g, g.load.HalfLoad, pct, whyLoad}
	}
	at, cost := newBorders(p.view).cheapest(i)
	if cost > cheap {
		return excess{why: wholeCrossed}
	}
	return excess{g, at, pct, whyCPU}
}

// cannotSpread returns why a second leader would not relieve the leader of a range, or "".
func (p *planner) cannotSpread(g *group) string {
	hasSpareCPU := func(n node) bool {
		return n.live && n.rank.Settled() == p.nodes[g.leader].rank.Settled() && n.workload.CPUPct <= spareCPUPct
	}
	switch {
	case p.usable <= 1:
		return wholeOneNode
	case len(p.ranges())+p.changing >= p.usable*p.limits.RangesPerNode:
		return wholeManyRanges
	case p.limits.LoadAlone:
		return ""
	case p.unmeasured:
		return wholeUnmeasured
	case p.nodes[g.leader].workload.CPUPct < busyCPUPct:
		return wholeSpareCPU
	case !slices.ContainsFunc(p.nodes, hasSpareCPU):
		return wholeAllBusy
	}
	return ""
}
