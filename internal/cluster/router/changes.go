package router

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router/scanmerge"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Changes returns one page of the changes to the keys with a prefix, over all partitions: the
// oldest changes above o.Since, in timestamp order. TS in the result is the timestamp to continue
// from, and Found reports that more changes follow. The page holds every change in (Since, TS]. It
// never splits the changes of one timestamp, so it may exceed o.Limit. If Since is 0, the page is
// empty and TS is the current timestamp. From and To, at slot boundaries, narrow the range. The
// caller must not set UpTo.
//
// The page is complete because it is a snapshot read of every partition at a fresh timestamp S.
// Each leader first raises its max read timestamp to S, so later writes get greater timestamps. It
// then waits for writes in flight and confirms that it has applied all committed entries.
//
// That leaves transactions, whose versions appear only when their intents are resolved, possibly
// long after the commit timestamp C was allocated. But C is allocated after all intents are
// written, each with a prewrite timestamp P < C. If C <= S, then P < S and the intent has been
// applied, so the read finds either the intent, and waits for its resolution, or the version. No
// version at or below S can therefore appear later. The versions above Since are still in the store
// if Since is not below the safe point, which each partition checks after taking its snapshot.
//
// None of this depends on which node leads, so a reader that continues from TS misses nothing and
// sees nothing twice, whatever fails in between.
func (r *Router) Changes(ctx context.Context, o *op.Changes) op.Outcome {
	at, err := r.Now(ctx, 1)
	switch {
	case err != nil:
		return op.Outcome{Err: err}
	case o.Since > at:
		return op.Outcome{Err: fmt.Errorf("%w: timestamp %d is in the future", ErrFuture, o.Since)}
	case o.Since == 0:
		return op.Outcome{Done: true, TS: at}
	}
	return r.ChangesUpTo(ctx, o, at)
}

// AppliedChanges returns the changes above o.Since from the applied state of a local replica, without a
// quorum. The page holds every change in (Since, TS], but TS may be in the past. ok is false unless one
// replica has the whole range, and the page reaches the last entry that the replica has applied.
func (r *Router) AppliedChanges(o *op.Changes) (page op.Result, ok bool) {
	parts := r.State().Parts(rangeOf(o))
	if len(parts) != 1 {
		return page, false
	}
	replica := r.replica(parts[0].ID)
	if replica == nil {
		return page, false
	}
	part := *o
	part.From, part.To = parts[0].From, parts[0].To
	page, at, ok := replica.ReadApplied(&part)
	return page, ok && page.Next == nil && page.TS == at
}

// ChangesUpTo is Changes at a timestamp that the oracle has already allocated. It first asks each partition only for
// its share of the page. If the changes are skewed, the shares do not fill the page, and it asks each for a whole one.
func (r *Router) ChangesUpTo(ctx context.Context, o *op.Changes, at op.Timestamp) op.Outcome {
	parts := r.State().Parts(rangeOf(o))
	out := r.readChanges(ctx, o, at, parts, len(parts) > 1)
	if len(parts) > 1 && out.Found && isShort(o, out.Items) {
		return r.readChanges(ctx, o, at, parts, false)
	}
	return out
}

// isShort reports whether a page has fewer changes than requested, and less than half the bytes.
func isShort(o *op.Changes, items []op.Item) bool {
	size := 0
	for i := range items {
		size += items[i].DataBytes()
	}
	return len(items) < int(o.Limit) && (o.MaxBytes == 0 || size < int(o.MaxBytes/2))
}

func (r *Router) readChanges(ctx context.Context, o *op.Changes, at op.Timestamp, parts []placement.Range, shares bool) op.Outcome {
	g := changePage{r: r, ctx: ctx, at: at, page: fsm.NewOldest(int(o.Limit), int(o.MaxBytes), at, changeSize, changeOrder)}
	limit, slots := max(int(o.Limit), 1), max(scanmerge.SlotCount(rangeOf(o)), 1)
	taskgroup.Each(parts, rangeParallelism, func(p placement.Range) {
		part := *o
		part.From, part.To = p.From, p.To
		if shares {
			share := scanmerge.Share(limit, scanmerge.SlotCount(p.From, p.To), slots)
			part.Limit, part.MaxBytes = uint32(share), uint32((int(o.MaxBytes)*share+limit-1)/limit)
		}
		g.readPart(&part)
	})
	if g.failed != nil {
		return *g.failed
	}
	items := g.page.Take()
	return op.Outcome{Done: true, Items: items, TS: g.page.UpTo, Found: g.page.UpTo < at}
}

// Covers reports whether a page of changes depends on a partition. Every page depends on the meta
// group, which allocates its timestamp.
func (t *Table) Covers(o *op.Changes, id uint32) bool {
	if id == fsm.Meta {
		return true
	}
	for _, p := range t.State().Parts(rangeOf(o)) {
		if p.ID == id {
			return true
		}
	}
	return false
}

// rangeOf returns the range that a page of changes reads.
func rangeOf(o *op.Changes) (from, to op.Position) {
	switch {
	case o.From.Slot != 0 || !fsm.IsEnd(o.To):
		return o.From, o.To
	case o.Exact:
		return slotOf(o.Prefix)
	}
	return slotsOf(o.Prefix)
}

// slotsOf returns the range that contains all keys with a prefix. It is one slot if the prefix
// contains a complete hash tag.
func slotsOf(prefix []byte) (from, to op.Position) {
	open := bytes.IndexByte(prefix, '{')
	if open < 0 || bytes.IndexByte(prefix[open+1:], '}') < 1 {
		return from, to
	}
	return slotOf(prefix)
}

// slotOf returns the range that consists of a name's slot.
func slotOf(name []byte) (from, to op.Position) {
	from.Slot = op.Slot(name)
	if from.Slot < op.Slots-1 {
		to.Slot = from.Slot + 1
	}
	return from, to
}

// changePage collects one page of changes from several partitions.
type changePage struct {
	r   *Router
	ctx context.Context
	at  op.Timestamp

	// mu guards the fields below. It is not held while blocking.
	mu     sync.Mutex
	page   *fsm.Oldest[op.Item]
	failed *op.Outcome
}

// readPart reads a range within one partition, in as many requests as it takes.
func (g *changePage) readPart(o *op.Changes) {
	for more := true; more; {
		upTo, ok := g.upperBound()
		if !ok {
			return
		}
		o.UpTo = upTo
		read := *o
		ctx, cancel := pace.WithTimeout(g.ctx, g.r.timeout, nil)
		out := g.r.runPart(ctx, g.at, &read, waitForIntents)
		cancel()
		if errors.Is(out.Err, ErrParted) && g.ctx.Err() == nil {
			g.readParts(o)
			return
		}
		more = g.add(&out)
		if more {
			o.From = *out.Next
		}
	}
}

// readParts reads a range that has been split since the page began.
func (g *changePage) readParts(o *op.Changes) {
	for _, p := range g.r.State().Parts(o.From, o.To) {
		part := *o
		part.From, part.To = p.From, p.To
		g.readPart(&part)
	}
}

// upperBound returns the greatest timestamp that can still be on the page. It returns false if the
// page has failed.
func (g *changePage) upperBound() (op.Timestamp, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.page.UpTo, g.failed == nil
}

// add adds the result of one request and reports whether the range has more.
func (g *changePage) add(out *op.Outcome) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if out.Err != nil || out.Status != op.OK {
		g.failed = out
		return false
	}
	for _, it := range out.Items {
		g.page.Add(it)
	}
	g.page.UpTo = min(g.page.UpTo, out.TS)
	return out.Next != nil
}

func changeSize(it *op.Item) (op.Timestamp, int) { return it.TS, it.DataBytes() }

// changeOrder compares revisions too, because an expiry and the write after it can share a timestamp.
func changeOrder(a, b *op.Item) int {
	return cmp.Or(cmp.Compare(a.TS, b.TS), bytes.Compare(a.Key, b.Key), cmp.Compare(a.Rev, b.Rev))
}
