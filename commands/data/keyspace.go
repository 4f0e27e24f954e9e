package data

import (
	"context"

	"kahuna/commands/command"
	"kahuna/internal/cluster/operator"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func keyspaceRows() []command.Row {
	return command.Grouped("generic", "keyspace", []command.Row{
		{Name: "keys", Arity: 2, Flags: "readonly dangerous", Syntax: "pattern", Since: "1.0.0",
			Complexity: command.Linear("keys"), Parse: parseKeys,
			Summary: "List all keys that match a pattern, from one snapshot. It reads all keys that begin with the text " +
				"before the first wildcard. Prefer SCAN if those are many."},
		{Name: "randomkey", Arity: 1, Flags: "readonly", Since: "1.0.0", Parse: parseRandomKey,
			Summary: "Return a random key, or nil if there are no keys."},
		{Name: "dbsize", Arity: 1, Flags: "readonly fast", Since: "1.0.0", Complexity: command.Linear("keys"),
			Parse: parseDBSize, Summary: "Count the keys of the selected database. On the cluster port, count only the slots that this node leads."},
		{Name: "flushdb", Arity: -1, Audit: command.AuditArgs, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: command.Linear("keys"), Parse: parseFlush(false), Summary: "Like FLUSHALL, for the selected database only."},
		{Name: "flushall", Arity: -1, Audit: command.AuditArgs, Flags: "write dangerous", Syntax: "[ASYNC | SYNC]", Since: "1.0.0",
			Complexity: command.Linear("keys"), Parse: parseFlush(true),
			Summary: "Delete the keys of all databases, but not locks or sequences. Other clients can see partial progress, and their " +
				"writes meanwhile may be kept. ASYNC hides the keys at once and deletes them in the background."},
	})
}

func parseKeys(p *command.Parser) command.Request {
	o := op.Scan{Space: op.SpaceKey, Prefix: p.DB.Prefix(), Match: p.NamePattern(), Limit: command.PageItemsMax, MaxBytes: command.PageBytesMax}
	narrow(&o)
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		at, err := c.Snapshot(ctx)
		if err != nil {
			return err
		}
		var found [][]byte
		limit, size := c.Limits.ReplyBytes, 0
		err = eachPage(ctx, at, o, func(items []op.Item) error {
			items = c.Readable(items)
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
		at, err := c.Snapshot(ctx) // Without it, a key that is renamed meanwhile could be in no page.
		if err != nil {
			return err
		}
		start, limit := op.Position{Slot: uint16(c.Rand() % op.Slots)}, uint32(16)
		for _, from := range []*op.Position{&start, {}} {
			for from != nil { // A page can be empty during a flush, or have no name that the user may read.
				held := c.Memory.Held()
				r, err := at.One(ctx, &op.Scan{Space: op.SpaceKey, Prefix: prefix, From: *from, Limit: limit, MaxBytes: command.PageBytesMax})
				if err != nil {
					return err
				}
				if items := c.Readable(r.Items); len(items) > 0 {
					c.W.Bulk(op.ClientName(items[c.Rand()%uint64(len(items))].Key))
					return nil
				}
				c.Memory.ReleaseTo(held)
				from, limit = r.Next, min(2*limit, command.PageItemsMax)
			}
		}
		c.W.Null()
		return nil
	}}
}

func parseDBSize(p *command.Parser) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) (err error) {
		ranges, at := countedSlots(c), c
		if len(ranges) > 1 { // Separate reads could miscount a key that is renamed meanwhile.
			at, err = c.Snapshot(ctx)
			if err != nil {
				return err
			}
		}
		sum := int64(0)
		for _, slots := range ranges {
			count := p.Count(BoundsOf(slots.From, slots.To))
			count.AllowExpired = at != c
			r, err := at.One(ctx, count)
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
	return op.Position{Slot: first}, slotAfter(last)
}
