package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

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
}

// readStream reads the entries from the ID in the parameter "cursor" downwards.
func readStream(r *request, key *keyRow, v *value) error {
	page, err := r.do("XREVRANGE", key.Name, cmp.Or(r.Param("cursor"), "+"), "-", "COUNT", strconv.Itoa(pageRows+1))
	s := &stream{}
	v.Stream = s
	var rows [][]string
	for _, e := range page.list() {
		rows = append(rows, e.at(1).texts())
	}
	for i := range fitting(rows) {
		s.Entries = append(s.Entries, newStreamEntry(page.at(i)))
	}
	v.Cursor = page.at(len(s.Entries)).at(0).Text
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
	e := streamEntry{ID: r.at(0).Text, Fields: slices.Collect(slices.Chunk(r.at(1).texts(), 2))}
	// Generated IDs have 13 digits from the year 2001 to 2286.
	if digits, _, _ := strings.Cut(e.ID, "-"); len(digits) == 13 {
		milli, _ := strconv.ParseInt(digits, 10, 64)
		e.Time = time.UnixMilli(milli)
	}
	return e
}
