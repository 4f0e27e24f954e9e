// Package streamcopy generates the commands that rebuild a stream with its IDs, groups and pending entries.
//
// XCLAIM creates a pending entry only for an entry that exists, and XADD only appends. So the entries
// and the pending entries of all groups are merged by ID. A pending entry whose entry is gone gets a
// placeholder, which the same transaction removes again.
package streamcopy

import (
	"cmp"
	"slices"
	"strconv"

	"kahuna/client"
	"kahuna/internal/op"
)

// Stream is the state of a stream. Its IDs and numbers are text, as in a command.
type Stream struct {
	Name, LastID string
	// EntriesAdded and MaxDeletedID are empty for Redis before version 7, which lacks them.
	EntriesAdded, MaxDeletedID string
	Groups                     []Group
	// Entries is the number of entries that Rebuild has added.
	Entries int
	// cursors has the unfinished lists, sorted by their next ID. At one ID, the entries come first.
	cursors []*cursor
}

// Group is a consumer group. EntriesRead is empty if it is unknown.
type Group struct {
	Name, LastDeliveredID, EntriesRead string
	Consumers                          []string
}

// Item is an entry or a pending entry, with the command that creates it.
type Item struct {
	ID      op.StreamID
	command []string
}

// Reader returns the next items of a list, which begin at or after an ID. It returns none at the end.
type Reader func(first op.StreamID) ([]Item, error)

// cursor is the position in the entries of a stream, or in a list of pending entries.
type cursor struct {
	rank int
	page []Item
	read Reader
}

// Describe converts a reply to XINFO STREAM FULL, without its entries and pending entries.
func Describe(name string, info *client.Reply) *Stream {
	s := &Stream{Name: name, LastID: text(info, "last-generated-id"),
		EntriesAdded: text(info, "entries-added"), MaxDeletedID: text(info, "max-deleted-entry-id")}
	for _, g := range list(info, "groups") {
		group := Group{Name: text(&g, "name"), LastDeliveredID: text(&g, "last-delivered-id"), EntriesRead: text(&g, "entries-read")}
		for _, consumer := range list(&g, "consumers") {
			group.Consumers = append(group.Consumers, text(&consumer, "name"))
		}
		s.Groups = append(s.Groups, group)
	}
	return s
}

func list(r *client.Reply, name string) []client.Reply {
	return cmp.Or(r.Field(name), &client.Reply{}).Parts
}

// text returns a field of a reply, or "" if it is missing or nil.
func text(r *client.Reply, name string) string {
	f := cmp.Or(r.Field(name), &client.Reply{})
	if f.Kind == ':' {
		return strconv.FormatInt(f.Int, 10)
	}
	return f.Text
}

// item gives a malformed ID the value zero. The target then refuses the command.
func item(id string, command []string) Item {
	parsed, _ := op.ParseStreamID(id)
	return Item{parsed, command}
}

// Entry returns an entry with its fields and values.
func (s *Stream) Entry(id string, pairs []string) Item {
	return item(id, append([]string{"XADD", s.Name, id}, pairs...))
}

// Pending returns a pending entry. deliveredAt is in Unix milliseconds.
func (s *Stream) Pending(group, consumer, id, deliveredAt, deliveries string) Item {
	return item(id, []string{"XCLAIM", s.Name, group, consumer, "0", id, "TIME", deliveredAt, "RETRYCOUNT", deliveries, "FORCE", "JUSTID"})
}

// Add adds a list that is sorted by ID. The entries have rank 0, and each list of pending entries has another positive
// rank. read is nil if page is the whole list.
func (s *Stream) Add(rank int, page []Item, read Reader) { s.insert(&cursor{rank, page, read}) }

// insert adds a cursor to the merge, unless it is at its end.
func (s *Stream) insert(c *cursor) {
	if len(c.page) == 0 {
		return
	}
	i, _ := slices.BinarySearchFunc(s.cursors, c, func(a, b *cursor) int {
		return cmp.Or(a.page[0].ID.Compare(b.page[0].ID), cmp.Compare(a.rank, b.rank))
	})
	s.cursors = slices.Insert(s.cursors, i, c)
}

// Rebuild passes all commands to emit, in order. The commands of one call belong in one transaction.
func (s *Stream) Rebuild(emit func(commands ...[]string) error) error {
	// A group is the way to create a stream without an entry.
	create := [][]string{{"DEL", s.Name}, {"XGROUP", "CREATE", s.Name, "import", "0", "MKSTREAM"}, {"XGROUP", "DESTROY", s.Name, "import"}}
	if err := emit(create...); err != nil {
		return err
	}
	for _, g := range s.Groups {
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
	setID := []string{"XSETID", s.Name, s.LastID}
	if s.EntriesAdded != "" {
		setID = append(setID, "ENTRIESADDED", s.EntriesAdded, "MAXDELETEDID", s.MaxDeletedID)
	}
	return emit(setID)
}

// createGroup returns the commands that create a group and its consumers.
func (s *Stream) createGroup(g Group) [][]string {
	create := []string{"XGROUP", "CREATE", s.Name, g.Name, g.LastDeliveredID}
	if g.EntriesRead != "" {
		create = append(create, "ENTRIESREAD", g.EntriesRead)
	}
	commands := [][]string{create}
	for _, consumer := range g.Consumers {
		commands = append(commands, []string{"XGROUP", "CREATECONSUMER", s.Name, g.Name, consumer})
	}
	return commands
}

// takeLowest advances the cursors past the lowest ID, and returns the commands for that ID.
func (s *Stream) takeLowest() (commands [][]string, err error) {
	id, hasEntry := s.cursors[0].page[0].ID, s.cursors[0].rank == 0
	for len(s.cursors) > 0 && s.cursors[0].page[0].ID == id {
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
		s.Entries++
		return commands, nil
	}
	remove := []string{"XDEL", s.Name, id.String()}
	if s.Entries == 0 { // XDEL would set the highest deleted ID, which XSETID cannot reset to zero.
		remove = []string{"XTRIM", s.Name, "MAXLEN", "0"}
	}
	return slices.Concat([][]string{{"XADD", s.Name, id.String(), "", ""}}, commands, [][]string{remove}), nil
}
