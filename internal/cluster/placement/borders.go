package placement

import (
	"cmp"
	"sort"

	"kahuna/internal/op"
)

// cost is the cost of a border between two ranges, in millionths. Each transaction with keys on both sides
// adds its rate of keys, divided by the rate of operations in the ranges from its first key to its last.
//
// Splits and merges use the same measure, so a split does not create a border that a merge removes. A
// transaction that crosses several borders adds to each, because it stops crossing only when all are gone.
// If its ranges are too large to become one, it crosses in any case. It then causes no merge, and only its
// keys in the range that is split count against a split.
type cost int64

const (
	negligible cost = 10_000 // Up to this cost, an even split matters more than a cheaper border.
	cheap      cost = 20_000 // A split may create a border up to this cost.
	costly     cost = 80_000 // A merge removes a border from this cost.
	// costOpsMin is the least rate of operations that a cost refers to, so that rare transactions in an
	// idle cluster cause no merge.
	costOpsMin = 1000
)

func (s *Sample) cost(opsPerSec uint64) cost {
	return cost(s.KeysPerMinute * 1_000_000 / 60 / max(opsPerSec, costOpsMin))
}

// borders computes the costs of existing and possible borders.
type borders struct {
	*view
	before []sums // before[i] covers the ranges before range i.
}

type sums struct{ bytes, opsPerSec, unmeasured uint64 }

func newBorders(v *view) borders {
	before := make([]sums, len(v.ranges())+1)
	for i := range v.ranges() {
		next := before[i]
		if g := &v.groups[i]; g.measured() {
			next.bytes += g.load.Bytes
			next.opsPerSec += g.load.OpsPerSec
		} else {
			next.unmeasured++
		}
		before[i+1] = next
	}
	return borders{v, before}
}

// samples yields the samples of all nodes.
func (b borders) samples(yield func(*Sample) bool) {
	for i := range b.nodes {
		w := b.nodes[i].workload
		for j := 0; w != nil && j < len(w.Samples); j++ {
			if !yield(&w.Samples[j]) {
				return
			}
		}
	}
}

// span is the run of ranges from the first key of a Sample to its last. A sample has no names, so the
// run includes all ranges that share the first or the last slot.
type span struct {
	first, last int
	opsPerSec   uint64
	mergeable   bool // The ranges are measured, and small enough to become one.
}

func (b borders) spanOf(s *Sample) span {
	ranges, high := b.s.Ranges, s.Slots[len(s.Slots)-1]
	first := b.s.at(op.Position{Slot: s.Slots[0]})
	last := sort.Search(len(ranges), func(i int) bool { return ranges[i].From.Slot > high }) - 1
	from, to := b.before[first], b.before[last+1]
	return span{first, last, to.opsPerSec - from.opsPerSec, to.unmeasured == from.unmeasured && b.limits.fits(to.bytes-from.bytes)}
}

// existing returns the cost of the border after each range.
func (b borders) existing() []cost {
	costs := make([]cost, len(b.ranges()))
	for s := range b.samples {
		if span := b.spanOf(s); span.mergeable {
			costs[span.first] += s.cost(span.opsPerSec)
			costs[span.last] -= s.cost(span.opsPerSec)
		}
	}
	for i := 1; i < len(costs); i++ {
		costs[i] += costs[i-1]
	}
	return costs
}

// cheapest returns the cheapest position at which range i can be split, and its cost. The candidates are the
// position that halves the load, and the slots of the leader's SplitWindow. Of equal candidates, it returns
// the one whose left side comes nearest to having the share left of the load.
func (b borders) cheapest(i int, left float64) (best op.Position, lowest cost) {
	g, r := &b.groups[i], &b.s.Ranges[i]
	half := g.load.HalfLoad
	// The sum of change[:slot+1] is the cost of a border at the start of the slot.
	change := make([]cost, op.Slots+1)
	for s := range b.samples {
		slots, opsPerSec := s.within(r), g.load.OpsPerSec
		if span := b.spanOf(s); span.mergeable {
			slots, opsPerSec = s.Slots, span.opsPerSec
		}
		if len(slots) < 2 {
			continue
		}
		low, high := slots[0], slots[len(slots)-1]
		change[low+1] += s.cost(opsPerSec)
		change[high+1] -= s.cost(opsPerSec)
		if half.Slot <= high && (low < half.Slot || low == half.Slot && len(half.Name) > 0) {
			lowest += s.cost(opsPerSec)
		}
	}
	window := b.nodes[g.leader].workload.window(g.id)
	target := window.slotAt(left, half.Slot)
	distance := func(at op.Position) uint16 { return max(at.Slot, target) - min(at.Slot, target) }
	best = half
	var sum cost
	for slot := range uint16(op.Slots) {
		sum += change[slot]
		at := op.Position{Slot: slot}
		better := cmp.Or(cmp.Compare(max(sum, negligible), max(lowest, negligible)), cmp.Compare(distance(at), distance(best))) < 0
		if better && window.First <= slot && slot <= window.Last && r.SplitsAt(at) {
			best, lowest = at, sum
		}
	}
	return best, lowest
}

// within returns the sample's slots that have keys in a range.
func (s *Sample) within(r *Range) []uint16 {
	first := sort.Search(len(s.Slots), func(i int) bool { return s.Slots[i] >= r.From.Slot })
	end := sort.Search(len(s.Slots), func(i int) bool { return int(s.Slots[i]) > r.LastSlot() })
	return s.Slots[first:end]
}
