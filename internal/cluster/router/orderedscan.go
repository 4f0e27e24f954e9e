package router

import (
	"bytes"
	"context"
	"math"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// orderedScan builds one page of a scan in key order from the partitions of a range. Keys are
// spread over slots by hash, so any partition may hold any part of the page. Each partition is
// asked for roughly its share of the page, and for no key beyond what the earlier responses cover.
// If the shares do not fill the page, because the keys are skewed, every partition is asked again
// for the whole remainder.
//
// Invariant: items holds every key of the range up to and including the covered key.
type orderedScan struct {
	r     *Router
	at    op.Timestamp
	o     op.Scan // The part of the scan that remains.
	how   mode
	items []op.Item
	size  int // The size of items in bytes.
	limit int
	again bool // Whether the shares did not fill the page.
}

// scanOrdered returns one page in key order. If more keys may follow, Next holds the last key that
// the page covers.
func (r *Router) scanOrdered(ctx context.Context, at op.Timestamp, o *op.Scan, how mode) op.Outcome {
	p := &orderedScan{r: r, at: at, o: *o, how: how, limit: max(int(o.Limit), 1)}
	for {
		covered, failed := p.round(ctx)
		switch {
		case !succeeded(&failed):
			return failed
		case covered == nil || p.full():
			return p.page(o, covered)
		}
		p.o.Start, p.o.After, p.again = covered, true, true
	}
}

// round scans every partition once. It returns the last key up to which items is complete, or nil
// if it is complete to the end.
func (p *orderedScan) round(ctx context.Context) (covered []byte, failed op.Outcome) {
	var found [][]op.Item // One sorted list per response.
	s := p.o
	take := func(res *op.Result) {
		found = append(found, res.Items)
		if res.Next != nil && (covered == nil || bytes.Compare(res.Next.Name, covered) < 0) {
			covered = res.Next.Name
			s.End = append(bytes.Clone(covered), 0) // The smallest key after covered.
		}
	}
	for _, left := range p.scanByNode(ctx, &s, take) {
		failed = p.r.forEachPart(ctx, left.from, left.to, func(from, to op.Position) (op.Outcome, bool) {
			s.From, s.To = from, to
			s.Limit = uint32(p.share(slotCount(from, to)))
			read := s
			out := p.r.runPart(ctx, p.at, &read, p.how)
			if !succeeded(&out) {
				return out, false
			}
			take(&out.Result)
			return out, true
		})
		if !succeeded(&failed) {
			break
		}
	}
	p.add(mergeSorted(found), covered)
	return covered, failed
}

// add appends the sorted items of a round, up to the covered key.
func (p *orderedScan) add(found []op.Item, covered []byte) {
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

func (p *orderedScan) full() bool {
	return len(p.items) >= p.limit || p.o.MaxBytes > 0 && p.size >= int(p.o.MaxBytes)
}

// share returns how many keys to request from the given number of slots: their expected share of
// the page plus three standard deviations, so that almost every page takes one round.
func (p *orderedScan) share(of int) int {
	missing := p.limit - len(p.items)
	all := slotCount(p.o.From, p.o.To)
	if p.again || all == 0 {
		return missing
	}
	mean := float64(p.limit) * float64(of) / float64(all)
	return max(1, min(p.limit, int(mean+3*math.Sqrt(mean))+2))
}

// slotCount returns the approximate number of slots between two positions.
func slotCount(from, to op.Position) int {
	if fsm.IsEnd(to) {
		return op.Slots - int(from.Slot)
	}
	return int(to.Slot) - int(from.Slot)
}

// page truncates the items to the limits of the scan.
func (p *orderedScan) page(o *op.Scan, covered []byte) (all op.Outcome) {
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
