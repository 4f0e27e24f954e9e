package nodestatus

import (
	"slices"
	"sort"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
)

// sizesInterval is how often partition sizes are estimated. The estimate reads only the list of
// tables, not their contents.
const sizesInterval = 10 * time.Second

// rangeSize is the estimated size of a partition.
type rangeSize struct {
	id       uint32
	from, to op.Position
	bytes    int64       // in tables; memtables are not counted
	half     op.Position // splits the bytes about evenly; zero if the range is small or has no such point
}

// updateSizes estimates the disk usage and the sizes of the partitions that this node leads.
func (m *Monitor) updateSizes() {
	spans, err := m.cfg.Store.Spans()
	if err != nil {
		return // The store has reported the error.
	}
	used := uint64(m.cfg.Log.Stats().DiskBytes)
	for i := range spans {
		used += uint64(spans[i].Bytes)
	}
	m.used.Store(used)
	var all []rangeSize
	for _, r := range m.cfg.Replicas.All() {
		if s := r.Machine().State(); r.ID() != fsm.Meta && r.Leads() {
			all = append(all, rangeSize{id: r.ID(), from: s.From, to: s.To})
		}
	}
	measureSizes(spans, all, int64(m.cfg.Limits.SplitBytes))
	sizes := make(map[uint32]rangeSize, len(all))
	for _, size := range all {
		sizes[size.id] = size
	}
	m.sizes.Store(&sizes)
}

// sizeOf returns a partition's size, if it was estimated for the partition's current range.
func (m *Monitor) sizeOf(id uint32, s *fsm.State) (size rangeSize, known bool) {
	if all := m.sizes.Load(); all != nil {
		size, known = (*all)[id]
	}
	return size, known && fsm.Compare(size.from, s.From) == 0 && fsm.Compare(size.to, s.To) == 0
}

// measureSizes fills in the size of each range, and the midpoint of each that has at least large
// bytes. It sorts the ranges.
func measureSizes(spans []storage.Span, all []rangeSize, large int64) {
	slices.SortFunc(all, func(a, b rangeSize) int { return fsm.Compare(a.from, b.from) })
	for i := range spans {
		first, last := spans[i].Slots()
		// Find the first range that does not end before the span.
		at := sort.Search(len(all), func(j int) bool { return fsm.IsEnd(all[j].to) || all[j].to.Slot >= first })
		for ; at < len(all) && all[at].from.Slot <= last; at++ {
			r := &all[at]
			r.bytes += spans[i].Share(r.from, r.to)
		}
	}
	for i := range all {
		if r := &all[i]; large > 0 && r.bytes >= large {
			r.half = middle(spans, r)
		}
	}
}

// middle returns a position that has about half of a range's bytes below it. It prefers a slot
// boundary to the first key of a table, and returns the zero Position if neither fits.
func middle(spans []storage.Span, r *rangeSize) op.Position {
	var own []storage.Span
	for i := range spans {
		if spans[i].Share(r.from, r.to) > 0 {
			own = append(own, spans[i])
		}
	}
	below := func(at op.Position) (sum int64) {
		for i := range own {
			sum += own[i].Share(r.from, at)
		}
		return sum
	}
	fair := func(at op.Position) bool { b := below(at); return 4*b >= r.bytes && 4*b <= 3*r.bytes }
	bounds := placement.Range{From: r.from, To: r.to}
	first, end := int(r.from.Slot)+1, bounds.LastSlot()
	if first <= end {
		slot := first + sort.Search(end-first, func(i int) bool { return 2*below(op.Position{Slot: uint16(first + i)}) >= r.bytes })
		if at := (op.Position{Slot: uint16(slot)}); fair(at) {
			return at
		}
	}
	var names []op.Position
	for i := range own {
		if storage.Kind(own[i].First[0]) != storage.KindCurrent {
			continue
		}
		name, err := storage.ParseCurrent(own[i].First)
		at := op.Position{Slot: name.Slot(), Name: name.Key}
		if err == nil && bounds.SplitsAt(at) {
			names = append(names, at)
		}
	}
	slices.SortFunc(names, fsm.Compare)
	at := sort.Search(len(names), func(i int) bool { return 2*below(names[i]) >= r.bytes })
	for _, i := range []int{at, at - 1} {
		if i >= 0 && i < len(names) && fair(names[i]) {
			return names[i]
		}
	}
	return op.Position{}
}
