package commands

import (
	"cmp"
	"slices"
	"strings"

	"kahuna/internal/op"
	"kahuna/internal/redis/stats"
)

// Command is a row of the command table.
//
// Arity includes the command name; a negative value means "at least". FirstKey, LastKey and Step
// give the key positions as in Redis: FirstKey is 0 if there are no keys, and a negative LastKey
// counts from the end.
type Command struct {
	Name       string // in lower case
	Arity      int
	Flags      string // the flags of Redis's COMMAND, separated by spaces
	FirstKey   int
	LastKey    int
	Step       int
	NumKeysAt  int      // position of the numkeys argument, or 0; FirstKey is then 0 or a destination
	KeySpace   op.Space // the namespace of the command's keys; 0 means op.SpaceKey
	Access     string   // the flags of the key specifications, as in COMMAND
	Categories string   // ACL categories that do not follow from Flags
	Group      string
	Syntax     string // the arguments, for COMMAND DOCS and the reference; see parseSyntax
	Summary    string
	Since      string // the Redis version that added the command; "" if Redis lacks it
	Complexity string
	MinVersion op.ClusterVersion // the cluster version that the command requires; not for direct commands
	Audit      auditFunc         // if set, calls go to the audit log; not for direct or blocking commands
	Sub        []Command         // the subcommands of a container such as CLIENT

	parse  func(p *parser) request
	direct func(s *Session, x *execution) // replaces parse; acts on the session at once, even inside MULTI
	// optionKey returns the index of a key that follows an option, or 0.
	optionKey func(args [][]byte) int
	parent    string
	access    access
	hasKeys   bool // the command has key arguments, so it can be redirected
	stats     *stats.Counter
}

// linear returns the complexity of a command whose work is proportional to the number of items.
func linear(items string) string { return "O(N) where N is the number of " + items }

// keyed sets the key positions and access flags of rows.
func keyed(first, last, step int, access string, rows ...Command) []Command {
	for i := range rows {
		rows[i].FirstKey, rows[i].LastKey, rows[i].Step, rows[i].Access = first, last, step, access
	}
	return rows
}

// table is the command table.
type table struct {
	byName map[string]*Command
	sorted []*Command
}

func newTable() *table {
	t := &table{byName: map[string]*Command{}}
	for _, rows := range [][]Command{
		lockRows(), leaseRows(), keyRows(), changeRows(), scanRows(), sequenceRows(), stringRows(), counterRows(), hashRows(), listRows(),
		setRows(), sortedSetRows(), sortRows(), genericRows(), keyspaceRows(),
		expiryRows(), transactionRows(), beginRows(), snapshotRows(), connectionRows(), serverRows(), scriptingRows(),
		pubsubRows(),
		objectRows(), databaseRows(), clusterRows(),
	} {
		for i := range rows {
			t.add(&rows[i])
		}
	}
	slices.SortFunc(t.sorted, func(a, b *Command) int { return strings.Compare(a.Name, b.Name) })
	return t
}

func (t *table) add(c *Command) {
	for i := range c.Sub {
		sub := &c.Sub[i]
		sub.parent = c.Name
		sub.hasKeys = sub.FirstKey > 0 || sub.NumKeysAt > 0
		sub.Group = cmp.Or(sub.Group, c.Group)
		sub.Categories = cmp.Or(sub.Categories, c.Categories)
		sub.Flags = cmp.Or(sub.Flags, c.Flags)
		sub.Complexity = cmp.Or(sub.Complexity, "O(1)")
	}
	if c.isContainer() {
		c.Complexity = "That of the subcommand"
	}
	c.Complexity = cmp.Or(c.Complexity, "O(1)")
	c.hasKeys = c.FirstKey > 0 || c.NumKeysAt > 0
	t.byName[c.Name] = c
	t.sorted = append(t.sorted, c)
}

// each calls fn for every command in name order, each followed by its subcommands.
func (t *table) each(fn func(row *Command)) {
	for _, row := range t.sorted {
		fn(row)
		for i := range row.Sub {
			fn(&row.Sub[i])
		}
	}
}

// find returns the row for name, or nil. It does not allocate.
func (t *table) find(name []byte) *Command {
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

// sub returns the row of a subcommand, or nil.
func (c *Command) sub(name []byte) *Command {
	word := lower(name)
	for i := range c.Sub {
		if c.Sub[i].Name == word {
			return &c.Sub[i]
		}
	}
	return nil
}

// fullName returns the name used in errors and statistics, such as "get" or "client|id".
func (c *Command) fullName() string {
	if c.parent == "" {
		return c.Name
	}
	return c.parent + "|" + c.Name
}

// words returns the number of words in the command's name.
func (c *Command) words() int {
	if c.parent == "" {
		return 1
	}
	return 2
}

// acceptsArgCount reports whether n arguments, including the command name, satisfy the arity.
func (c *Command) acceptsArgCount(n int) bool {
	return c.Arity >= 0 && n == c.Arity || c.Arity < 0 && n >= -c.Arity
}

func (c *Command) has(flag string) bool {
	for f := range strings.SplitSeq(c.Flags, " ") {
		if f == flag {
			return true
		}
	}
	return false
}

// keyPositions returns the indexes of the keys in a command line of valid arity, apart from
// otherKeys: every step-th from first to last. The range is empty if numkeys is invalid; the parser
// rejects that command later.
func (c *Command) keyPositions(args [][]byte) (first, last, step int) {
	switch {
	case c.NumKeysAt > 0:
		n, _ := keyCount(args[c.NumKeysAt], len(args)-c.NumKeysAt-1)
		return c.NumKeysAt + 1, c.NumKeysAt + n, 1
	case c.FirstKey == 0:
		return 1, 0, 1
	}
	last = c.LastKey
	if last < 0 {
		last += len(args)
	}
	return c.FirstKey, min(last, len(args)-1), c.Step
}

// otherKeys returns the index of a key before those of keyPositions and of one after them, or 0.
func (c *Command) otherKeys(args [][]byte) (before, after int) {
	if c.NumKeysAt > 0 {
		return c.FirstKey, 0
	}
	if c.optionKey != nil {
		return 0, c.optionKey(args)
	}
	return 0, 0
}

// keyIndexes returns the indexes of the keys in args.
func (c *Command) keyIndexes(args [][]byte) []int { return c.appendKeyIndexes(nil, args) }

func (c *Command) appendKeyIndexes(at []int, args [][]byte) []int {
	before, after := c.otherKeys(args)
	if before > 0 {
		at = append(at, before)
	}
	first, last, step := c.keyPositions(args)
	for i := first; i <= last; i += step {
		at = append(at, i)
	}
	if after > 0 {
		at = append(at, after)
	}
	return at
}

// resolve returns the row for a command line and the number of words in its name, or an error
// reply.
func (t *table) resolve(args [][]byte) (row *Command, skip int, err string) {
	row = t.find(args[0])
	if row == nil {
		return nil, 0, unknownCommand(args)
	}
	skip = 1
	if len(row.Sub) > 0 && len(args) > 1 {
		sub := row.sub(args[1])
		if sub == nil {
			return nil, 0, unknownSubcommand(row.Name, args[1])
		}
		row, skip = sub, 2
	}
	if !row.acceptsArgCount(len(args)) {
		row.stats.Reject()
		return nil, 0, wrongArity(row.fullName())
	}
	return row, skip, ""
}

// grouped sets the group of rows, and the ACL category of those that have none.
func grouped(group, category string, rows []Command) []Command {
	for i := range rows {
		rows[i].Group = group
		if rows[i].Categories == "" {
			rows[i].Categories = category
		}
	}
	return rows
}
