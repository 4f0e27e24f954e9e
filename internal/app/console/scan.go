package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/internal/base/glob"
)

const (
	// pageRows is the number of rows of a list.
	pageRows = 50
	// searchTime is how long a page looks for rows before it offers to continue.
	searchTime = 500 * time.Millisecond
)

// search selects names.
type search struct {
	pattern string // the argument of MATCH, or ""
	// selects decides about the names that the server has matched with the pattern.
	selects func(name string) (bool, error)
}

// matcher returns a function that reports whether a name begins with prefix and then contains the
// parameter "q" in its displayed text.
func (r *request) matcher(prefix string) func(name string) bool {
	wanted := []byte(searchPattern(displayed(prefix), displayed(r.Param("q"))))
	return func(name string) bool { return len(wanted) == 0 || glob.Match(wanted, []byte(displayed(name))) }
}

// nameSearch returns the search for the names that matcher accepts.
func (r *request) nameSearch(prefix string) search {
	// An escape sequence can be a byte or literal text, so the server matches anything in its place.
	pattern, matches := searchPattern(prefix, anyEscape.ReplaceAllString(r.Param("q"), "*")), r.matcher(prefix)
	return search{pattern, func(name string) (bool, error) { return matches(name), nil }}
}

// scan returns a sorted page of the names that a command of the SCAN family finds, starting at the
// parameter "cursor". next is "" at the end.
func (r *request) scan(s search, command ...string) (names []string, next string, err error) {
	next = cmp.Or(r.Param("cursor"), "0")
	for began := time.Now(); len(names) < pageRows && time.Since(began) < searchTime; {
		args := append(slices.Clone(command), next, "COUNT", strconv.Itoa(pageRows-len(names)))
		if s.pattern != "" {
			args = append(args, "MATCH", s.pattern)
		}
		page, err := r.do(args...)
		if err != nil {
			return nil, "", err
		}
		for _, name := range page.at(1).texts() {
			selected, err := s.selects(name)
			if err != nil {
				return nil, "", err
			}
			if selected {
				names = append(names, name)
			}
		}
		if next = page.at(0).Text; next == "0" {
			next = ""
			break
		}
	}
	slices.Sort(names)
	return slices.Compact(names), next, nil
}

// listing is one page of locks, leases or sequences.
type listing[T any] struct {
	Rows []T
	Next string
	// Denied counts the names that the user may read, but not with the command that describes them.
	Denied int
}

// listPage finds names with scanCommand, and makes a row of each one's reply to infoCommand. It skips
// the names that have gone, and those for which no single selector of the user allows infoCommand.
func listPage[T any](r *request, s search, scanCommand, infoCommand string, row func(name string, info reply) T) (*listing[T], error) {
	r.AsOf, r.AsOfTime = "", time.Time{}
	names, next, err := r.scan(s, strings.Fields(scanCommand)...)
	list := &listing[T]{Next: next}
	if err != nil {
		return list, err
	}
	cmds := make([][]string, len(names))
	for i, name := range names {
		cmds[i] = append(strings.Fields(infoCommand), name)
	}
	replies, err := r.pipeline(cmds...)
	for i, info := range replies {
		switch err := info.err(); {
		case deniesName(err):
			list.Denied++
		case err != nil:
			return list, err
		case !info.Nil():
			list.Rows = append(list.Rows, row(names[i], info))
		}
	}
	return list, err
}

// searchPattern returns the pattern for names that begin with prefix and then contain search, in
// which * is a wildcard. It returns "" if all names match.
func searchPattern(prefix, search string) string {
	if prefix == "" && search == "" {
		return ""
	}
	parts := strings.Split(search, "*")
	for i, part := range parts {
		parts[i] = glob.Quote(part)
	}
	return glob.Quote(prefix) + "*" + strings.Join(parts, "*") + "*"
}
