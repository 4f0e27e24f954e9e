package commands

import (
	"context"
	"errors"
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
			parse: parseDBSize, Summary: "Count the keys of the selected database. On the cluster port, count only the slots that this node leads."},
		{Name: "flushdb", Arity: -1, Audit: auditArgs, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: linear("keys"), parse: parseFlush(false), Summary: "Like FLUSHALL, for the selected database only."},
		{Name: "flushall", Arity: -1, Audit: auditArgs, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: linear("keys"), parse: parseFlush(true),
			Summary: "Delete the keys of all databases, but not locks or sequences. It works in pages, so other clients can see partial " +
				"progress. Keys written after it starts are kept."},
	})
}

func parseKeys(p *parser) request {
	o := op.Scan{Space: op.SpaceKey, Prefix: p.db.Prefix(), Match: p.namePattern(), Limit: pageItemsMax, MaxBytes: pageBytesMax}
	return request{run: func(ctx context.Context, c *call) error {
		at, err := c.snapshot(ctx)
		if err != nil {
			return err
		}
		var found [][]byte
		limit, size := c.s.h.limits.ReplyBytes, 0
		err = at.eachPage(ctx, o, func(items []op.Item) error {
			for i := range items {
				found = append(found, op.ClientName(items[i].Key))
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
func parseRandomKey(p *parser) request {
	prefix := p.db.Prefix()
	return request{run: func(ctx context.Context, c *call) error {
		slot := uint16(c.s.h.rand() % op.Slots)
		for _, from := range []op.Position{{Slot: slot}, {}} {
			r, err := c.one(ctx, &op.Scan{Space: op.SpaceKey, Prefix: prefix, From: from, Limit: 16})
			if err != nil {
				return err
			}
			if n := len(r.Items); n > 0 {
				c.w.Bulk(op.ClientName(r.Items[c.s.h.rand()%uint64(n)].Key))
				return nil
			}
		}
		c.w.Null()
		return nil
	}}
}

func parseDBSize(p *parser) request {
	return request{run: func(ctx context.Context, c *call) error {
		sum := int64(0)
		for _, slots := range c.countedSlots() {
			r, err := c.one(ctx, p.count(boundsOf(slots.From, slots.To)))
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

// flushPageItems limits the deletions in one log entry of FLUSHALL.
const flushPageItems = 512

func parseFlush(all bool) func(p *parser) request {
	return func(p *parser) request {
		if !p.is("ASYNC") {
			p.is("SYNC")
		}
		p.end()
		db := p.db
		return request{run: func(ctx context.Context, c *call) error {
			switch {
			case !c.inTxn:
				return c.replyOKUnless(c.flush(ctx, db, all))
			case !all:
				return c.replyOKUnless(c.flushInTxn(ctx, db))
			}
			for db := range op.DB(op.Databases) {
				if err := c.flushInTxn(ctx, db); err != nil {
					return err
				}
			}
			return c.replyOKUnless(nil)
		}}
	}
}

// flushPage deletes the first keys from a position on that are not newer than upTo. It returns how
// many, even with an error, and the position of the next page, which is nil at the end.
type flushPage func(ctx context.Context, from op.Position, upTo op.Timestamp) (deleted int64, next *op.Position, err error)

// flush deletes, page by page, the keys of db, or of all databases, that were written before it
// started.
func (c *call) flush(ctx context.Context, db op.DB, all bool) error {
	now, err := c.s.h.backend.Timestamps(ctx, 1)
	if err != nil {
		return err
	}
	page := flushPage(c.deleteRangePage)
	if !all {
		page = c.databasePage(db)
	}
	from, deleted := op.Position{}, int64(0)
	for held := c.s.memory.held(); ; c.s.memory.releaseTo(held) {
		n, next, err := page(ctx, from, now)
		switch deleted += n; {
		case err != nil && deleted > 0: // err may wrongly claim that nothing was changed
			return fmt.Errorf("%w: the flush was interrupted after deleting %d keys; run it again to delete the rest",
				router.ErrUncertain, deleted)
		case err != nil || next == nil:
			return err
		}
		from = *next
	}
}

// deleteRangePage is the flushPage for all databases.
func (c *call) deleteRangePage(ctx context.Context, from op.Position, upTo op.Timestamp) (int64, *op.Position, error) {
	r, err := c.one(ctx, &op.DeleteRange{Space: op.SpaceKey, From: from, UpTo: upTo, Limit: flushPageItems})
	if err != nil {
		return 0, nil, err
	}
	return r.Int, r.Next, nil
}

// databasePage returns the flushPage for one database. It finds the keys with a read, so that
// applying the log does not have to pass over the other databases.
func (c *call) databasePage(db op.DB) flushPage {
	return func(ctx context.Context, from op.Position, upTo op.Timestamp) (deleted int64, next *op.Position, err error) {
		r, err := c.one(ctx, &op.Scan{Space: op.SpaceKey, Prefix: db.Prefix(), From: from, Limit: flushPageItems, MaxBytes: pageBytesMax})
		if err != nil {
			return 0, nil, err
		}
		var deletes []op.Op
		for _, it := range r.Items {
			if it.TS <= upTo {
				deletes = append(deletes, &op.Delete{Key: it.Key, Cond: op.IfTimestamp, CondRev: uint64(it.TS)})
			}
		}
		if len(deletes) == 0 {
			return 0, r.Next, nil
		}
		out := c.d.Do(ctx, deletes)
		for i := range out {
			if out[i].Done || errors.Is(out[i].Err, router.ErrUncertain) {
				deleted++
			}
		}
		return deleted, r.Next, c.s.h.limits.firstError(deletes, out)
	}
}

// flushInTxn deletes keys individually, so the flush is atomic and subject to the transaction's
// limits. It deletes each page before it reads the next, so an oversized flush fails before all
// keys are in memory.
func (c *call) flushInTxn(ctx context.Context, db op.DB) error {
	return c.eachPage(ctx, op.Scan{Space: op.SpaceKey, Prefix: db.Prefix(), Limit: flushPageItems}, func(items []op.Item) error {
		deletes := make([]op.Op, len(items))
		for i := range items {
			deletes[i] = &op.Delete{Key: items[i].Key}
		}
		_, err := c.all(ctx, deletes)
		return err
	})
}
