package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// entryFieldsShown limits the fields that the page shows of one entry.
const entryFieldsShown = 30

// stream is one page of a stream's entries and one of its consumer groups.
type stream struct {
	Entries    []streamEntry // newest first
	Groups     section[[]reply]
	MoreGroups int // the parameter "groups" of the next page of groups, or 0
}

type streamEntry struct {
	ID     string
	Time   time.Time  // zero if the ID does not look like a time
	Fields [][]string // pairs of a field and its value
	Hidden int        // the number of further fields
}

// readStream reads the entries from the ID in the parameter "cursor" downwards.
func readStream(r *request, key *keyRow, v *value) error {
	page, err := r.do("XREVRANGE", key.Name, cmp.Or(r.Param("cursor"), "+"), "-", "COUNT", strconv.Itoa(pageRows+1))
	s := &stream{}
	v.Stream = s
	for _, e := range firstN(page.list(), pageRows) {
		s.Entries = append(s.Entries, newStreamEntry(e))
	}
	v.Cursor = page.at(pageRows).at(0).Text
	v.More = v.Cursor != ""

	s.Groups = load(r, reply.list, "XINFO", "GROUPS", key.Name)
	all := s.Groups.Value
	skip := min(r.number("groups"), len(all))
	s.Groups.Value = firstN(all[skip:], pageRows)
	if skip+pageRows < len(all) {
		s.MoreGroups = skip + pageRows
	}
	return err
}

func newStreamEntry(r reply) streamEntry {
	fields := slices.Collect(slices.Chunk(r.at(1).texts(), 2))
	e := streamEntry{ID: r.at(0).Text, Fields: firstN(fields, entryFieldsShown), Hidden: max(len(fields)-entryFieldsShown, 0)}
	// Generated IDs have 13 digits from the year 2001 to 2286.
	if digits, _, _ := strings.Cut(e.ID, "-"); len(digits) == 13 {
		milli, _ := strconv.ParseInt(digits, 10, 64)
		e.Time = time.UnixMilli(milli)
	}
	return e
}
