package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// stringPageBytes is how much of a string one page shows.
const stringPageBytes = 32 << 10

// valueType describes how to read the keys of one type.
type valueType struct {
	length      string // the command that returns the length
	unit, units string
	columns     []string
	read        func(r *request, key *keyRow, v *value) error
}

var valueTypes = map[string]valueType{
	"string": {"STRLEN", "byte", "bytes", nil, readString},
	"hash":   {"HLEN", "field", "fields", []string{"Field", "Value"}, scanElements("HSCAN", 2)},
	"list":   {"LLEN", "element", "elements", []string{"Index", "Element"}, readList},
	"set":    {"SCARD", "member", "members", []string{"Member"}, scanElements("SSCAN", 1)},
	"zset":   {"ZCARD", "member", "members", []string{"Member", "Score"}, readSortedSet},
	"stream": {"XLEN", "entry", "entries", nil, readStream},
}

// value is one page of a key's value: lines of text, the rows of a table, or a stream.
type value struct {
	Lines   []string
	Columns []string
	Rows    [][]string
	Stream  *stream
	More    bool
	// The parameters of the next page.
	Cursor string
	Skip   int
}

func readString(r *request, key *keyRow, v *value) error {
	from := r.number("skip")
	part, err := r.do("GETRANGE", key.Name, strconv.Itoa(from), strconv.Itoa(from+stringPageBytes-1))
	v.Lines, v.Skip = textLines(part.Text), from+stringPageBytes
	v.More = int64(v.Skip) < key.Length
	return err
}

// textLines splits a string into lines. A JSON object or array on one line is indented first.
func textLines(s string) []string {
	var indented bytes.Buffer
	// Indenting is quadratic in the depth of nesting.
	simple := strings.IndexAny(s, "{[") == 0 && !strings.Contains(s, "\n") && strings.Count(s, "[")+strings.Count(s, "{") <= 256
	if simple && json.Indent(&indented, []byte(s), "", "  ") == nil && indented.Len() < 2*stringPageBytes {
		s = indented.String()
	}
	return strings.Split(s, "\n")
}

// readRange reads a page by rank, and calls row for each element.
func readRange(r *request, key *keyRow, v *value, command []string, row func(rank int, element reply) []string) error {
	from := r.number("skip")
	args := append([]string{command[0], key.Name, strconv.Itoa(from), strconv.Itoa(from + pageRows - 1)}, command[1:]...)
	elements, err := r.do(args...)
	for i, e := range elements.list() {
		v.Rows = append(v.Rows, row(from+i, e))
	}
	v.Skip = from + pageRows
	v.More = int64(v.Skip) < key.Length
	return err
}

func readList(r *request, key *keyRow, v *value) error {
	return readRange(r, key, v, []string{"LRANGE"}, func(rank int, e reply) []string { return []string{strconv.Itoa(rank), e.Text} })
}

func readSortedSet(r *request, key *keyRow, v *value) error {
	return readRange(r, key, v, []string{"ZRANGE", "WITHSCORES"}, func(_ int, e reply) []string { return e.texts() })
}

// scanElements reads with HSCAN or SSCAN, whose elements have width parts. These commands may return
// far more than COUNT, so a position is a cursor and a number of elements to skip in its reply.
func scanElements(command string, width int) func(*request, *keyRow, *value) error {
	return func(r *request, key *keyRow, v *value) error {
		cursor, skip := cmp.Or(r.Param("cursor"), "0"), r.number("skip")
		page, err := r.do(command, key.Name, cursor, "COUNT", strconv.Itoa(pageRows))
		parts := page.at(1).texts()
		for i := skip * width; i+width <= len(parts) && len(v.Rows) < pageRows; i += width {
			v.Rows = append(v.Rows, parts[i:i+width])
		}
		if (skip+pageRows)*width < len(parts) {
			v.More, v.Cursor, v.Skip = true, cursor, skip+pageRows
		} else if next := page.at(0).Text; next != "0" {
			v.More, v.Cursor = true, next
		}
		return err
	}
}

// wholeLines converts a value of any type, as KGET and KHISTORY return it, to lines of text.
func wholeLines(whole reply) (lines []string) {
	switch whole.Kind {
	case '_':
		return nil
	case '%':
		for i := 0; i+1 < len(whole.Parts); i += 2 {
			lines = append(lines, fmt.Sprintf("%s: %s", whole.at(i).Text, whole.at(i+1).Text))
		}
	case '*', '~':
		for _, e := range whole.list() {
			lines = append(lines, elementLine(e))
		}
	default:
		return textLines(whole.Text)
	}
	return lines
}

// elementLine formats a string, a member with its score, or an entry of a stream.
func elementLine(e reply) string {
	fields := e.at(1).texts()
	if len(fields) == 0 {
		return e.Text + strings.Join(e.texts(), ": ")
	}
	line := []string{e.at(0).Text}
	for pair := range slices.Chunk(fields, 2) {
		line = append(line, strings.Join(pair, "="))
	}
	return strings.Join(line, " ")
}
