package streams

import (
	"bytes"
	"slices"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

func (s *stream) describe(o *op.StreamInfo) op.Result {
	n := s.entries.Len()
	view := op.StreamResult{ID: s.lastID, Info: &op.StreamCounters{
		FirstID: s.firstID, MaxDeleted: s.maxDeleted, EntriesAdded: int64(s.entriesAdded), Groups: groupsByName.count(s.groups),
	}}
	if n > 0 {
		view.Info.Blocks = int64(s.entries.At(n-1).Number - s.entries.At(0).Number + 1)
	}
	switch {
	case o.Full:
		view.Entries = s.entriesIn(0, atMost(o.Count, n))
		for _, g := range s.allGroups() {
			info := g.info()
			info.Pending = g.firstPending(g.rows(pendingByID), o.Count)
			info.Consumers = g.describeConsumers(o.Count)
			view.Groups = append(view.Groups, info)
		}
	case n > 0:
		view.Entries = append(s.entriesIn(0, 1), s.entriesIn(n-1, n)...)
	}
	res := resultOf(view)
	res.SetCollection(op.CollectionResult{Len: int64(n)})
	return res
}

func (s *stream) allGroups() (all []*group) {
	from, to := groupsByName.ranks(s.groups)
	for row := range s.groups.Range(from, to, false) {
		all = append(all, s.decodeGroup(row))
	}
	return all
}

func (s *stream) listGroups() op.Result {
	var view op.StreamResult
	for _, g := range s.allGroups() {
		view.Groups = append(view.Groups, g.info())
	}
	return resultOf(view)
}

// info describes the group without its lists.
func (g *group) info() op.GroupInfo {
	lag, hasLag := g.lag()
	return op.GroupInfo{Name: g.name, LastID: g.lastID, EntriesRead: g.entriesRead, Lag: lag, HasLag: hasLag,
		PendingCount: g.rows(pendingByID).count(g.s.groups), ConsumerCount: g.rows(consumerByName).count(g.s.groups)}
}

// describeConsumers describes all consumers, each with its first count pending entries.
func (g *group) describeConsumers(count int64) (all []op.ConsumerInfo) {
	from, to := g.rows(consumerByName).ranks(g.s.groups)
	for row := range g.s.groups.Range(from, to, false) {
		c := g.decodeConsumer(row)
		owned := g.ownedBy(c.number)
		all = append(all, op.ConsumerInfo{Name: c.name, SeenAt: min(c.seenAt, g.s.now), ActiveAt: c.activeAt,
			PendingCount: owned.count(g.s.groups), Pending: g.firstPending(owned, count)})
	}
	return all
}

func (g *group) listConsumers() op.Result {
	return resultOf(op.StreamResult{Now: g.s.now, Groups: []op.GroupInfo{{Name: g.name, Consumers: g.describeConsumers(0)}}})
}

// firstPending describes the first count pending entries whose rows have a prefix.
func (g *group) firstPending(p prefix, count int64) []op.PendingEntry {
	from, to := p.ranks(g.s.groups)
	return g.describePending(g.pendingIn(p, from, from+atMost(count, to-from)))
}

func (g *group) describePending(list []pending) (all []op.PendingEntry) {
	names := map[uint64][]byte{}
	for _, p := range list {
		name, known := names[p.owner]
		if !known {
			name = g.consumerName(p.owner)
			names[p.owner] = name
		}
		all = append(all, op.PendingEntry{ID: p.id, Consumer: name, DeliveredAt: p.deliveredAt, Deliveries: p.deliveries})
	}
	return all
}

// filterChunk is the fewest pending entries that listPending reads at a time if it filters them.
const filterChunk = 64

func (g *group) listPending(o *op.GroupPending) op.Result {
	rows := g.rows(pendingByID)
	if o.OfConsumer {
		c := g.consumer(o.Consumer)
		if c == nil {
			return op.Result{}
		}
		rows = g.ownedBy(c.number)
	}
	from, to := rows.between(g.s.groups, o.First, o.Last)
	count := atMost(o.Count, to-from)
	chunk := count
	if o.MinIdle != 0 {
		chunk = max(count, filterChunk)
	}
	var found []pending
	for ; from < to && len(found) < count; from += chunk {
		for _, p := range g.pendingIn(rows, from, min(from+chunk, to)) {
			if len(found) < count && p.idleFor(o.MinIdle, g.s.now) {
				found = append(found, p)
			}
		}
	}
	return resultOf(op.StreamResult{Now: g.s.now, Pending: g.describePending(found)})
}

// summarize seeks from one owner to the next, so consumers without pending entries cost nothing.
func (g *group) summarize() op.Result {
	table, byID, byOwner := g.s.groups, g.rows(pendingByID), g.rows(pendingByOwner)
	first, end := byID.ranks(table)
	info := op.GroupInfo{Name: g.name, PendingCount: int64(end - first)}
	if first < end {
		info.Pending = g.describePending(append(g.pendingIn(byID, first, first+1), g.pendingIn(byID, end-1, end)...))
	}
	for from, to := byOwner.ranks(table); from < to; {
		owner := readOrdered(codec.NewDecoder(table.At(from).Key[len(byOwner):]))
		next := table.Seek(g.ownedBy(owner).end())
		g.s.checkRow(next > from)
		info.Consumers = append(info.Consumers, op.ConsumerInfo{Name: g.consumerName(owner), PendingCount: int64(next - from)})
		from = next
	}
	slices.SortFunc(info.Consumers, func(a, b op.ConsumerInfo) int { return bytes.Compare(a.Name, b.Name) })
	return resultOf(op.StreamResult{Groups: []op.GroupInfo{info}})
}
