package placement

import (
	"time"

	"kahuna/internal/op"
)

// The planner balances weights. A replica weighs one unit, plus its size and its write rate
// relative to the average range. A leadership weighs one unit, plus its relative load. Equal ranges
// are thus balanced by count, and unequal ones by cost. Sizes and loads that are small overall are
// ignored, because they would only move replicas back and forth.
const (
	unit = 1000 // The base weight of a replica or a leadership.
	// meanBytes and meanOps are the averages below which sizes and loads are ignored.
	meanBytes = 4 << 20
	meanOps   = 20
	// freshFor is how long a leader must measure before its load is comparable with others.
	freshFor = 10 * time.Second
)

// mean holds the averages of the measured ranges. A field is 0 if it is too small to
// count.
type mean struct{ bytes, ops, writes uint64 }

func newMean(groups []group) (m mean) {
	led := uint64(0)
	for i := range groups {
		if l := groups[i].load; groups[i].measured() {
			led++
			m.bytes, m.ops, m.writes = m.bytes+l.Bytes, m.ops+l.OpsPerSec, m.writes+l.WritesPerSec
		}
	}
	average := func(sum, least uint64) uint64 {
		if led == 0 || sum/led < least {
			return 0
		}
		return sum / led
	}
	return mean{average(m.bytes, meanBytes), average(m.ops, meanOps), average(m.writes, meanOps)}
}

// total is the load of all ranges. It is extrapolated from those that have been measured for some time, and is zero
// if more than an eighth have not.
type total struct{ ops, writes uint64 }

func newTotal(groups []group, measured time.Duration) (t total) {
	all, known := uint64(len(groups)), uint64(0)
	for i := range groups {
		if l := groups[i].load; l != nil && l.Measured >= measured {
			known++
			t.ops, t.writes = t.ops+l.OpsPerSec, t.writes+l.WritesPerSec
		}
	}
	if known == 0 || known < all-all/8 {
		return total{}
	}
	return total{t.ops * all / known, t.writes * all / known}
}

const (
	// Allocating the timestamps of the writes costs the meta leader about as much as leading one in metaCostRatio
	// of them. That counts from metaWritesMin writes a second.
	metaCostRatio = 40
	metaWritesMin = 1000
)

// metaLoad returns the work of the meta leader as a share of the load of all ranges.
func (v *view) metaLoad() float64 {
	if len(v.ranges()) == 1 || v.total.writes < metaWritesMin {
		return 0 // The only partition takes its timestamps without messages.
	}
	return float64(v.total.writes) / float64(max(v.total.ops, v.total.writes)) / metaCostRatio
}

// steadyAfter is how long a leader must measure before its rate can justify the split of another range. The first
// seconds include the pause of the transfer, and would make the other ranges look busier than they are.
func (v *view) steadyAfter() time.Duration { return max(freshFor, v.limits.SplitAfter/2) }

// leadersFor returns the number of nodes that have the rank of a range's leader. A meta leader whose own work is half
// of a share does not count.
func (v *view) leadersFor(g *group) int {
	nodes := v.ranks[v.nodes[g.leader].rank.Settled()]
	return nodes - boolToInt(v.metaLoad()*float64(nodes) >= 0.5)
}

// shares returns the load of a range as a multiple of what each of leadersFor would lead if all were equally busy. It
// returns 0 if the total is unknown.
func (v *view) shares(g *group) float64 {
	if v.steady.ops == 0 {
		return 0
	}
	return float64(v.leadersFor(g)) * float64(g.load.OpsPerSec) / float64(v.steady.ops)
}

// share returns the weight of a value relative to its mean, capped at 1000 units.
func share(what, mean uint64) int64 {
	if mean == 0 {
		return 0
	}
	return int64(min(what/mean*unit+what%mean*unit/mean, 1000*unit))
}

// weigh computes the weights of groups and nodes.
func (v *view) weigh() {
	v.mean, v.total = newMean(v.ranges()), newTotal(v.ranges(), freshFor)
	v.steady = newTotal(v.ranges(), v.steadyAfter())
	led := int64(0)
	for i := range v.ranges() {
		g := &v.groups[i]
		g.weight, g.leaderWeight = unit, unit
		if g.load != nil {
			g.weight += share(g.load.Bytes, v.mean.bytes) + share(g.load.WritesPerSec, v.mean.writes)
			g.leaderWeight += share(g.load.OpsPerSec, v.mean.ops)
		}
		for _, n := range g.wanted {
			node := &v.nodes[n]
			node.weight += g.weight
			if len(g.conf) > 0 && !g.votes(n) {
				node.copies++
				node.copyBytes += g.bytes()
			}
		}
		if g.leader >= 0 {
			node := &v.nodes[g.leader]
			node.leaderWeight += g.leaderWeight
			led += g.leaderWeight
			node.fresh = node.fresh || v.mean.ops > 0 && g.load.Measured < freshFor
		}
	}
	if meta := v.meta(); meta.leader >= 0 {
		meta.leaderWeight = int64(float64(led) * v.metaLoad())
		v.nodes[meta.leader].leaderWeight += meta.leaderWeight
	}
}

// applyCooldowns marks the groups with the cooldowns that have not ended.
func (v *view) applyCooldowns(now op.Timestamp) {
	for i := range v.s.Cooldowns {
		c := &v.s.Cooldowns[i]
		at, there := v.groupIndex[c.Range]
		switch {
		case !there || c.Until <= now:
		case c.Node == "":
			v.groups[at].coolingDown = true
		default:
			v.groups[at].avoid = append(v.groups[at].avoid, v.indexOf(c.Node))
		}
	}
}

// slack returns by how much the weights of two nodes may differ, given the total of all nodes. It
// is at least one unit, and larger if the weights include measurements, which fluctuate.
func (v *view) slack(total int64, measured bool) int64 {
	pct := int64(v.limits.SlackPct)
	if measured {
		pct += measuredSlackPct
	}
	return max(unit, total/int64(max(1, v.usable))*pct/100)
}

const measuredSlackPct = 10

// evens reports whether moving weight from a node with more to a node with less brings them closer
// together.
func evens(weight, more, less, slack int64) bool {
	return more-less > slack && 2*weight <= more-less+unit
}
