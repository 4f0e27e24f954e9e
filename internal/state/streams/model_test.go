package streams

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// model is a stream in plain maps. Its IDs have no sequence part, and it stores each pending entry once.
type model struct {
	exists  bool
	now     int64
	last    uint64
	entries map[uint64]bool
	groups  map[string]*modelGroup
}

type modelGroup struct {
	last     uint64
	activeAt map[string]int64 // by consumer
	pending  map[uint64]modelPending
}

type modelPending struct {
	owner                   string
	deliveredAt, deliveries int64
}

// reply is the part of a result that the model predicts.
type reply struct {
	status  op.Status
	n       int64
	entries []string
	deleted []op.StreamID
	next    op.StreamID // of GroupAutoClaim
	created bool        // the operation has created its consumer
}

func fieldsOf(milli uint64) [][]byte { return [][]byte{[]byte("f"), fmt.Append(nil, "value ", milli)} }

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

func showEntry(milli uint64, withFields bool) string {
	if !withFields {
		return fmt.Sprintf("%d:", milli)
	}
	return fmt.Sprintf("%d:%s", milli, collection.AppendFlat(nil, fieldsOf(milli)...))
}

func showEntries(entries []op.StreamEntry) (all []string) {
	for _, e := range entries {
		all = append(all, fmt.Sprintf("%d:%s", e.ID.Milli, e.Fields))
	}
	return all
}

func (m *model) apply(o op.Op) (r reply) {
	switch o := o.(type) {
	case *op.StreamAdd:
		switch {
		case o.IfExists && !m.exists:
		case o.ID.Milli <= m.last:
			r.status = op.IDTooLow
		default:
			m.exists, m.last, m.entries[o.ID.Milli] = true, o.ID.Milli, true
		}
	case *op.StreamTrim:
		for _, milli := range sortedKeys(m.entries) {
			if o.Trim.By == op.TrimByID && milli < o.Trim.MinID.Milli || o.Trim.By == op.TrimByLength && len(m.entries) > int(o.Trim.MaxLen) {
				delete(m.entries, milli)
				r.n++
			}
		}
	case *op.StreamDelete:
		r.n = deleteIDs(m.entries, o.IDs)
	case *op.GroupCreate:
		r.status = m.createGroup(o)
	case *op.GroupDestroy:
		if !m.exists {
			r.status = op.NotFound
		}
		delete(m.groups, string(o.Group))
	case *op.GroupAck:
		if g := m.groups[string(o.Group)]; g != nil {
			r.n = deleteIDs(g.pending, o.IDs)
		}
	default:
		return m.applyInGroup(o)
	}
	return r
}

func deleteIDs[V any](from map[uint64]V, all []op.StreamID) int64 {
	before := len(from)
	for _, id := range all {
		delete(from, id.Milli)
	}
	return int64(before - len(from))
}

func (m *model) createGroup(o *op.GroupCreate) op.Status {
	switch {
	case !m.exists && !o.MakeStream:
		return op.NotFound
	case m.groups[string(o.Group)] != nil:
		return op.Exists
	}
	m.exists = true
	m.groups[string(o.Group)] = &modelGroup{m.position(o.ID, o.AtEnd), map[string]int64{}, map[uint64]modelPending{}}
	return op.OK
}

func (m *model) position(id op.StreamID, atEnd bool) uint64 {
	if atEnd {
		return m.last
	}
	return id.Milli
}

// namesOf returns the group of an operation, and its consumer if it has one.
func namesOf(o op.Op) (group, consumer []byte) {
	switch o := o.(type) {
	case *op.GroupSetID:
		return o.Group, nil
	case *op.ConsumerCreate:
		return o.Group, o.Consumer
	case *op.ConsumerDelete:
		return o.Group, o.Consumer
	case *op.GroupRead:
		return o.Group, o.Consumer
	case *op.GroupClaim:
		return o.Group, o.Consumer
	case *op.GroupAutoClaim:
		return o.Group, o.Consumer
	}
	panic(o)
}

func (m *model) applyInGroup(o op.Op) (r reply) {
	group, consumer := namesOf(o)
	g, name := m.groups[string(group)], string(consumer)
	switch {
	case !m.exists:
		return reply{status: op.NotFound}
	case g == nil:
		return reply{status: op.NoGroup}
	}
	switch o := o.(type) {
	case *op.GroupSetID:
		g.last = m.position(o.ID, o.AtEnd)
		return r
	case *op.ConsumerDelete:
		before := len(g.pending)
		maps.DeleteFunc(g.pending, func(_ uint64, p modelPending) bool { return p.owner == name })
		delete(g.activeAt, name)
		return reply{n: int64(before - len(g.pending))}
	}
	if _, known := g.activeAt[name]; !known {
		g.activeAt[name], r.created = -1, o.Kind() != op.KindConsumerCreate
	}
	switch o := o.(type) {
	case *op.GroupRead:
		m.read(g, o, &r)
	case *op.GroupClaim:
		m.claim(g, o, &r)
	case *op.GroupAutoClaim:
		m.autoClaim(g, o, &r)
	}
	return r
}

func (m *model) give(g *modelGroup, milli uint64, to []byte, deliveries int64) {
	g.pending[milli], g.activeAt[string(to)] = modelPending{string(to), m.now, deliveries}, m.now
}

func (m *model) read(g *modelGroup, o *op.GroupRead, r *reply) {
	if o.History {
		for _, milli := range sortedKeys(g.pending) {
			p := g.pending[milli]
			if p.owner != string(o.Consumer) || milli <= o.After.Milli || len(r.entries) == int(o.Count) {
				continue
			}
			r.entries = append(r.entries, showEntry(milli, m.entries[milli]))
			if m.entries[milli] {
				g.pending[milli] = modelPending{p.owner, m.now, p.deliveries + 1}
			}
		}
		return
	}
	for _, milli := range sortedKeys(m.entries) {
		switch {
		case milli <= g.last:
		case len(r.entries) == int(o.Count):
			r.n++
		default:
			g.last, r.entries = milli, append(r.entries, showEntry(milli, true))
			if !o.NoAck {
				m.give(g, milli, o.Consumer, 1)
			}
		}
	}
}

// claimed gives a consumer a pending entry, and counts the delivery unless justID is set.
func (m *model) claimed(g *modelGroup, milli uint64, to []byte, deliveries int64, justID bool, r *reply) {
	if !justID {
		deliveries++
	}
	m.give(g, milli, to, deliveries)
	r.entries = append(r.entries, showEntry(milli, !justID))
}

func (m *model) claim(g *modelGroup, o *op.GroupClaim, r *reply) {
	g.last = max(g.last, o.LastID.Milli)
	for _, id := range o.IDs {
		p, isPending := g.pending[id.Milli]
		switch {
		case !m.entries[id.Milli]:
			delete(g.pending, id.Milli)
		case isPending && m.now-p.deliveredAt >= o.MinIdle:
			m.claimed(g, id.Milli, o.Consumer, p.deliveries, o.JustID, r)
		case !isPending && o.Force:
			m.claimed(g, id.Milli, o.Consumer, 1, o.JustID, r)
		}
	}
}

func (m *model) autoClaim(g *modelGroup, o *op.GroupAutoClaim, r *reply) {
	examined := 0
	for _, milli := range sortedKeys(g.pending) {
		if milli < o.First.Milli {
			continue
		}
		if len(r.entries)+len(r.deleted) == int(o.Count) || examined == 10*int(o.Count) {
			r.next = id(int(milli))
			return
		}
		examined++
		switch p := g.pending[milli]; {
		case !m.entries[milli]:
			delete(g.pending, milli)
			r.deleted = append(r.deleted, id(int(milli)))
		case m.now-p.deliveredAt >= o.MinIdle:
			m.claimed(g, milli, o.Consumer, p.deliveries, o.JustID, r)
		}
	}
}

// describe returns the contents of the stream, and the number of rows that its groups need.
func (m *model) describe() (lines []string, rows int) {
	lines = append(lines, fmt.Sprint("last ", m.last))
	for _, milli := range sortedKeys(m.entries) {
		lines = append(lines, showEntry(milli, true))
	}
	for _, name := range sortedKeys(m.groups) {
		g := m.groups[name]
		rows += 1 + 2*len(g.activeAt) + 2*len(g.pending)
		pendingOf := func(owner string) (all []op.PendingEntry) {
			for _, milli := range sortedKeys(g.pending) {
				if p := g.pending[milli]; owner == "" || p.owner == owner {
					all = append(all, op.PendingEntry{ID: id(int(milli)), Consumer: []byte(p.owner), DeliveredAt: p.deliveredAt, Deliveries: p.deliveries})
				}
			}
			return all
		}
		lines = append(lines, fmt.Sprintln("group", name, g.last, len(g.pending), len(g.activeAt), pendingOf("")))
		for _, consumer := range sortedKeys(g.activeAt) {
			owned := pendingOf(consumer)
			lines = append(lines, fmt.Sprintln("consumer", consumer, g.activeAt[consumer], len(owned), owned))
		}
	}
	return lines, rows
}

// describe is model.describe for the stored stream.
func (v *memView) describe() (lines []string, rows int) {
	_, view := v.do(&op.StreamInfo{Key: key, Full: true, Count: op.NoLimit})
	lines = append([]string{fmt.Sprint("last ", view.ID.Milli)}, showEntries(view.Entries)...)
	if len(view.Entries) > 0 && view.Info.FirstID != view.Entries[0].ID || len(view.Entries) == 0 && !view.Info.FirstID.IsZero() {
		lines = append(lines, fmt.Sprint("wrong first ID ", view.Info.FirstID))
	}
	for _, g := range view.Groups {
		lines = append(lines, fmt.Sprintln("group", string(g.Name), g.LastID.Milli, g.PendingCount, g.ConsumerCount, g.Pending))
		var owners []op.ConsumerInfo
		for _, c := range g.Consumers {
			lines = append(lines, fmt.Sprintln("consumer", string(c.Name), c.ActiveAt, c.PendingCount, c.Pending))
			if c.PendingCount > 0 {
				owners = append(owners, op.ConsumerInfo{Name: c.Name, PendingCount: c.PendingCount})
			}
		}
		_, summary := v.do(&op.GroupSummary{Key: key, Group: g.Name})
		if got := summary.Groups[0].Consumers; fmt.Sprint(got) != fmt.Sprint(owners) {
			lines = append(lines, fmt.Sprint("wrong summary ", got))
		}
	}
	v.edit(func(s *stream) { rows = s.groups.Len() })
	return lines, rows
}

// randomOp returns an operation whose IDs are near the end of the model's stream.
func randomOp(rng *rand.Rand, m *model) op.Op {
	coin := func() bool { return rng.IntN(2) == 0 }
	near := func() op.StreamID { return id(max(int(m.last)+2-rng.IntN(12), 0)) }
	some := []op.StreamID{near(), near(), near()}
	group, consumer := []byte{"gh"[rng.IntN(2)]}, []byte{"abc"[rng.IntN(3)]}
	count, minIdle := 1+rng.Int64N(4), 10*rng.Int64N(8)
	switch n := rng.IntN(100); {
	case n < 20:
		milli := m.last + rng.Uint64N(3)
		return &op.StreamAdd{Key: key, Mode: op.ExplicitID, ID: id(int(milli)), Fields: fieldsOf(milli), IfExists: coin()}
	case n < 22:
		return &op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimBy(rng.IntN(3)), MaxLen: rng.Int64N(9), MinID: near()}}
	case n < 26:
		return &op.StreamDelete{Key: key, IDs: some[:2]}
	case n < 32:
		return &op.GroupCreate{Key: key, Group: group, ID: near(), AtEnd: coin(), MakeStream: coin()}
	case n < 33:
		return &op.GroupDestroy{Key: key, Group: group}
	case n < 41:
		return &op.GroupSetID{Key: key, Group: group, ID: near(), AtEnd: n == 33}
	case n < 43:
		return &op.ConsumerCreate{Key: key, Group: group, Consumer: consumer}
	case n < 48:
		return &op.ConsumerDelete{Key: key, Group: group, Consumer: consumer}
	case n < 75:
		return &op.GroupRead{Key: key, Group: group, Consumer: consumer, Count: count, NoAck: n < 52, History: n > 67, After: near()}
	case n < 82:
		return &op.GroupAck{Key: key, Group: group, IDs: some}
	case n < 91:
		return &op.GroupClaim{Key: key, Group: group, Consumer: consumer, MinIdle: minIdle, IDs: some, JustID: coin(), Force: coin(),
			DeliveredAt: -1, Deliveries: -1, LastID: near()}
	}
	return &op.GroupAutoClaim{Key: key, Group: group, Consumer: consumer, MinIdle: minIdle, First: near(), Count: count, JustID: coin()}
}

// compareWithModel runs random operations, and returns the first difference from the model. If tamper is
// not nil, it runs after each operation.
func compareWithModel(t *testing.T, seed uint64, tamper func(*stream)) error {
	rng, v := rand.New(rand.NewPCG(seed, 0)), newView(t)
	m := &model{entries: map[uint64]bool{}, groups: map[string]*modelGroup{}}
	for step := range 250 {
		v.now = v.now.Add(10)
		m.now, v.writes = v.now.UnixMilli(), 0
		o, existed := randomOp(rng, m), m.exists
		res, _, err := Run(v, o)
		view, viewErr := res.Stream()
		if err = cmp.Or(err, viewErr); err != nil {
			return fmt.Errorf("step %d, %T%+v: %w", step, o, o, err)
		}
		got := reply{status: res.Status, n: res.Int, entries: showEntries(view.Entries), deleted: view.Deleted,
			created: op.ExtraEvent(o, &res).Name == "xgroup-createconsumer"}
		if o.Kind() == op.KindGroupAutoClaim {
			got.next = view.ID
		}
		switch want := m.apply(o); {
		case fmt.Sprint(got) != fmt.Sprint(want):
			return fmt.Errorf("step %d, %T%+v: got %+v, want %+v", step, o, o, got, want)
		case res.Done != (v.writes > 0), res.Status != op.OK && (res.Done || res.Found), res.Status == op.OK && res.Found != existed:
			return fmt.Errorf("step %d, %T%+v: %d writes with the result %+v", step, o, o, v.writes, res)
		case m.exists != (len(v.rows) > 0):
			return fmt.Errorf("step %d, %T%+v: the stream has %d records", step, o, o, len(v.rows))
		case !m.exists:
			continue
		}
		if tamper != nil {
			v.edit(tamper)
		}
		lines, rows := v.describe()
		if want, wantRows := m.describe(); !slices.Equal(lines, want) || rows != wantRows {
			return fmt.Errorf("step %d, %T%+v: the stream has %d rows and\n%q, want %d and\n%q", step, o, o, rows, lines, wantRows, want)
		}
	}
	return nil
}

// The comparison includes the number of rows, so it finds a row that no reply shows yet.
func TestAgainstModel(t *testing.T) {
	for seed := range uint64(12) {
		if err := compareWithModel(t, seed, nil); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func TestModelFindsAStrayRow(t *testing.T) {
	stray := func(s *stream) { s.groups.Put(prefix(nil).number(1<<40), 0, nil) }
	if compareWithModel(t, 0, stray) == nil {
		t.Error("the comparison has passed")
	}
}
