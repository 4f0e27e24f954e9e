package streams

import (
	"encoding/binary"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// group is an open consumer group.
type group struct {
	position
	s      *stream
	name   []byte
	number uint64
}

// position is how far a group has read its stream.
type position struct {
	lastID      op.StreamID
	entriesRead int64 // or op.UnknownCount
}

// group returns the group with a name, or nil.
func (s *stream) group(name []byte) *group {
	row, found := s.groups.Get(groupsByName.name(name))
	if !found {
		return nil
	}
	return s.decodeGroup(row)
}

func (s *stream) decodeGroup(row collection.Row) *group {
	d := codec.NewDecoder(row.Value())
	g := &group{position{readID(d), d.Int()}, s, row.Key[len(groupsByName):], row.Number}
	s.checkRow(d.End() == nil)
	return g
}

func (g *group) save() {
	value := binary.AppendVarint(codec.AppendUint(nil, g.lastID.Milli, g.lastID.Seq), g.entriesRead)
	g.s.groups.Put(groupsByName.name(g.name), g.number, value)
}

// rows returns the prefix of one kind of the group's rows.
func (g *group) rows(kind byte) prefix { return append(prefix(nil).number(g.number), kind) }

// ownedBy returns the prefix of a consumer's pending entries.
func (g *group) ownedBy(consumer uint64) prefix { return g.rows(pendingByOwner).number(consumer) }

func (s *stream) createGroup(o *op.GroupCreate) op.Result {
	switch {
	case !s.exists && !o.MakeStream:
		return op.Result{Status: op.NotFound}
	case s.group(o.Group) != nil:
		return op.Result{Status: op.Exists}
	}
	s.lastNumber++
	g := &group{position{o.ID, o.EntriesRead}, s, o.Group, s.lastNumber}
	if o.AtEnd {
		g.lastID = s.lastID
	}
	g.save()
	return op.Result{}
}

func (s *stream) destroyGroup(name []byte) op.Result {
	if g := s.group(name); g != nil {
		s.groups.Delete(groupsByName.name(name))
		s.groups.RemoveRange(prefix(nil).number(g.number).ranks(s.groups))
		s.signals++
	}
	return op.Result{}
}

func (g *group) setID(o *op.GroupSetID) op.Result {
	g.position = position{o.ID, o.EntriesRead}
	if o.AtEnd {
		g.lastID = g.s.lastID
	}
	g.s.signals++
	return op.Result{}
}

// undelivered returns the range of the entries after the group's position.
func (g *group) undelivered() (from, to int) {
	to = g.s.entries.Len()
	if !g.lastID.Less(g.s.lastID) {
		return to, to
	}
	return entryKeys.rankAfter(g.s.entries, g.lastID), to
}

// advance moves the position to the next entry.
func (g *group) advance(id op.StreamID) {
	if g.entriesRead != op.UnknownCount && !g.lastID.Less(g.s.firstID) && !g.s.mayHaveGapFrom(g.lastID) {
		g.entriesRead++
	} else {
		g.entriesRead = g.s.addedUpTo(id)
	}
	g.lastID = id
}

// lag returns the number of entries after the group's position, if it is known.
func (g *group) lag() (lag int64, known bool) {
	s, read := g.s, g.entriesRead
	switch {
	case s.entries.Len() == 0, g.lastID.Less(s.firstID) && s.maxDeleted.Less(s.firstID):
		return int64(s.entries.Len()), true
	case read == op.UnknownCount || s.mayHaveGapFrom(g.lastID):
		read = s.addedUpTo(g.lastID)
	}
	return int64(s.entriesAdded) - read, read != op.UnknownCount
}

func (g *group) probe() op.Result {
	res := resultOf(op.StreamResult{Delivery: &op.DeliveryState{Generation: g.s.stored.Generation(), Signals: g.s.signals}})
	from, to := g.undelivered()
	res.SetUndelivered(int64(to - from))
	return res
}

// pending is a pending entry.
type pending struct {
	id          op.StreamID
	owner       uint64 // the number of its consumer, or 0 if it is not stored yet
	deliveredAt int64
	deliveries  int64
}

// idleFor reports whether the entry's last delivery was at least millis before now.
func (p *pending) idleFor(millis, now int64) bool { return millis == 0 || now-p.deliveredAt >= millis }

// findPending returns the pending entry with an ID. If there is none, the result has only the ID.
func (g *group) findPending(id op.StreamID) (p pending, found bool) {
	row, found := g.s.groups.Get(g.rows(pendingByID).id(id))
	if !found {
		return pending{id: id}, false
	}
	return g.decodePending(id, row), true
}

func (g *group) decodePending(id op.StreamID, row collection.Row) pending {
	d := codec.NewDecoder(row.Value())
	p := pending{id, row.Number, d.Int(), d.Int()}
	g.s.checkRow(d.End() == nil)
	return p
}

// assign stores a pending entry under a new or the same owner.
func (g *group) assign(p pending, owner uint64) {
	if p.owner != owner {
		if p.owner != 0 {
			g.s.groups.Delete(g.ownedBy(p.owner).id(p.id))
		}
		g.s.groups.Put(g.ownedBy(owner).id(p.id), 0, nil)
	}
	g.s.groups.Put(g.rows(pendingByID).id(p.id), owner, encodeInts(p.deliveredAt, p.deliveries))
}

func (g *group) drop(p pending) {
	g.s.groups.Delete(g.rows(pendingByID).id(p.id))
	g.s.groups.Delete(g.ownedBy(p.owner).id(p.id))
}

func (s *stream) acknowledge(o *op.GroupAck) (res op.Result) {
	g := s.group(o.Group)
	if g == nil {
		return res
	}
	for _, id := range o.IDs {
		if p, found := g.findPending(id); found {
			g.drop(p)
			res.Int++
		}
	}
	return res
}

// pendingIn returns the pending entries with ranks in [from, to), whose rows have the given prefix.
// That is the group's prefix of pendingByID, or the prefix of one consumer.
func (g *group) pendingIn(p prefix, from, to int) (all []pending) {
	for row := range g.s.groups.Range(from, to, false) {
		id := g.s.idAfter(p, row.Key)
		if row.Number != 0 {
			all = append(all, g.decodePending(id, row))
			continue
		}
		owned, found := g.findPending(id)
		g.s.checkRow(found)
		all = append(all, owned)
	}
	return all
}
