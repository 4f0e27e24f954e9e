package router

import (
	"bytes"
	"context"
	"math"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// byName is a page in the order of names, put together from what the partitions of its range have. A name's slot says nothing of its place
// in that order, so every partition may have any of them. Those that one node leads are read together (together.go). Each of the others is
// asked for about its share of the page, as names are spread over the slots, and for nothing beyond what the ones before it can make
// complete. When the shares were not enough, because names are spread otherwise, all are asked again for what is missing, and for all of
// that.
//
// Invariant: below and at covered, every name of the range is in items.
type byName struct {
	r     *Router
	at    op.Timestamp
	o     op.Scan // what is still asked for
	wait  bool
	items []op.Item
	size  int // bytes of them
	limit int
	again bool // the shares were not enough
}

// scanByName takes a page in the order of names. Next, when there may be more, has the last name that the page covers.
func (r *Router) scanByName(ctx context.Context, at op.Timestamp, o *op.Scan, wait bool) op.Outcome {
	p := &byName{r: r, at: at, o: *o, wait: wait, limit: max(int(o.Limit), 1)}
	for {
		covered, failed := p.round(ctx)
		switch {
		case !ok(&failed):
			return failed
		case covered == nil || p.full():
			return p.page(o, covered)
		}
		p.o.Start, p.o.After, p.again = covered, true, true
	}
}

// round asks all partitions once. covered is the last name up to which all names are in items now; nil: all are.
func (p *byName) round(ctx context.Context) (covered []byte, failed op.Outcome) {
	var found [][]op.Item // of each partition, or of several, in order
	s := p.o
	take := func(res *op.Result) {
		found = append(found, res.Items)
		if res.Next != nil && (covered == nil || bytes.Compare(res.Next.Name, covered) < 0) {
			covered = res.Next.Name
			s.End = append(bytes.Clone(covered), 0) // the first name behind it
		}
	}
	for _, left := range p.together(ctx, &s, take) {
		failed = p.r.inParts(ctx, left.From, left.To, func(from, to op.Position) (op.Outcome, bool) {
			s.From, s.To = from, to
			s.Limit = uint32(p.share(slots(from, to)))
			step := s
			out := p.r.part(ctx, p.at, &step, p.wait)
			if !ok(&out) {
				return out, false
			}
			take(&out.Result)
			return out, true
		})
		if !ok(&failed) {
			break
		}
	}
	p.add(merged(found), covered)
	return covered, failed
}

// add takes over the items of a round, which are in order, and drops those that are not covered.
func (p *byName) add(found []op.Item, covered []byte) {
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

// merged puts lists that are in the order of names together to one, two at a time.
func merged(lists [][]op.Item) []op.Item {
	switch n := len(lists); n {
	case 0:
		return nil
	case 1:
		return lists[0]
	default:
		return mergedPair(merged(lists[:n/2]), merged(lists[n/2:]))
	}
}

func mergedPair(a, b []op.Item) []op.Item {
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

func (p *byName) full() bool {
	return len(p.items) >= p.limit || p.o.MaxBytes > 0 && p.size >= int(p.o.MaxBytes)
}

// share is how many names are asked for of so many slots of the range: as many of a page, and three standard
// deviations more, so that nearly all pages are complete after one round.
func (p *byName) share(of int) int {
	missing := p.limit - len(p.items)
	all := slots(p.o.From, p.o.To)
	if p.again || all == 0 {
		return missing
	}
	mean := float64(p.limit) * float64(of) / float64(all)
	return max(1, min(p.limit, int(mean+3*math.Sqrt(mean))+2))
}

// slots is about how many slots lie between two positions.
func slots(from, to op.Position) int {
	if fsm.IsEnd(to) {
		return op.Slots - int(from.Slot)
	}
	return int(to.Slot) - int(from.Slot)
}

// page cuts the items to a page.
func (p *byName) page(o *op.Scan, covered []byte) (all op.Outcome) {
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
