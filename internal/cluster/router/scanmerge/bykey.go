package scanmerge

import (
	"bytes"
	"context"
	"math"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// byKey builds one page of a scan in key order from the partitions of a range. Keys are
// spread over slots by hash, so any partition may hold any part of the page. Each partition is
// asked for roughly its share of the page, and for no key beyond what the earlier responses cover.
// If the shares do not fill the page, because the keys are skewed, every partition is asked again
// for the whole remainder.
//
// Invariant: items holds every key of the range up to and including the covered key.
type byKey struct {
	r     Reader
	o     op.Scan // The part of the scan that remains.
	items []op.Item
	size  int // The size of items in bytes.
	limit int
	again bool // Whether the shares did not fill the page.
}

// pageByKey returns one page in key order. If more keys may follow, Next holds the last key that
// the page covers.
func pageByKey(ctx context.Context, r Reader, o *op.Scan) op.Outcome {
	p := &byKey{r: r, o: *o, limit: max(int(o.Limit), 1)}
	for {
		covered, failed := p.round(ctx)
		switch {
		case !failed.Succeeded():
			return failed
		case covered == nil || p.full():
			return p.page(o, covered)
		}
		p.o.Start, p.o.After, p.again = covered, true, true
	}
}

// round scans every partition once. It returns the last key up to which items is complete, or nil
// if it is complete to the end.
func (p *byKey) round(ctx context.Context) (covered []byte, failed op.Outcome) {
	var found [][]op.Item // One sorted list per response.
	s := p.o
	take := func(res *op.Result) {
		found = append(found, res.Items)
		if res.Next != nil && (covered == nil || bytes.Compare(res.Next.Name, covered) < 0) {
			covered = res.Next.Name
			s.End = append(bytes.Clone(covered), 0) // The smallest key after covered.
		}
	}
	for _, left := range p.scanTogether(ctx, &s, take) {
		failed = p.r.ForEachPart(ctx, left.From, left.To, func(from, to op.Position) (op.Outcome, bool) {
			s.From, s.To = from, to
			s.Limit = uint32(p.share(SlotCount(from, to)))
			read := s
			out := p.r.Scan(ctx, &read)
			if !out.Succeeded() {
				return out, false
			}
			take(&out.Result)
			return out, true
		})
		if !failed.Succeeded() {
			break
		}
	}
	p.add(mergeSorted(found), covered)
	return covered, failed
}

// scanTogether scans the partitions of the range on this node, or else node by node, and passes each result to take. It returns
// the ranges that must be scanned partition by partition. With 16 partitions, that takes about eight times the CPU time.
func (p *byKey) scanTogether(ctx context.Context, s *op.Scan, take func(*op.Result)) (left []Part) {
	if slots := SlotCount(p.o.From, p.o.To); slots > fsm.FewSlots {
		s.Limit = uint32(p.share(slots))
		if res := p.r.ScanLocally(ctx, s); res != nil {
			take(res)
			return nil
		}
	}
	byNode := p.r.PartsByLeader(&p.o)
	if byNode == nil {
		return []Part{{From: p.o.From, To: p.o.To}}
	}
	for node, parts := range byNode {
		count := 0
		for i := range parts {
			count += SlotCount(parts[i].From, parts[i].To)
		}
		if node == "" || len(parts) == 1 || count <= fsm.FewSlots {
			left = append(left, parts...)
			continue
		}
		s.Limit = uint32(p.share(count))
		if res := p.r.ScanTogether(ctx, node, s, parts); res != nil {
			take(res)
		} else {
			left = append(left, parts...)
		}
	}
	return left
}

// add appends the sorted items of a round, up to the covered key.
func (p *byKey) add(found []op.Item, covered []byte) {
	n := len(found)
	for covered != nil && n > 0 && bytes.Compare(found[n-1].Key, covered) > 0 {
		n--
	}
	for i := range found[:n] {
		p.size += len(found[i].Key) + len(found[i].Value)
	}
	if len(p.items) == 0 {
		p.items = found[:n]
	} else {
		p.items = append(p.items, found[:n]...)
	}
}

// mergeSorted merges lists that are sorted by key.
func mergeSorted(lists [][]op.Item) []op.Item {
	switch n := len(lists); n {
	case 0:
		return nil
	case 1:
		return lists[0]
	default:
		return mergePair(mergeSorted(lists[:n/2]), mergeSorted(lists[n/2:]))
	}
}

func mergePair(a, b []op.Item) []op.Item {
	if len(a) == 0 || len(b) == 0 {
		return append(a, b...)
	}
	all := make([]op.Item, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if bytes.Compare(a[0].Key, b[0].Key) > 0 {
			a, b = b, a
		}
		all, a = append(all, a[0]), a[1:]
	}
	return append(append(all, a...), b...)
}

func (p *byKey) full() bool {
	return len(p.items) >= p.limit || p.o.MaxBytes > 0 && p.size >= int(p.o.MaxBytes)
}

// share returns how many keys to request from the given number of slots.
func (p *byKey) share(of int) int {
	all := SlotCount(p.o.From, p.o.To)
	if p.again || all == 0 {
		return p.limit - len(p.items)
	}
	return Share(p.limit, of, all)
}

// Share returns how many items of a page to request from a part of all slots: their expected share of the page plus
// three standard deviations, so that almost every page takes one round.
func Share(limit, slots, all int) int {
	mean := float64(limit) * float64(slots) / float64(all)
	return max(1, min(limit, int(mean+3*math.Sqrt(mean))+2))
}

// SlotCount returns the approximate number of slots between two positions.
func SlotCount(from, to op.Position) int {
	if fsm.IsEnd(to) {
		return op.Slots - int(from.Slot)
	}
	return int(to.Slot) - int(from.Slot)
}

// page truncates the items to the limits of the scan.
func (p *byKey) page(o *op.Scan, covered []byte) (all op.Outcome) {
	all.Done, all.Items = true, p.items
	size := 0
	for i := range all.Items {
		if i == p.limit || o.MaxBytes > 0 && i > 0 && size >= int(o.MaxBytes) {
			all.Items, covered = all.Items[:i], all.Items[i-1].Key
			break
		}
		size += len(all.Items[i].Key) + len(all.Items[i].Value)
	}
	if covered != nil {
		all.Next = &op.Position{Name: covered}
	}
	return all
}
