package command

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"kahuna/internal/op"
	"kahuna/internal/redis/acl"
)

// categories lists the ACL categories in the order of ACL CAT: all of Redis's, including those with
// no command here, and then our own.
var categories = []string{"keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo",
	"stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous", "connection", "transaction", "scripting", "lock", "sequence"}

// impliedBy holds acl.Command.ImpliedBy. A reader needs TIMESTAMP for a snapshot of several pages. If it were a member of
// @read, rules such as +@all -@read would deny it.
var impliedBy = map[string]string{"timestamp": "read"}

// Access holds what the ACL check needs to know about a command. It is computed once from the row.
type Access struct {
	Number int              // index in the ACL catalog
	Always bool             // needs no permission: AUTH, HELLO, QUIT, RESET
	needs  []acl.Permission // per key; the last element also covers all further keys
	reads  *readOptions     // from readingOptions, or nil
	plain  acl.Permission   // the need without the options of reads
	fenced bool             // has the option IFHELD
	span   int              // from rangeCommands
	exact  *readOptions     // from exactOptions, or nil
	use    channelUse       // from channelUses; first is 0 if there are no channels
	query  *Row             // for KWATCH ADD, the row of KCHANGES
}

// channelUse gives the argument positions of a command's channels. A last of -1 means all remaining
// arguments.
type channelUse struct {
	first, last int
	pattern     bool
}

// channelUses lists the commands that need channel permissions. Unsubscribing needs none, as in
// Redis.
var channelUses = map[string]channelUse{
	"publish": {1, 1, false}, "spublish": {1, 1, false},
	"subscribe": {1, -1, false}, "ssubscribe": {1, -1, false}, "psubscribe": {1, -1, true},
}

// rangeCommands maps the commands that return the values of a key range to their number of bound
// arguments. The user needs read permission for the whole range. The scans need none, because they
// omit names; see Call.Readable.
var rangeCommands = map[string]int{"kprefix": 1, "kchanges": 1, "krange": 2}

// exactOptions lists the range commands with an option that narrows the range to one name.
var exactOptions = map[string]*readOptions{"kchanges": {words: []string{"EXACT"}, from: 2}}

// readOptions describes the options without which a command needs less access to its key.
type readOptions struct {
	words  []string
	from   int    // index of the first option
	access string // the command's access without these options
}

// readingOptions lists the commands with such options.
var readingOptions = map[string]*readOptions{
	"set":      {[]string{"GET", "IFEQ", "IFNE"}, 3, "OW update"},
	"kset":     {[]string{"IFEQ"}, 3, "OW update"},
	"delex":    {[]string{"IFEQ", "IFNE"}, 2, "RM delete"},
	"kdel":     {[]string{"IFEQ"}, 2, "RM delete"},
	"bitfield": {[]string{"SET", "INCRBY"}, 2, "RO access"},
}

// Catalog builds the ACL catalog and fills in the access field of every row.
func (t *Table) Catalog() *acl.Catalog {
	var list []acl.Command
	for _, row := range t.Rows {
		if row.IsWatch() {
			row.FindSub([]byte("add")).ACL.query = t.byName["kchanges"]
		}
		list = append(list, row.aclCommand())
	}
	c := acl.NewCatalog(categories, list)
	t.Each(func(row *Row) { row.prepare(c) })
	return c
}

// IsWatch reports whether the row is KWATCH or one of its subcommands. KWATCH ADD needs the permissions of KCHANGES,
// and the others need none. The same rules thus decide about both ways to read the feed.
func (c *Row) IsWatch() bool { return c.Name == "kwatch" || c.Parent == "kwatch" }

// ACLName returns the name by which ACL rules allow the command.
func (c *Row) ACLName() string { return cmp.Or(c.ACL.query, c).FullName() }

func (c *Row) aclCommand() acl.Command {
	r := acl.Command{Name: c.Name, Ignored: c.IsWatch(), ImpliedBy: impliedBy[c.FullName()]}
	for _, category := range c.categories() {
		r.Categories = append(r.Categories, category[1:])
	}
	for i := range c.Sub {
		r.Sub = append(r.Sub, c.Sub[i].aclCommand())
	}
	return r
}

func (c *Row) prepare(catalog *acl.Catalog) {
	c.ACL.Number, _ = catalog.Number(c.FullName())
	c.ACL.Always = c.Has("no_auth")
	c.ACL.reads, c.ACL.span, c.ACL.use = readingOptions[c.FullName()], rangeCommands[c.FullName()], channelUses[c.FullName()]
	c.ACL.exact = exactOptions[c.FullName()]
	c.ACL.fenced, c.ACL.needs = strings.Contains(c.Syntax, "IFHELD"), nil
	if c.ACL.reads != nil {
		c.ACL.plain = permission(c.ACL.reads.access)
	}
	for _, spec := range strings.Split(c.Access, ";") {
		c.ACL.needs = append(c.ACL.needs, permission(spec))
	}
}

// permission returns the permission that the flags of a key specification require.
func permission(words string) (need acl.Permission) {
	for _, word := range strings.Fields(words) {
		switch word {
		case "access":
			need |= acl.Read
		case "insert", "update", "delete":
			need |= acl.Write
		}
	}
	return need
}

// ACLRequest builds the ACL request for a command line. It uses names as a buffer for the keys.
func (c *Row) ACLRequest(args [][]byte, names []acl.Key) acl.Request {
	if c.ACL.query != nil {
		const tagAt = 2 // The query follows the tag as it follows the name of KCHANGES.
		r := c.ACL.query.ACLRequest(args[tagAt:], names)
		for i := range r.Keys {
			r.Keys[i].At += tagAt
		}
		return r
	}
	r := acl.Request{Command: c.ACL.Number, Always: c.ACL.Always || c.IsWatch(), Keys: c.aclKeys(args, names[:0])}
	if len(args) > 1 {
		r.First = args[1]
	}
	if c.ACL.use.first > 0 {
		r.Channels = c.ACL.use.channels(args)
	}
	return r
}

func (c *Row) aclKeys(args [][]byte, keys []acl.Key) []acl.Key {
	if n := c.ACL.span; n > 0 && len(args) > n {
		exact := c.ACL.exact != nil && c.ACL.exact.presentIn(args)
		return append(keys, acl.Key{Name: commonPrefix(args[1 : 1+n]), Need: acl.Read, Span: !exact, At: 1})
	}
	var room [8]int
	for _, i := range c.appendKeyIndexes(room[:0], args) {
		need := c.ACL.needs[min(len(keys), len(c.ACL.needs)-1)]
		if c.ACL.reads != nil && !c.ACL.reads.presentIn(args) {
			need = c.ACL.plain
		}
		keys = append(keys, acl.Key{Name: args[i], Need: need, At: i})
	}
	if c.ACL.fenced {
		keys = appendFencingLock(keys, args, c.ACL.reads.from)
	}
	return keys
}

// appendFencingLock appends the lock of the option IFHELD, which the command reads. The options
// begin at index from.
func appendFencingLock(keys []acl.Key, args [][]byte, from int) []acl.Key {
	for i := from; i+1 < len(args); i++ {
		switch {
		case EqualFold(args[i], "IFEQ"):
			i++ // its value may be any word
		case EqualFold(args[i], "IFHELD"):
			return append(keys, acl.Key{Name: args[i+1], Need: acl.Read, At: i + 1})
		}
	}
	return keys
}

// presentIn reports whether args contains one of the options.
func (o *readOptions) presentIn(args [][]byte) bool {
	for _, a := range args[min(o.from, len(args)):] {
		for _, word := range o.words {
			if EqualFold(a, word) {
				return true
			}
		}
	}
	return false
}

// commonPrefix returns the prefix that all keys between the bounds share.
func commonPrefix(bounds [][]byte) []byte {
	prefix := bounds[0]
	for _, b := range bounds[1:] {
		for !bytes.HasPrefix(b, prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return prefix
}

func (u channelUse) channels(args [][]byte) (list []acl.Channel) {
	last := u.last
	if last < 0 {
		last = len(args) - 1
	}
	for i := u.first; i <= last && i < len(args); i++ {
		list = append(list, acl.Channel{Name: args[i], Pattern: u.pattern, At: i})
	}
	return list
}

// Readable removes from a page of a scan the names that the user may not read.
func (c *Call) Readable(items []op.Item) []op.Item {
	user := c.Host.User()
	if user.MayReadAll(nil) {
		return items
	}
	return slices.DeleteFunc(slices.Clone(items), func(it op.Item) bool { return !user.MayRead(op.ClientName(it.Key)) })
}
