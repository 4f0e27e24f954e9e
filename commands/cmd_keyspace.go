package commands

import (
	"context"
	"fmt"

	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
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
		{Name: "flushdb", Arity: -1, Audit: auditArgs, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: linear("keys"), parse: parseFlush, Summary: "Same as FLUSHALL."},
		{Name: "flushall", Arity: -1, Audit: auditArgs, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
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
			return c.s.growReply(ctx, size)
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
