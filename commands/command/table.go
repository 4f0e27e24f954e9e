package command

import (
	"cmp"
	"slices"
	"strings"

	"kahuna/internal/op"
	"kahuna/internal/redis/stats"
)

// Row is a row of the command table.
//
// Arity includes the command name; a negative value means "at least". FirstKey, LastKey and Step
// give the key positions as in Redis: FirstKey is 0 if there are no keys, and a negative LastKey
// counts from the end.
type Row struct {
	Name       string // in lower case
	Arity      int
	Flags      string // the flags of Redis's COMMAND, separated by spaces
	FirstKey   int
	LastKey    int
	Step       int
	NumKeysAt  int      // position of the numkeys argument, or 0; FirstKey is then 0 or a destination
	StreamsAt  int      // first possible position of the keyword STREAMS, which the keys follow; or 0
	KeySpace   op.Space // the namespace of the command's keys; 0 means op.SpaceKey
	Access     string   // the flags of the key specifications, as in COMMAND
	Categories string   // ACL categories that do not follow from Flags
	Group      string
	Syntax     string // the arguments, for COMMAND DOCS and the reference; see parseSyntax
	Summary    string
	Since      string // the Redis version that added the command; "" if Redis lacks it
	Complexity string
	MinVersion op.ClusterVersion // the cluster version that the command requires; not for direct commands
	Audit      AuditFunc         // if set, calls go to the audit log; not for direct or blocking commands
	Sub        []Row             // the subcommands of a container such as CLIENT

	Parse  func(p *Parser) Request
	Direct func(Host) // replaces Parse; acts on the session at once, even inside MULTI
	// OptionKey returns the index of a key that follows an option, or 0.
	OptionKey func(args [][]byte) int
	Parent    string
	ACL       Access
	HasKeys   bool // the command has key arguments, so it can be redirected
	Stats     *stats.Counter
}

// Linear returns the complexity of a command whose work is proportional to the number of items.
func Linear(items string) string { return "O(N) where N is the number of " + items }

// Keyed sets the key positions and access flags of rows.
func Keyed(first, last, step int, access string, rows ...Row) []Row {
	for i := range rows {
		rows[i].FirstKey, rows[i].LastKey, rows[i].Step, rows[i].Access = first, last, step, access
	}
	return rows
}

// Table is the command table.
type Table struct {
	byName map[string]*Row
	Rows   []*Row
}

// NewTable returns the table of the given rows.
func NewTable(rows []Row) *Table {
	t := &Table{byName: map[string]*Row{}}
	for i := range rows {
		t.add(&rows[i])
	}
	slices.SortFunc(t.Rows, func(a, b *Row) int { return strings.Compare(a.Name, b.Name) })
	return t
}

func (t *Table) add(c *Row) {
	for i := range c.Sub {
		sub := &c.Sub[i]
		sub.Parent = c.Name
		sub.HasKeys = sub.FirstKey > 0 || sub.NumKeysAt > 0
		sub.Group = cmp.Or(sub.Group, c.Group)
		sub.Categories = cmp.Or(sub.Categories, c.Categories)
		sub.Flags = cmp.Or(sub.Flags, c.Flags)
		sub.Complexity = cmp.Or(sub.Complexity, "O(1)")
	}
	if c.IsContainer() {
		c.Complexity = "That of the subcommand"
	}
	c.Complexity = cmp.Or(c.Complexity, "O(1)")
	c.HasKeys = c.FirstKey > 0 || c.NumKeysAt > 0 || c.StreamsAt > 0
	t.byName[c.Name] = c
	t.Rows = append(t.Rows, c)
}

// Each calls fn for every command in name order, each followed by its subcommands.
func (t *Table) Each(fn func(row *Row)) {
	for _, row := range t.Rows {
		fn(row)
		for i := range row.Sub {
			fn(&row.Sub[i])
		}
	}
}

// Find returns the row for name, or nil. It does not allocate.
func (t *Table) Find(name []byte) *Row {
	var buf [32]byte
	if len(name) > len(buf) {
		return nil
	}
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		buf[i] = c
	}
	return t.byName[string(buf[:len(name)])]
}

// FindSub returns the row of a subcommand, or nil.
func (c *Row) FindSub(name []byte) *Row {
	word := Lower(name)
	for i := range c.Sub {
		if c.Sub[i].Name == word {
			return &c.Sub[i]
		}
	}
	return nil
}

// FullName returns the name used in errors and statistics, such as "get" or "client|id".
func (c *Row) FullName() string {
	if c.Parent == "" {
		return c.Name
	}
	return c.Parent + "|" + c.Name
}

// Words returns the number of words in the command's name.
func (c *Row) Words() int {
	if c.Parent == "" {
		return 1
	}
	return 2
}

// AcceptsArgCount reports whether n arguments, including the command name, satisfy the arity.
func (c *Row) AcceptsArgCount(n int) bool {
	return c.Arity >= 0 && n == c.Arity || c.Arity < 0 && n >= -c.Arity
}

func (c *Row) Has(flag string) bool {
	for f := range strings.SplitSeq(c.Flags, " ") {
		if f == flag {
			return true
		}
	}
	return false
}

// KeyPositions returns the indexes of the keys in a command line of valid arity: every step-th from
// first to last. It omits a destination before numkeys and the key of an option. The range is empty if
// numkeys is invalid; the parser rejects that command later.
func (c *Row) KeyPositions(args [][]byte) (first, last, step int) {
	switch {
	case c.NumKeysAt > 0:
		n, _ := KeyCount(args[c.NumKeysAt], len(args)-c.NumKeysAt-1)
		return c.NumKeysAt + 1, c.NumKeysAt + n, 1
	case c.StreamsAt > 0:
		first, last = streamKeys(args)
		return first, last, 1
	case c.FirstKey == 0:
		return 1, 0, 1
	}
	last = c.LastKey
	if last < 0 {
		last += len(args)
	}
	return c.FirstKey, min(last, len(args)-1), c.Step
}

// KeyIndexes returns the indexes of the keys in args.
func (c *Row) KeyIndexes(args [][]byte) []int { return c.appendKeyIndexes(nil, args) }

func (c *Row) appendKeyIndexes(at []int, args [][]byte) []int {
	if c.NumKeysAt > 0 && c.FirstKey > 0 {
		at = append(at, c.FirstKey)
	}
	first, last, step := c.KeyPositions(args)
	for i := first; i <= last; i += step {
		at = append(at, i)
	}
	if c.OptionKey != nil && c.OptionKey(args) > 0 {
		at = append(at, c.OptionKey(args))
	}
	return at
}

// FindLine returns the row of the command or subcommand in a command line, or nil.
func (t *Table) FindLine(args [][]byte) *Row {
	row := t.Find(args[0])
	if row != nil && len(row.Sub) > 0 && len(args) > 1 {
		return row.FindSub(args[1])
	}
	return row
}

// Resolve returns the row for a command line of valid arity, or an error reply.
func (t *Table) Resolve(args [][]byte) (row *Row, err string) {
	row = t.FindLine(args)
	switch {
	case row == nil && t.Find(args[0]) == nil:
		return nil, unknownCommand(args)
	case row == nil:
		return nil, unknownSubcommand(string(args[0]), args[1])
	case !row.AcceptsArgCount(len(args)):
		row.Stats.Reject()
		return nil, wrongArity(row.FullName())
	}
	return row, ""
}

// Grouped sets the group of rows, and the ACL category of those that have none.
func Grouped(group, category string, rows []Row) []Row {
	for i := range rows {
		rows[i].Group = group
		rows[i].Categories = cmp.Or(rows[i].Categories, category)
	}
	return rows
}

// KeyCount parses numkeys and checks it against the number of remaining arguments.
func KeyCount(a []byte, rest int) (n int, err string) {
	v, ok := ParseInt(a)
	switch {
	case !ok:
		return 0, ErrNotInteger
	case v < 0:
		return 0, errKeysMinus
	case v > int64(rest):
		return 0, errKeysMany
	}
	return int(v), ""
}

// Publishes reports whether the command sends messages. Redis treats that as a write, and a
// read-only script has no commit at which to send them.
func (c *Row) Publishes() bool { return c.Name == "publish" || c.Name == "spublish" }

// RunsAnywhere reports whether the command does the same on every node and for every connection.
func (c *Row) RunsAnywhere() bool {
	switch c.Name {
	case "select", "time", "ping", "echo":
		return true
	}
	return c.HasKeys && c.Direct == nil && c.Audit == nil
}

// AuditFunc selects the arguments of a command for the audit log. It may change args. After a
// failure, a secret can be in any position, because the command line may be malformed.
type AuditFunc func(args []string, failed bool) []string

// AuditArgs logs all arguments. It is for commands that take no secrets.
func AuditArgs(args []string, _ bool) []string { return args }
