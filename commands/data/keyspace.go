package data

import (
	"context"
	"errors"
	"fmt"

	"kahuna/commands/command"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func keyspaceRows() []command.Row {
	return command.Grouped("generic", "keyspace", []command.Row{
		{Name: "keys", Arity: 2, Flags: "readonly dangerous", Syntax: "pattern", Since: "1.0.0",
			Complexity: command.Linear("keys"), Parse: parseKeys,
			Summary: "List all keys that match a pattern, from one snapshot. Prefer SCAN."},
		{Name: "randomkey", Arity: 1, Flags: "readonly", Since: "1.0.0", Parse: parseRandomKey,
			Summary: "Return a random key, or nil if there are no keys."},
		{Name: "dbsize", Arity: 1, Flags: "readonly fast", Since: "1.0.0", Complexity: command.Linear("keys"),
			Parse: parseDBSize, Summary: "Count the keys of the selected database. On the cluster port, count only the slots that this node leads."},
		{Name: "flushdb", Arity: -1, Audit: command.AuditArgs, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: command.Linear("keys"), Parse: parseFlush(false), Summary: "Like FLUSHALL, for the selected database only."},
		{Name: "flushall", Arity: -1, Audit: command.AuditArgs, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: command.Linear("keys"), Parse: parseFlush(true),
			Summary: "Delete the keys of all databases, but not locks or sequences. It works in pages, so other clients can see partial " +
				"progress. Keys written after it starts are kept."},
	})
}

func parseKeys(p *command.Parser) command.Request {
	o := op.Scan{Space: op.SpaceKey, Prefix: p.DB.Prefix(), Match: p.NamePattern(), Limit: command.PageItemsMax, MaxBytes: command.PageBytesMax}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		at, err := c.Snapshot(ctx)
		if err != nil {
			return err
		}
		var found [][]byte
		limit, size := c.Limits.ReplyBytes, 0
		err = eachPage(ctx, at, o, func(items []op.Item) error {
			for i := range items {
				found = append(found, op.ClientName(items[i].Key))
				if size += len(items[i].Key) + 32; size > limit {
					return resp.Error("ERR " + command.TooLarge("reply", limit) + ", use SCAN")
				}
			}
			return c.GrowReply(ctx, size)
		})
		if err != nil {
			return err
		}
		command.WriteItems(c.W, found)
		return nil
	}}
}

// parseRandomKey picks a key near a random slot. That is uniform enough for sampling and costs one
// page.
func parseRandomKey(p *command.Parser) command.Request {
	prefix := p.DB.Prefix()
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		slot := uint16(c.Rand() % op.Slots)
		for _, from := range []op.Position{{Slot: slot}, {}} {
			r, err := c.One(ctx, &op.Scan{Space: op.SpaceKey, Prefix: prefix, From: from, Limit: 16})
			if err != nil {
				return err
			}
			if n := len(r.Items); n > 0 {
				c.W.Bulk(op.ClientName(r.Items[c.Rand()%uint64(n)].Key))
				return nil
			}
		}
		c.W.Null()
		return nil
	}}
}

func parseDBSize(p *command.Parser) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		sum := int64(0)
		for _, slots := range countedSlots(c) {
			r, err := c.One(ctx, p.Count(BoundsOf(slots.From, slots.To)))
			if err != nil {
				return err
			}
			sum += r.Int
		}
		c.W.Int(sum)
		return nil
	}}
}

// countedSlots returns the slots that DBSIZE counts. Cluster clients add up the replies of all
// nodes, so on the cluster port a node counts only the slots it leads.
func countedSlots(c *command.Call) []operator.SlotRange {
	if !c.Conn.Cluster {
		return []operator.SlotRange{{From: 0, To: op.Slots - 1}}
	}
	t := c.Cluster.Topology()
	return SlotsOf(&t)[t.Self]
}

// flushPageItems limits the deletions in one log entry of FLUSHALL.
const flushPageItems = 512

func parseFlush(all bool) func(p *command.Parser) command.Request {
	return func(p *command.Parser) command.Request {
		if !p.Is("ASYNC") {
			p.Is("SYNC")
		}
		p.End()
		db := p.DB
		return command.Request{Run: func(ctx context.Context, c *command.Call) error {
			switch {
			case !c.InTxn:
				return c.ReplyOKUnless(flush(ctx, c, db, all))
			case !all:
				return c.ReplyOKUnless(flushInTxn(ctx, c, db))
			}
			for db := range op.DB(op.Databases) {
				if err := flushInTxn(ctx, c, db); err != nil {
					return err
				}
			}
			return c.ReplyOKUnless(nil)
		}}
	}
}

// flushPage deletes the first keys from a position on that are not newer than upTo. It returns how
// many, even with an error, and the position of the next page, which is nil at the end.
type flushPage func(ctx context.Context, from op.Position, upTo op.Timestamp) (deleted int64, next *op.Position, err error)

// flush deletes, page by page, the keys of db, or of all databases, that were written before it
// started.
func flush(ctx context.Context, c *command.Call, db op.DB, all bool) error {
	now, err := c.Backend.Timestamps(ctx, 1)
	if err != nil {
		return err
	}
	page := deleteRangePage(c)
	if !all {
		page = databasePage(c, db)
	}
	from, deleted := op.Position{}, int64(0)
	for held := c.Memory.Held(); ; c.Memory.ReleaseTo(held) {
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

// deleteRangePage returns the flushPage for all databases.
func deleteRangePage(c *command.Call) flushPage {
	return func(ctx context.Context, from op.Position, upTo op.Timestamp) (int64, *op.Position, error) {
		r, err := c.One(ctx, &op.DeleteRange{Space: op.SpaceKey, From: from, UpTo: upTo, Limit: flushPageItems})
		if err != nil {
			return 0, nil, err
		}
		return r.Int, r.Next, nil
	}
}

// databasePage returns the flushPage for one database. It finds the keys with a read, so that
// applying the log does not have to pass over the other databases.
func databasePage(c *command.Call, db op.DB) flushPage {
	return func(ctx context.Context, from op.Position, upTo op.Timestamp) (deleted int64, next *op.Position, err error) {
		r, err := c.One(ctx, &op.Scan{Space: op.SpaceKey, Prefix: db.Prefix(), From: from, Limit: flushPageItems, MaxBytes: command.PageBytesMax})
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
		out := c.Doer.Do(ctx, deletes)
		for i := range out {
			if out[i].Done || errors.Is(out[i].Err, router.ErrUncertain) {
				deleted++
			}
		}
		return deleted, r.Next, c.Limits.FirstError(deletes, out)
	}
}

// flushInTxn deletes keys individually, so the flush is atomic and subject to the transaction's
// limits. It deletes each page before it reads the next, so an oversized flush fails before all
// keys are in memory.
func flushInTxn(ctx context.Context, c *command.Call, db op.DB) error {
	return eachPage(ctx, c, op.Scan{Space: op.SpaceKey, Prefix: db.Prefix(), Limit: flushPageItems}, func(items []op.Item) error {
		deletes := make([]op.Op, len(items))
		for i := range items {
			deletes[i] = &op.Delete{Key: items[i].Key}
		}
		_, err := c.All(ctx, deletes)
		return err
	})
}

// SlotsOf returns the slot ranges of each node, in order.
func SlotsOf(t *operator.Topology) [][]operator.SlotRange {
	of := make([][]operator.SlotRange, len(t.Nodes))
	for _, r := range t.Slots {
		if had := of[r.Node]; len(had) > 0 && had[len(had)-1].To+1 == r.From {
			had[len(had)-1].To = r.To
			continue
		}
		of[r.Node] = append(of[r.Node], r)
	}
	return of
}

// BoundsOf returns the key range of the slots first to last. A zero to means the end of the key
// space.
func BoundsOf(first, last uint16) (from, to op.Position) {
	if last+1 < op.Slots {
		to.Slot = last + 1
	}
	return op.Position{Slot: first}, to
}
