package streams

import (
	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// consumer is an open consumer.
type consumer struct {
	g        *group
	name     []byte
	number   uint64
	seenAt   int64 // may be in the future; see recordAttempt
	activeAt int64 // -1 until it has got a pending entry
	polls    int64 // the stored attempts since the last one that got an entry
	served   bool  // the current attempt has got an entry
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
	d := codec.NewDecoder(row.Value())
	c := &consumer{g: g, name: row.Key[len(g.rows(consumerByName)):], number: row.Number, seenAt: d.Int(), activeAt: d.Int(), polls: d.Int()}
	g.s.checkRow(d.End() == nil)
	return c
}

func (g *group) consumerName(number uint64) []byte {
	row, found := g.s.groups.Get(g.rows(consumerByNumber).number(number))
	g.s.checkRow(found)
	return row.Value()
}

func (c *consumer) save() {
	c.g.s.groups.Put(c.g.rows(consumerByName).name(c.name), c.number, encodeInts(c.seenAt, c.activeAt, c.polls))
}

// These values, in milliseconds, determine how often a consumer that finds nothing changes its stream.
const (
	// seenResolution is the age below which the time of the last attempt is not replaced.
	seenResolution = 50
	// seenAheadMin and seenAheadMax bound how far a stored time is in the future.
	seenAheadMin, seenAheadMax = 250, 30_000
)

// exactPolls is the number of consecutive attempts without an entry that store their exact time.
const exactPolls = 4

// recordAttempt stores the time of an attempt. Each stored time is a version of the key, so a consumer
// that keeps finding nothing stores a time in the future, twice as far each time, which covers its
// attempts until then. A consumer that stops therefore appears idle up to seenAheadMax late. The
// opposite error would let clients take a live consumer for dead.
func (c *consumer) recordAttempt() {
	now := c.g.s.now
	switch {
	case c.served:
		c.seenAt, c.polls = now, 0
	case now-c.seenAt < seenResolution:
		return
	case c.polls < exactPolls:
		c.seenAt = now
		c.polls++
	default:
		ahead := min(int64(seenAheadMin)<<(c.polls-exactPolls), seenAheadMax)
		c.seenAt = now + ahead
		if ahead < seenAheadMax {
			c.polls++
		}
	}
	c.save()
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
	c.activeAt, c.served = c.g.s.now, true
}

func (c *consumer) read(o *op.GroupRead) op.Result {
	if o.History {
		return c.readAgain(o)
	}
	g := c.g
	from, to := g.undelivered()
	entries := g.s.entriesIn(from, from+atMost(o.Count, to-from))
	for _, e := range entries {
		g.advance(e.ID)
		c.served = true
		if !o.NoAck {
			p, _ := g.findPending(e.ID) // It is pending if the position was moved back.
			p.deliveredAt, p.deliveries = g.s.now, 1
			c.take(p)
		}
	}
	res := resultOf(op.StreamResult{Entries: entries})
	res.SetUndelivered(int64(to - from - len(entries)))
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
			c.served = true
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
