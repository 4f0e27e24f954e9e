package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// pageBytes is how much of a string one page shows. A page of elements is never cut, and ends once it has eight times that.
const pageBytes = 32 << 10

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

// value is one page of a key's value: text, the rows of a table, or a stream.
type value struct {
	Text    string
	Columns []string
	Rows    [][]string
	Stream  *stream
	More    bool
	// The parameters of the next page.
	Cursor string
	Skip   int
	// If a text has several pages, First and Last are the positions of this page's bytes, counted
	// from 1, and Previous is the parameter "skip" of the page before.
	First, Last, Previous int
}

func readString(r *request, key *keyRow, v *value) error {
	skip := r.number("skip")
	offset := max(skip-utf8.UTFMax, 0)
	part, err := r.do("GETRANGE", key.Name, strconv.Itoa(offset), strconv.Itoa(skip+pageBytes))
	v.setText(part.Text, offset, skip)
	return err
}

// setText sets the page to the pageBytes of a text that follow skip. Both ends move back to the start
// of a character. part is the text from offset on.
func (v *value) setText(part string, offset, skip int) {
	from, to := len(head(part, skip-offset)), len(head(part, skip-offset+pageBytes))
	v.Text, v.Skip, v.More = indent(part[from:to]), skip+pageBytes, to < len(part)
	if paged := skip > 0 || v.More; paged && from < to {
		v.First, v.Last, v.Previous = offset+from+1, offset+to, max(skip-pageBytes, 0)
	}
}

// indent indents a JSON object or array on one line, and returns all other text unchanged.
func indent(s string) string {
	var indented bytes.Buffer
	// Indenting is quadratic in the depth of nesting.
	simple := strings.IndexAny(s, "{[") == 0 && !strings.Contains(s, "\n") && strings.Count(s, "[")+strings.Count(s, "{") <= 256
	if simple && json.Indent(&indented, []byte(s), "", "  ") == nil && indented.Len() < 2*pageBytes {
		return indented.String()
	}
	return s
}

// fitting returns the rows that fit on a page, and at least the first.
func fitting(rows [][]string) [][]string {
	room := 8 * pageBytes
	for i, row := range rows {
		if i == pageRows || room <= 0 {
			return rows[:i]
		}
		for _, cell := range row {
			room -= len(cell)
		}
	}
	return rows
}

// readRange reads a page by rank, and calls row for each element.
func readRange(r *request, key *keyRow, v *value, command []string, row func(rank int, element reply) []string) error {
	from := r.number("skip")
	args := append([]string{command[0], key.Name, strconv.Itoa(from), strconv.Itoa(from + pageRows - 1)}, command[1:]...)
	elements, err := r.do(args...)
	for i, e := range elements.list() {
		v.Rows = append(v.Rows, row(from+i, e))
	}
	v.Rows = fitting(v.Rows)
	v.Skip = from + len(v.Rows)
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
		rows := slices.Collect(slices.Chunk(page.at(1).texts(), width))
		v.Rows = fitting(rows[min(skip, len(rows)):])
		if end := skip + len(v.Rows); end < len(rows) {
			v.More, v.Cursor, v.Skip = true, cursor, end
		} else if next := page.at(0).Text; next != "0" {
			v.More, v.Cursor = true, next
		}
		return err
	}
}

// wholeText converts a value of any type, as KGET and KHISTORY return it, to text. A collection has one
// line for each element. Different values of one type have different texts.
func wholeText(whole reply) string {
	var lines []string
	switch whole.Kind {
	case '%':
		lines = pairs(whole, ": ", "\n")
	case '*', '~':
		for _, e := range whole.list() {
			words := append([]string{e.at(0).Text}, pairs(e.at(1), "=", " ")...) // of a stream's entry
			lines = append(lines, cmp.Or(strings.Join(words, " "), quote(e.Text)))
		}
	default:
		return whole.Text
	}
	return strings.Join(lines, "\n")
}

// pairs joins each field of a reply with its value. end is the text that will follow a pair.
func pairs(fields reply, separator, end string) (all []string) {
	for pair := range slices.Chunk(fields.texts(), 2) {
		all = append(all, quote(pair[0], separator, end)+separator+quote(pair[len(pair)-1], end))
	}
	return all
}

// quote puts an element in quotes if its bounds would otherwise be unclear.
func quote(element string, separators ...string) string {
	contains := func(separator string) bool { return strings.Contains(element, separator) }
	if strings.HasPrefix(element, `"`) || contains("\n") || slices.ContainsFunc(separators, contains) {
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`).Replace(element) + `"`
	}
	return element
}

// typeOf returns the type of a value as KHISTORY returns it. Only a stream can be empty.
func typeOf(whole reply) string {
	switch {
	case whole.Kind == '%' && whole.at(1).Kind == ',':
		return "zset"
	case whole.Kind == '*' && whole.at(0).Kind != '$':
		return "stream"
	}
	return map[byte]string{'$': "string", '%': "hash", '*': "list", '~': "set"}[whole.Kind]
}
