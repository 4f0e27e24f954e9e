package importer

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"kahuna/client"
	"kahuna/internal/op"
)

// stream turns a stream of the source into the commands that rebuild it.
//
// XCLAIM creates a pending entry only for an entry that exists, and XADD only appends. So the entries
// and the pending entries of all groups are merged by ID. A pending entry whose entry is gone gets a
// placeholder, which the same transaction removes again.
type stream struct {
	name string
	info client.Reply // the reply to XINFO STREAM FULL
	// cursors has the unfinished lists, sorted by their next ID. At one ID, the entries come first.
	cursors []*cursor
	entries int // how many were added
}

// cursor is the position in the entries of a stream, or in the pending entries of one group.
type cursor struct {
	rank int // 0 for the entries, and 1 + its index for a group
	page []streamItem
	// read returns the items from an ID on. It is nil if page ends the list.
	read func(first op.StreamID) ([]streamItem, error)
}

// streamItem is an entry or a pending entry, with the command that creates it.
type streamItem struct {
	id      op.StreamID
	command []string
}

// field returns a field of a reply, or an empty reply if the source's version lacks it.
func field(r client.Reply, name string) client.Reply {
	return *cmp.Or(r.Field(name), &client.Reply{})
}

// part returns an element of a reply, or an empty reply.
func part(r client.Reply, i int) client.Reply {
	if i >= len(r.Parts) {
		return client.Reply{}
	}
	return r.Parts[i]
}

// parseID returns zero for a malformed ID, which the target then refuses.
func parseID(text string) (id op.StreamID) {
	milli, seq, _ := strings.Cut(text, "-")
	id.Milli, _ = strconv.ParseUint(milli, 10, 64)
	id.Seq, _ = strconv.ParseUint(seq, 10, 64)
	return id
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// newStream returns a stream whose cursors have only the lists in a reply to XINFO STREAM FULL.
func newStream(name string, info client.Reply) *stream {
	s := &stream{name: name, info: info}
	s.insert(&cursor{page: s.additions(field(info, "entries"))})
	for i, g := range s.groups() {
		s.insert(&cursor{rank: 1 + i, page: s.claims(g, field(g, "pending"), func(at int64) int64 { return at })})
	}
	return s
}

// rebuildStream returns the value of a small stream, from a reply to XINFO STREAM FULL with all lists.
func rebuildStream(k *key, info client.Reply) value {
	s := newStream(k.name, info)
	v := value{key: k}
	_ = s.rebuild(func(commands ...[]string) error { // Neither this function nor a cursor can fail.
		v.commands = append(v.commands, commands...)
		return nil
	})
	v.commands, v.items = k.withExpiry(v.commands), s.entries
	return v
}

func (s *stream) groups() []client.Reply { return field(s.info, "groups").Parts }

// additions converts a list of entries.
func (s *stream) additions(entries client.Reply) (all []streamItem) {
	for _, e := range entries.Parts {
		id := part(e, 0).Text
		all = append(all, streamItem{parseID(id), append([]string{"XADD", s.name, id}, texts(part(e, 1))...)})
	}
	return all
}

// claims converts a list of a group's pending entries. Each has an ID, a consumer, a number from which
// deliveredAt derives the time of its last delivery, and a delivery count.
func (s *stream) claims(group, pending client.Reply, deliveredAt func(int64) int64) (all []streamItem) {
	for _, p := range pending.Parts {
		id := part(p, 0).Text
		all = append(all, streamItem{parseID(id), []string{"XCLAIM", s.name, field(group, "name").Text, part(p, 1).Text, "0", id,
			"TIME", decimal(deliveredAt(part(p, 2).Int)), "RETRYCOUNT", decimal(part(p, 3).Int), "FORCE", "JUSTID"}})
	}
	return all
}

// insert adds a cursor to the merge, unless it is at its end.
func (s *stream) insert(c *cursor) {
	if len(c.page) == 0 {
		return
	}
	i, _ := slices.BinarySearchFunc(s.cursors, c, func(a, b *cursor) int {
		return cmp.Or(a.page[0].id.Compare(b.page[0].id), cmp.Compare(a.rank, b.rank))
	})
	s.cursors = slices.Insert(s.cursors, i, c)
}

// rebuild passes all commands to emit, in order. The commands of one call belong in one transaction.
func (s *stream) rebuild(emit func(commands ...[]string) error) error {
	// A group is the way to create a stream without an entry.
	create := [][]string{{"DEL", s.name}, {"XGROUP", "CREATE", s.name, "import", "0", "MKSTREAM"}, {"XGROUP", "DESTROY", s.name, "import"}}
	if err := emit(create...); err != nil {
		return err
	}
	for _, g := range s.groups() {
		for _, command := range s.createGroup(g) {
			if err := emit(command); err != nil {
				return err
			}
		}
	}
	for len(s.cursors) > 0 {
		commands, err := s.takeLowest()
		if err != nil {
			return err
		}
		if err := emit(commands...); err != nil {
			return err
		}
	}
	setID := []string{"XSETID", s.name, field(s.info, "last-generated-id").Text}
	if added := field(s.info, "entries-added"); added.Kind == ':' { // Redis before version 7 has no counters.
		setID = append(setID, "ENTRIESADDED", decimal(added.Int), "MAXDELETEDID", field(s.info, "max-deleted-entry-id").Text)
	}
	return emit(setID)
}

// createGroup returns the commands that create a group and its consumers.
func (s *stream) createGroup(g client.Reply) [][]string {
	name := field(g, "name").Text
	create := []string{"XGROUP", "CREATE", s.name, name, field(g, "last-delivered-id").Text}
	if read := field(g, "entries-read"); read.Kind == ':' {
		create = append(create, "ENTRIESREAD", decimal(read.Int))
	}
	commands := [][]string{create}
	for _, consumer := range field(g, "consumers").Parts {
		commands = append(commands, []string{"XGROUP", "CREATECONSUMER", s.name, name, field(consumer, "name").Text})
	}
	return commands
}

// takeLowest advances the cursors past the lowest ID, and returns the commands for that ID.
func (s *stream) takeLowest() (commands [][]string, err error) {
	id, hasEntry := s.cursors[0].page[0].id, s.cursors[0].rank == 0
	for len(s.cursors) > 0 && s.cursors[0].page[0].id == id {
		c := s.cursors[0]
		s.cursors = slices.Delete(s.cursors, 0, 1)
		commands = append(commands, c.page[0].command)
		c.page = c.page[1:]
		if len(c.page) == 0 && c.read != nil && id != op.MaxStreamID {
			c.page, err = c.read(id.Next())
			if err != nil {
				return nil, err
			}
		}
		s.insert(c)
	}
	if hasEntry {
		s.entries++
		return commands, nil
	}
	remove := []string{"XDEL", s.name, id.String()}
	if s.entries == 0 { // XDEL would set the highest deleted ID, which XSETID cannot reset to zero.
		remove = []string{"XTRIM", s.name, "MAXLEN", "0"}
	}
	return slices.Concat([][]string{{"XADD", s.name, id.String(), "", ""}}, commands, [][]string{remove}), nil
}
