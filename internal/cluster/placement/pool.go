package placement

import (
	"cmp"
	"slices"
)

// pool holds, by zone, the nodes that can accept a replica: those that are live and active, have
// disk space, and are not receiving too many copies. The nodes of a zone, and the zones, are sorted
// by ascending weight.
type pool struct {
	v       *view
	zones   [][]int
	lowest  func(a, b int) int
	copying int64 // The bytes of all copies in progress.
}

func newPool(v *view) pool {
	p := pool{v: v, zones: make([][]int, len(v.zones))}
	p.lowest = func(a, b int) int {
		x, y := &v.nodes[a], &v.nodes[b]
		return cmp.Or(cmp.Compare(x.weight, y.weight), cmp.Compare(a, b))
	}
	for i := range v.nodes {
		n := &v.nodes[i]
		p.copying += n.copyBytes
		if p.accepts(n) {
			p.zones[n.zone] = append(p.zones[n.zone], i)
		}
	}
	for _, zone := range p.zones {
		slices.SortFunc(zone, p.lowest)
	}
	p.order()
	return p
}

func (p *pool) accepts(n *node) bool {
	return n.active && n.live && !n.full && n.copies < p.v.limits.CopiesAtOnce && n.copyBytes < p.window()
}

// window returns how many bytes of copies may be in progress. One copy is always allowed.
func (p *pool) window() int64 { return max(1, p.v.limits.CopyBytesPerSec*copyWindow) }

// canCopy reports whether a copy of the range may begin.
func (p *pool) canCopy(g *group) bool { return p.copying == 0 || p.copying+g.bytes() <= p.window() }

// order drops empty zones and sorts the others by their lightest node.
func (p *pool) order() {
	p.zones = slices.DeleteFunc(p.zones, func(zone []int) bool { return len(zone) == 0 })
	slices.SortFunc(p.zones, func(a, b []int) int { return p.lowest(a[0], b[0]) })
}

func (p *pool) empty() bool { return len(p.zones) == 0 }

// update reorders the pool after the weight of node n has changed.
func (p *pool) update(n int) {
	for i, zone := range p.zones {
		if p.v.nodes[zone[0]].zone != p.v.nodes[n].zone {
			continue
		}
		if !p.accepts(&p.v.nodes[n]) {
			zone = slices.DeleteFunc(zone, func(m int) bool { return m == n })
		}
		slices.SortFunc(zone, p.lowest)
		p.zones[i] = zone
	}
	p.order()
}

// pick chooses the node to replace from, or to add if from is -1: the lightest node in a zone with
// the least crowding. It returns -1 if there is none. The caller checks canCopy.
func (p *pool) pick(g *group, from int) int {
	found, least := -1, 0
	for _, zone := range p.zones {
		z := p.v.nodes[zone[0]].zone
		crowding := p.v.crowding(g, from, z)
		if found >= 0 && crowding >= least || p.v.exceedsHalf(g, from, z) {
			continue
		}
		if n := p.firstEligible(zone, g, from); n >= 0 {
			found, least = n, crowding
		}
		if found >= 0 && least == 0 {
			break
		}
	}
	return found
}

// pickBelow chooses the lightest node to which moving the replica on from evens out the weights
// without raising the crowding. It returns -1 if there is none.
func (p *pool) pickBelow(g *group, from int, slack int64) int {
	allowed := p.v.crowdingAt(g, from)
	found := -1
	if !p.canCopy(g) {
		return -1
	}
	evens := func(to int) bool { return evens(g.weight, p.v.nodes[from].weight, p.v.nodes[to].weight, slack) }
	for _, zone := range p.zones {
		if !evens(zone[0]) {
			break
		}
		if p.v.crowding(g, from, p.v.nodes[zone[0]].zone) > allowed {
			continue
		}
		if n := p.firstEligible(zone, g, from); n >= 0 && evens(n) && (found < 0 || p.lowest(n, found) < 0) {
			found = n
		}
	}
	return found
}

// firstEligible returns the lightest node of a zone that may take the replica, or -1.
func (p *pool) firstEligible(zone []int, g *group, from int) int {
	for _, n := range zone {
		if !g.wants(n) && g.peer(n) == nil && !slices.Contains(g.avoid, n) && !p.v.clashes(g, n, from) {
			return n
		}
	}
	return -1
}

// clashes reports whether node n has the address of a target node other than without. At most one
// of the two can be running.
func (v *view) clashes(g *group, n, without int) bool {
	return slices.ContainsFunc(g.wanted, func(m int) bool { return m != without && v.nodes[m].addr == v.nodes[n].addr })
}

// replicasInZone counts the target replicas in a zone, except the one on node without.
func (v *view) replicasInZone(g *group, without, zone int) (n int) {
	for _, m := range g.wanted {
		if m != without && v.nodes[m].zone == zone {
			n++
		}
	}
	return n
}
