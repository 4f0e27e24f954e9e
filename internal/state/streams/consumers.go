package streams

import (
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// consumer is an open consumer.
type consumer struct {
	g        *group
	name     []byte
	number   uint64
	seenAt   int64
	activeAt int64 // -1 until it has got a pending entry
}

// consumer returns the consumer with a name, or nil.
func (g *group) consumer(name []byte) *consumer {
	row, found := g.s.groups.Get(g.rows(consumerByName).name(name))
	if !found {
		return nil
	}
	return g.decodeConsumer(row)
}

func (g *group) decodeConsumer(row collection.Row) *consumer {
	seenAt, activeAt := g.s.readPair(row)
	return &consumer{g, row.Key[len(g.rows(consumerByName)):], row.Number, seenAt, activeAt}
}

func (g *group) consumerName(number uint64) []byte {
	row, found := g.s.groups.Get(g.rows(consumerByNumber).number(number))
	g.s.checkRow(found)
	return row.Value()
}

func (c *consumer) save() {
	c.g.s.groups.Put(c.g.rows(consumerByName).name(c.name), c.number, appendPair(c.seenAt, c.activeAt))
}

func (g *group) findOrAddConsumer(name []byte) (c *consumer, created bool) {
	if c := g.consumer(name); c != nil {
		return c, false
	}
	g.s.lastNumber++
	c = &consumer{g: g, name: name, number: g.s.lastNumber, seenAt: g.s.now, activeAt: -1}
	c.save()
	g.s.groups.Put(g.rows(consumerByNumber).number(c.number), 0, name)
	return c, true
}

func (g *group) createConsumer(name []byte) op.Result {
	g.findOrAddConsumer(name)
	return op.Result{}
}

func (g *group) deleteConsumer(name []byte) op.Result {
	c := g.consumer(name)
	if c == nil {
		return op.Result{}
	}
	table, owned, byID := g.s.groups, g.ownedBy(c.number), g.rows(pendingByID)
	from, to := owned.ranks(table)
	if first, end := byID.ranks(table); end-first == to-from { // The two ranges are adjacent.
		table.RemoveRange(first, to)
	} else {
		var ids []op.StreamID
		for row := range table.Range(from, to, false) {
			ids = append(ids, g.s.idAfter(owned, row.Key))
		}
		table.RemoveRange(from, to)
		for _, id := range ids {
			table.Delete(byID.id(id))
		}
	}
	table.Delete(g.rows(consumerByName).name(name))
	table.Delete(g.rows(consumerByNumber).number(c.number))
	return op.Result{Int: int64(to - from)}
}

// take makes the consumer the owner of a pending entry.
func (c *consumer) take(p pending) {
	c.g.assign(p, c.number)
	c.activeAt = c.g.s.now
}

func (c *consumer) read(o *op.GroupRead) op.Result {
	if o.History {
		return c.readAgain(o)
	}
	g := c.g
	from, to := g.undelivered()
	entries := g.s.entriesIn(from, from+atMost(o.Count, to-from), false)
	for _, e := range entries {
		g.advance(e.ID)
		if !o.NoAck {
			p, _ := g.findPending(e.ID) // It is pending if the position was moved back.
			p.deliveredAt, p.deliveries = g.s.now, 1
			c.take(p)
		}
	}
	res := resultOf(op.StreamResult{Entries: entries})
	res.Int = int64(to - from - len(entries))
	return res
}

// readAgain delivers the consumer's own pending entries.
func (c *consumer) readAgain(o *op.GroupRead) op.Result {
	g, owned := c.g, c.g.ownedBy(c.number)
	from, to := owned.rankAfter(g.s.groups, o.After), g.s.groups.Seek(owned.end())
	var entries []op.StreamEntry
	for _, p := range g.pendingIn(owned, from, from+atMost(o.Count, to-from)) {
		e, found := g.s.entry(p.id, false)
		entries = append(entries, e)
		if found {
			p.deliveredAt = g.s.now
			p.deliveries++
			g.assign(p, c.number)
		}
	}
	return resultOf(op.StreamResult{Entries: entries})
}

func (c *consumer) claim(o *op.GroupClaim) op.Result {
	g := c.g
	if g.lastID.Less(o.LastID) {
		g.lastID = o.LastID
	}
	var entries []op.StreamEntry
	for _, id := range o.IDs {
		p, isPending := g.findPending(id)
		e, exists := g.s.entry(id, o.JustID)
		if isPending && !exists {
			g.drop(p)
		}
		if !exists || isPending && !p.idleFor(o.MinIdle, g.s.now) || !isPending && !o.Force {
			continue
		}
		if !isPending {
			p.deliveries = 1
		}
		if o.Deliveries >= 0 {
			p.deliveries = o.Deliveries
		} else if !o.JustID {
			p.deliveries++
		}
		p.deliveredAt = deliveryTime(o, g.s.now)
		c.take(p)
		entries = append(entries, e)
	}
	return resultOf(op.StreamResult{Entries: entries})
}

// deliveryTime returns the time that a claim records. The client's clock may be wrong, so a time in
// the future or before 1970 becomes now.
func deliveryTime(o *op.GroupClaim, now int64) int64 {
	at := now - o.Idle
	if o.DeliveredAt >= 0 {
		at = o.DeliveredAt
	}
	if at < 0 || at > now {
		return now
	}
	return at
}

// attemptsPerClaim bounds the pending entries that GroupAutoClaim examines.
const attemptsPerClaim = 10

func (c *consumer) autoClaim(o *op.GroupAutoClaim) op.Result {
	g, byID := c.g, c.g.rows(pendingByID)
	from, to := byID.between(g.s.groups, o.First, op.MaxStreamID)
	count := atMost(o.Count, to-from)
	var view op.StreamResult
	var chosen []pending
	attempts := count * attemptsPerClaim
	for row := range g.s.groups.Range(from, to, false) {
		p := g.decodePending(g.s.idAfter(byID, row.Key), row)
		if attempts == 0 || len(chosen) == count {
			view.ID = p.id
			break
		}
		attempts--
		if _, exists := g.s.entry(p.id, true); !exists || p.idleFor(o.MinIdle, g.s.now) {
			chosen = append(chosen, p)
		}
	}
	for _, p := range chosen {
		e, exists := g.s.entry(p.id, o.JustID)
		if !exists {
			g.drop(p)
			view.Deleted = append(view.Deleted, p.id)
			continue
		}
		if !o.JustID {
			p.deliveries++
		}
		p.deliveredAt = g.s.now
		c.take(p)
		view.Entries = append(view.Entries, e)
	}
	return resultOf(view)
}
