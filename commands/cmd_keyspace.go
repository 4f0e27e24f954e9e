package commands

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
	"kahuna/mvcc"
)

func keyspaceRows() []Command {
	return grouped("generic", "keyspace", []Command{
		{Name: "keys", Arity: 2, Flags: "readonly dangerous", Syntax: "pattern", Since: "1.0.0",
			Complexity: linear("keys"), parse: parseKeys,
			Summary: "List all keys that match a pattern, from one snapshot. Prefer SCAN."},
		{Name: "randomkey", Arity: 1, Flags: "readonly", Since: "1.0.0", parse: parseRandomKey,
			Summary: "Return a random key, or nil if there are no keys."},
		{Name: "dbsize", Arity: 1, Flags: "readonly fast", Since: "1.0.0", Complexity: linear("keys"),
			parse: parseDBSize, Summary: "Count the keys. On the cluster port, count only the slots that this node leads."},
		{Name: "flushdb", Arity: -1, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: linear("keys"), parse: parseFlush, Summary: "Same as FLUSHALL."},
		{Name: "flushall", Arity: -1, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: linear("keys"), parse: parseFlush,
			Summary: "Delete all keys, but not locks or sequences. It works in pages, so other clients can see partial " +
				"progress. Keys written after it starts are kept."},
	})
}

func parseKeys(p *parser) request {
	o := op.Scan{Space: op.SpaceKey, Match: p.namePattern(), Limit: pageItemsMax, MaxBytes: pageBytesMax}
	return request{run: func(ctx context.Context, c *call) error {
		at, err := c.snapshot(ctx)
		if err != nil {
			return err
		}
		var found [][]byte
		limit, size := c.s.h.limits.ReplyBytes, 0
		err = at.eachPage(ctx, o, func(items []op.Item) error {
			for i := range items {
				found = append(found, items[i].Key)
				if size += len(items[i].Key) + 32; size > limit {
					return resp.Error("ERR " + tooLarge("reply", limit) + ", use SCAN")
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		writeItems(c.w, found)
		return nil
	}}
}

// parseRandomKey picks a key near a random slot. That is uniform enough for sampling and costs one
// page.
func parseRandomKey(*parser) request {
	return request{run: func(ctx context.Context, c *call) error {
		slot := uint16(c.s.h.rand() % op.Slots)
		for _, from := range []op.Position{{Slot: slot}, {}} {
			r, err := c.one(ctx, &op.Scan{Space: op.SpaceKey, From: from, Limit: 16})
			if err != nil {
				return err
			}
			if n := len(r.Items); n > 0 {
				c.w.Bulk(r.Items[c.s.h.rand()%uint64(n)].Key)
				return nil
			}
		}
		c.w.Null()
		return nil
	}}
}

func parseDBSize(*parser) request {
	return request{run: func(ctx context.Context, c *call) error {
		sum := int64(0)
		for _, slots := range c.countedSlots() {
			o := &op.Count{Space: op.SpaceKey}
			o.From, o.To = boundsOf(slots.From, slots.To)
			r, err := c.one(ctx, o)
			if err != nil {
				return err
			}
			sum += r.Int
		}
		c.w.Int(sum)
		return nil
	}}
}

// countedSlots returns the slots that DBSIZE counts. Cluster clients add up the replies of all
// nodes, so on the cluster port a node counts only the slots it leads.
func (c *call) countedSlots() []operator.SlotRange {
	if !c.s.conn.Cluster {
		return []operator.SlotRange{{From: 0, To: op.Slots - 1}}
	}
	t := c.s.h.cluster.Topology()
	return slotsOf(&t)[t.Self]
}

func parseFlush(p *parser) request {
	if !p.is("ASYNC") {
		p.is("SYNC")
	}
	p.end()
	return request{run: func(ctx context.Context, c *call) error {
		flush := (*call).flushPages
		if c.inTxn {
			flush = (*call).flushInTxn
		}
		return c.replyOKUnless(flush(c, ctx))
	}}
}

// flushPageItems limits the deletions in one log entry of FLUSHALL.
const flushPageItems = 512

// flushPages deletes, page by page, the keys that were written before it started.
func (c *call) flushPages(ctx context.Context) error {
	now, err := c.s.h.backend.Timestamps(ctx, 1)
	if err != nil {
		return err
	}
	from, deleted := op.Position{}, int64(0)
	for {
		r, err := c.one(ctx, &op.DeleteRange{Space: op.SpaceKey, From: from, UpTo: now, Limit: flushPageItems})
		switch {
		case err != nil && deleted > 0: // err may wrongly claim that nothing was changed
			return fmt.Errorf("%w: the flush was interrupted after deleting %d keys; run it again to delete the rest",
				router.ErrUncertain, deleted)
		case err != nil || r.Next == nil:
			return err
		}
		from, deleted = *r.Next, deleted+r.Int
	}
}

// flushInTxn deletes keys individually, so the flush is atomic and subject to the transaction's
// limits. It deletes each page before it reads the next, so an oversized flush fails before all
// keys are in memory.
func (c *call) flushInTxn(ctx context.Context) error {
	return c.eachPage(ctx, op.Scan{Space: op.SpaceKey, Limit: flushPageItems}, func(items []op.Item) error {
		deletes := make([]op.Op, len(items))
		for i := range items {
			deletes[i] = &op.Delete{Key: items[i].Key}
		}
		_, err := c.all(ctx, deletes)
		return err
	})
}

const scanComplexity = "O(N) where N is the number of names examined for the page"

// scanItems is the default COUNT of SCAN. scanExtra is how many more keys it reads to reach the end
// of a slot, where a cursor needs no stored position.
const (
	scanItems = 10
	scanExtra = 100
)

func scanRows() []Command {
	return grouped("generic", "keyspace", []Command{
		{Name: "scan", Arity: -2, Flags: "readonly", Syntax: "cursor [MATCH pattern] [COUNT count] [TYPE type]", Since: "2.8.0",
			Complexity: scanComplexity, parse: parseScan(op.SpaceKey),
			Summary: "Iterate over key names. Returns the next cursor (0 at the end) and one page of keys. A key can " +
				"appear twice; a key that exists during the whole scan is never missed."},
	})
}

// parseScan returns the parser for SCAN, LOCKSCAN or SEQSCAN.
func parseScan(space op.Space) func(p *parser) request {
	return func(p *parser) request {
		cursor, ok := parseCursor(p.next())
		if !ok {
			p.fail(errCursor)
		}
		o, kind := op.Scan{Space: space, Limit: scanItems, MaxBytes: pageBytesMax}, ""
		for p.more() {
			switch {
			case p.is("MATCH"):
				o.Match = p.namePattern()
			case p.is("COUNT"):
				o.Limit = takeScanCount(p)
			case space == op.SpaceKey && p.is("TYPE"):
				kind = cmp.Or(lower(p.next()), "none")
			default:
				p.fail(errSyntax)
			}
		}
		return request{run: func(ctx context.Context, c *call) error {
			if kind != "" && kind != typeName(mvcc.TypeString) && kind != typeName(mvcc.TypeHash) && kind != typeName(mvcc.TypeList) {
				c.writeScan(0, nil)
				return nil
			}
			return c.scan(ctx, o, cursor, kind)
		}}
	}
}

func takeScanCount(p *parser) uint32 {
	n := p.int()
	if n < 1 {
		p.fail(errSyntax)
	}
	return uint32(min(n, pageItemsMax))
}

// scan writes one page. If the page ends within a slot, scan also reads the rest of the slot if it
// is short, so most cursors are plain slot numbers. A non-empty kind filters by value type.
func (c *call) scan(ctx context.Context, o op.Scan, cursor uint64, kind string) error {
	o.From = c.s.h.cursors.Decode(o.Space, cursor)
	first := o
	r, err := c.one(ctx, &first)
	if err != nil {
		return err
	}
	items, next := r.Items, r.Next
	if next != nil && len(next.Name) > 0 {
		rest := o
		rest.From, rest.To, rest.Limit = *next, slotAfter(next.Slot), scanExtra
		if r, err = c.one(ctx, &rest); err != nil {
			return err
		}
		items = append(items, r.Items...)
		if next = r.Next; next == nil && rest.To.Slot != 0 {
			next = &rest.To
		}
	}
	if kind != "" {
		items = slices.DeleteFunc(items, func(it op.Item) bool { return typeName(mvcc.Type(it.Type)) != kind })
	}
	c.writeScan(c.s.h.cursors.Encode(o.Space, next), items)
	return nil
}

// slotAfter returns the end of a slot. For the last slot that is the zero Position, which as a
// bound means the end of the key space.
func slotAfter(slot uint16) op.Position {
	if slot >= op.Slots-1 {
		return op.Position{}
	}
	return op.Position{Slot: slot + 1}
}

func (c *call) writeScan(cursor uint64, items []op.Item) {
	c.w.Array(2)
	c.w.BulkString(strconv.FormatUint(cursor, 10))
	c.w.Array(len(items))
	for i := range items {
		c.w.Bulk(items[i].Key)
	}
}

// eachPage calls fn for every page of the scan o, in slot order.
func (c *call) eachPage(ctx context.Context, o op.Scan, fn func(items []op.Item) error) error {
	for {
		page := o
		r, err := c.one(ctx, &page)
		if err != nil {
			return err
		}
		if err := fn(r.Items); err != nil || r.Next == nil {
			return err
		}
		if r.Next.Slot < o.From.Slot || r.Next.Slot == o.From.Slot && bytes.Compare(r.Next.Name, o.From.Name) <= 0 && len(r.Items) == 0 {
			return resp.Error("ERR internal error: the scan made no progress")
		}
		o.From = *r.Next
	}
}
