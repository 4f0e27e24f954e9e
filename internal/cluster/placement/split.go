package placement

import (
	"cmp"
	"math"
	"slices"

	"kahuna/internal/op"
)

// The reasons for a split.
const (
	whySize      = "size is over the limit"
	whyLoad      = "load is over the limit"
	whySaturated = "its leader is saturated, another node is not, and few transactions cross the border"
)

// The reasons for leaving a range whole although it is over a limit.
const (
	wholeOneNode    = "no other node can take a part of its load"
	wholeManyRanges = "the nodes have enough partitions to balance the load"
	wholeUnmeasured = "some nodes have not reported their utilization"
	wholeAllBusy    = "no other node has capacity to spare"
	wholeSameDisks  = "every node holds it, so a split would relieve no disk"
	wholeForwarded  = "every node holds it and no client routes by key, so a split would only add forwarding"
	wholeDisabled   = "split-ops-per-second is 0"
	wholeBelowLimit = "its load is below split-ops-per-second"
	wholeFewOps     = "it has too few operations to be divided"
	wholeCrossed    = "transactions or pipelines would cross every border that divides its load"
	wholeHotKey     = "no border divides its load, as with one hot key"
	wholeLargeKey   = "no border divides its size, as with one large key"
)

// split splits the ranges for which that pays, those furthest over their limit first.
func (p *planner) split() {
	room := max(0, p.limits.SplitsAtOnce-p.changing)
	var found []excess
	for i := range p.ranges() {
		g := &p.groups[i]
		if !g.measured() || g.touched || !g.converged() || !g.movable() || p.problem(g) < hasFew {
			continue
		}
		e := p.sizeExcess(i)
		if !e.splits() {
			e = p.loadExcess(i)
		}
		// A move would copy both halves, and its cooldown would delay the split.
		g.splitPending = e.early || e.why == whySaturated
		if e.splits() && !g.coolingDown {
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
		size, load := p.sizeExcess(i), p.explainLoad(i)
		if size.splits() || load.splits() {
			continue
		}
		if w := p.nodes[p.groups[i].leader].workload; !limits.LoadAlone && w != nil && w.Pressure.Lasted < limits.SplitAfter {
			load.why = "" // The load may be a burst.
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
	// early is set if a split would relieve a saturated leader, but the measurements are too short to decide.
	early bool
}

func (e excess) splits() bool { return e.g != nil }

// sizeExcess decides whether range i is split because of its size.
func (p *planner) sizeExcess(i int) excess {
	g, r, l := &p.groups[i], &p.s.Ranges[i], &p.limits
	switch {
	case l.SplitBytes == 0 || g.load.Bytes < l.SplitBytes:
		return excess{}
	case !r.SplitsAt(g.load.HalfSize):
		return excess{why: wholeLargeKey}
	}
	return excess{g: g, at: g.load.HalfSize, pct: g.load.Bytes * 100 / l.SplitBytes, why: whySize}
}

// loadExcess decides whether range i is split because of its load.
func (p *planner) loadExcess(i int) excess {
	g, r, l := &p.groups[i], &p.s.Ranges[i], &p.limits
	busy, _ := l.BusyRange()
	switch {
	case busy == 0 || g.load.OpsPerSec < busy:
		return excess{}
	case l.LoadAlone && g.load.Measured < l.SplitAfter:
		return excess{}
	case !l.LoadAlone && p.nodes[g.leader].workload.Saturated() == "":
		return excess{}
	case p.usable <= 1:
		return excess{why: wholeOneNode}
	case len(p.ranges())+p.changing >= p.usable*l.RangesPerNode:
		return excess{why: wholeManyRanges}
	case !l.LoadAlone:
		return p.saturationExcess(i)
	case !r.SplitsAt(g.load.HalfLoad):
		return excess{why: wholeHotKey}
	}
	return excess{g: g, at: g.load.HalfLoad, pct: g.load.OpsPerSec * 100 / l.SplitLoad, why: whyLoad}
}

// explainLoad is loadExcess with the reason that is most useful to an operator. If a range is most of its leader's
// load and has no border, more nodes would not help, so that reason comes first.
func (p *planner) explainLoad(i int) excess {
	g, e := &p.groups[i], p.loadExcess(i)
	refused := !e.splits() && (e.why != "" || e.early)
	if refused && g.load.Measured >= p.limits.SplitAfter && 2*g.load.OpsPerSec > p.nodes[g.leader].opsPerSec {
		_, why := p.loadBorder(i, 0.5)
		e.why = cmp.Or(why, e.why)
	}
	return e
}

// loadBorder returns a border that gives the left side of range i about the part left of its load, or why there is none.
func (p *planner) loadBorder(i int, left float64) (at op.Position, why string) {
	half := p.groups[i].load.HalfLoad
	switch {
	case !p.s.Ranges[i].SplitsAt(half):
		return at, wholeHotKey
	case p.limits.LoadAlone:
		return half, ""
	}
	at, cost := newBorders(p.view).cheapest(i, left)
	if cost > cheap {
		return at, wholeCrossed
	}
	return at, ""
}

// splitShares is the load, as view.shares, from which the range of a saturated leader is split. Transfers relieve
// the leader of smaller ranges, and more ranges than nodes would only make the batches smaller.
const splitShares = 1.3

// saturationExcess decides whether range i, whose leader is saturated, is split.
func (p *planner) saturationExcess(i int) excess {
	g := &p.groups[i]
	if why := p.cannotRelieve(i); why != "" {
		return excess{why: why}
	}
	shares, spreadFirst := p.shares(g), p.sharesCPUWithAll(g)
	switch {
	case spreadFirst && p.hasCostlyBorder():
		return excess{why: wholeCrossed}
	case spreadFirst || shares == 0:
		return excess{early: true}
	case shares < splitShares || shares < 2 && !p.hasReceiver(g, shares):
		return excess{why: wholeManyRanges}
	case min(g.load.Measured, p.nodes[g.leader].workload.Pressure.Lasted) < p.limits.SplitAfter:
		return excess{early: true}
	}
	at, why := p.loadBorder(i, leftShare(shares))
	if why != "" {
		return excess{why: why}
	}
	return excess{g: g, at: at, pct: uint64(100 * shares / splitShares), why: whySaturated}
}

// hasReceiver reports whether a node would be left for a part of g, which has own shares, if the leaders were even.
// Otherwise a split only makes some node lead two ranges.
func (p *planner) hasReceiver(g *group, own float64) bool {
	// A range that is this many times as busy as g is split first, and then needs two nodes.
	const busier = 1.2
	// A light range stays within one share together with the excess of g, or stays below g together with half of it.
	light := max(2-own, 0.4*own)
	free := p.leadersFor(g)
	for i := range p.ranges() {
		switch other := &p.groups[i]; {
		case !other.measured() || other.load.Measured < p.steadyAfter():
			free-- // A range that has just moved does not count as idle.
		case p.shares(other) > busier*own && p.s.Ranges[i].SplitsAt(other.load.HalfLoad):
			free -= 2
		case p.shares(other) > light:
			free--
		}
	}
	return free > 0
}

// leftShare returns the part of a range's load that its left side should get. Each side gets a whole number of
// shares if possible, so that repeated splits end with one equal range for each node, whatever their number.
func leftShare(shares float64) float64 {
	if shares < 2 {
		return 1 / shares
	}
	whole := math.Round(shares)
	return math.Floor(whole/2) / whole
}

// cannotRelieve returns why a second leader would not relieve the saturated leader of range i, or "".
func (p *planner) cannotRelieve(i int) string {
	if why := p.lacksOtherLeader(i); why != "" {
		return why
	}
	leader := p.nodes[p.groups[i].leader].workload
	switch resource := leader.Saturated(); {
	case p.usable > p.s.Wanted(&p.s.Ranges[i]):
		return ""
	// From here on, each node logs and applies all writes whether or not the range is split.
	case resource == Log:
		return wholeSameDisks
	case resource == StateMachine && leader.CPUPct <= SparePct:
		return "" // Each half gets a core, and the idle ones pay for the forwarding.
	case !p.routing:
		return wholeForwarded
	case !p.someOfLeadersRank(i, func(w *Workload) bool { return w.CPUPct <= SparePct }):
		return wholeAllBusy
	}
	return ""
}

// lacksOtherLeader returns why no node can take work from the saturated leader of range i, or "".
func (p *planner) lacksOtherLeader(i int) string {
	switch {
	case p.ranks[p.nodes[p.groups[i].leader].rank.Settled()] <= 1:
		return wholeOneNode
	case p.unmeasured:
		return wholeUnmeasured
	case !p.someOfLeadersRank(i, func(w *Workload) bool { return w.Saturated() == "" }):
		return wholeAllBusy
	}
	return ""
}

// someOfLeadersRank reports whether has is true for the workload of a node that ranks like the leader of range i.
func (p *planner) someOfLeadersRank(i int, has func(*Workload) bool) bool {
	rank := p.nodes[p.groups[i].leader].rank.Settled()
	return slices.ContainsFunc(p.nodes, func(n node) bool { return n.workload != nil && n.rank.Settled() == rank && has(n.workload) })
}
