package commands

import (
	"context"
	"slices"
	"strings"

	"kahuna/internal/base/glob"
	"kahuna/internal/redis/resp"
)

// redisFlags lists the flags that COMMAND shows, in Redis's order. The flag "dangerous" only
// selects an ACL category and is not shown.
var redisFlags = []string{"write", "readonly", "denyoom", "admin", "pubsub", "noscript", "blocking", "loading", "stale",
	"skip_slowlog", "fast", "no_auth", "no_multi", "allow_busy", "movablekeys"}

func (c *Command) flags() (shown []string) {
	for _, f := range redisFlags {
		if c.has(f) {
			shown = append(shown, f)
		}
	}
	return shown
}

// isContainer reports whether the command requires a subcommand.
func (c *Command) isContainer() bool { return len(c.Sub) > 0 && c.Arity < -1 }

// categories returns the ACL categories with their @ prefix, in Redis's order.
func (c *Command) categories() []string {
	if c.isContainer() {
		return []string{"@slow"} // as in Redis: category rules apply to the subcommands
	}
	in := map[string]bool{}
	for _, name := range strings.Fields(c.Categories) {
		in[name] = true
	}
	in["write"], in["read"] = c.has("write"), c.has("readonly") && !in["scripting"]
	in["admin"], in["fast"], in["slow"] = c.has("admin"), c.has("fast"), !c.has("fast")
	in["dangerous"] = c.has("admin") || c.has("dangerous")
	var list []string
	for _, name := range categories {
		if in[name] {
			list = append(list, "@"+name)
		}
	}
	return list
}

// describe writes the ten elements of the command's entry in COMMAND. It gives no tips: they
// instruct clients to split a command across shards, and here any node accepts any command whole.
func (c *Command) describe(w *resp.Writer) {
	w.Array(10)
	w.BulkString(c.fullName())
	w.Int(int64(c.Arity))
	writeWords(w, c.flags())
	w.Int(int64(c.FirstKey))
	w.Int(int64(c.LastKey))
	w.Int(int64(c.Step))
	writeWords(w, c.categories())
	w.Set(0)
	c.describeKeys(w)
	if len(c.Sub) == 0 {
		w.Set(0)
		return
	}
	w.Array(len(c.Sub))
	for i := range c.Sub {
		c.Sub[i].describe(w)
	}
}

// describeKeys writes the key specifications. If Access has several, separated by semicolons, each
// but the last describes one key.
func (c *Command) describeKeys(w *resp.Writer) {
	if !c.hasKeys {
		w.Set(0)
		return
	}
	specs := strings.Split(c.Access, ";")
	w.Set(len(specs))
	for i, access := range specs {
		first, last := c.FirstKey+i, c.LastKey
		switch {
		case i < len(specs)-1:
			last = 0
		case c.NumKeysAt > 0:
			c.describeSpec(w, strings.Fields(access), c.NumKeysAt)
			writeSpec(w, "keynum", []mapEntry{{"keynumidx", 0}, {"firstkey", 1}, {"keystep", 1}})
			return
		case c.optionKey != nil:
			w.Map(3)
			w.BulkString("flags")
			writeWords(w, strings.Fields(access))
			for _, part := range []string{"begin_search", "find_keys"} {
				w.BulkString(part)
				writeSpec(w, "unknown", nil)
			}
			return
		case last > 0:
			last -= first
		}
		c.describeSpec(w, strings.Fields(access), first)
		writeSpec(w, "range", []mapEntry{{"lastkey", last}, {"keystep", c.Step}, {"limit", 0}})
	}
}

// describeSpec writes the flags and the start of a key specification. The caller writes the value
// of find_keys.
func (c *Command) describeSpec(w *resp.Writer, access []string, first int) {
	w.Map(3)
	w.BulkString("flags")
	writeWords(w, access)
	w.BulkString("begin_search")
	writeSpec(w, "index", []mapEntry{{"index", first}})
	w.BulkString("find_keys")
}

// accessOf returns the access flags of the i-th key.
func (c *Command) accessOf(i int) []string {
	specs := strings.Split(c.Access, ";")
	return strings.Fields(specs[min(i, len(specs)-1)])
}

// accessIn is accessOf for a specific command line. It takes readingOptions into account.
func (c *Command) accessIn(args [][]byte, i int) []string {
	if o := readingOptions[c.fullName()]; o != nil && !o.presentIn(args) {
		return strings.Fields(o.access)
	}
	return c.accessOf(i)
}

func writeSpec(w *resp.Writer, kind string, fields []mapEntry) {
	w.Map(2)
	w.BulkString("type")
	w.BulkString(kind)
	w.BulkString("spec")
	w.Map(len(fields))
	writeEntries(w, fields)
}

func parseCommandDocs(p *parser) request {
	names := p.words()
	return request{local: func(c *call) {
		rows := c.s.h.table.sorted
		if len(names) > 0 {
			rows = nil
			for _, name := range names {
				if row := c.s.h.table.findFullName(name); row != nil {
					rows = append(rows, row)
				}
			}
		}
		c.writeBounded(len(rows), c.w.Map, func(i int) { rows[i].document(c.w) })
	}}
}

// document writes the command's name and its entry in COMMAND DOCS.
func (c *Command) document(w *resp.Writer) {
	args := parseSyntax(c.Syntax)
	since := c.Since
	if since == "" {
		since = "1.0.0"
	}
	fields := []mapEntry{{"summary", c.Summary}, {"since", since}, {"group", c.Group}, {"complexity", c.Complexity}}
	w.BulkString(c.fullName())
	n := len(fields)
	if len(args) > 0 {
		n++
	}
	if len(c.Sub) > 0 {
		n++
	}
	w.Map(n)
	writeEntries(w, fields)
	if len(args) > 0 {
		w.BulkString("arguments")
		writeArguments(w, args)
	}
	if len(c.Sub) > 0 {
		w.BulkString("subcommands")
		w.Map(len(c.Sub))
		for i := range c.Sub {
			c.Sub[i].document(w)
		}
	}
}

func writeArguments(w *resp.Writer, args []argument) {
	w.Array(len(args))
	for i := range args {
		args[i].write(w)
	}
}

func (a *argument) write(w *resp.Writer) {
	fields := []mapEntry{{"name", a.name}, {"type", a.kind}}
	if a.kind != "oneof" && a.kind != "block" && a.kind != "pure-token" {
		fields = append(fields, mapEntry{"display_text", a.name})
	}
	if a.token != "" {
		fields = append(fields, mapEntry{"token", a.token})
	}
	n := len(fields)
	for _, more := range []bool{len(a.flags) > 0, len(a.parts) > 0, a.kind == "key"} {
		if more {
			n++
		}
	}
	w.Map(n)
	writeEntries(w, fields)
	if a.kind == "key" {
		w.BulkString("key_spec_index")
		w.Int(0)
	}
	if len(a.flags) > 0 {
		w.BulkString("flags")
		writeWords(w, a.flags)
	}
	if len(a.parts) > 0 {
		w.BulkString("arguments")
		writeArguments(w, a.parts)
	}
}

func commandRow() Command {
	const flags = "loading stale"
	return Command{Name: "command", Arity: -1, Flags: flags, Since: "2.8.13", Complexity: linear("commands"),
		Summary:    "Describe all commands.",
		Categories: "connection", parse: parseCommand,
		Sub: []Command{
			{Name: "count", Arity: 2, Since: "2.8.13", parse: parseCommandCount, Summary: "Return the number of commands."},
			{Name: "info", Arity: -2, Syntax: "[command-name [command-name ...]]", Since: "2.8.13",
				Complexity: linear("commands"), parse: parseCommandInfo,
				Summary: "Return the arity, flags and key positions of commands."},
			{Name: "docs", Arity: -2, Syntax: "[command-name [command-name ...]]", Since: "7.0.0",
				Complexity: linear("commands"), parse: parseCommandDocs,
				Summary: "Return the summary and arguments of commands."},
			{Name: "list", Arity: -2, Syntax: "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
				Since: "7.0.0", Complexity: linear("commands"), parse: parseCommandList,
				Summary: "List command names."},
			{Name: "getkeys", Arity: -3, Syntax: "command [arg ...]", Since: "2.8.13",
				Complexity: linear("arguments"), parse: parseGetKeys(false),
				Summary: "Return the keys in a command line."},
			{Name: "getkeysandflags", Arity: -3, Syntax: "command [arg ...]", Since: "7.0.0",
				Complexity: linear("arguments"), parse: parseGetKeys(true),
				Summary: "Return the keys in a command line with their access flags."},
			{Name: "help", Arity: 2, Since: "5.0.0", Summary: helpSummary, parse: parseHelp},
		},
	}
}

func parseCommand(*parser) request { return describeAll }

var describeAll = request{local: func(c *call) {
	rows := c.s.h.table.sorted
	c.w.Array(len(rows))
	for _, row := range rows {
		row.describe(c.w)
	}
}}

func parseCommandCount(*parser) request {
	return request{local: func(c *call) { c.w.Int(int64(len(c.s.h.table.sorted))) }}
}

// findFullName returns the row for a name such as "get" or "client|id", or nil.
func (t *table) findFullName(name []byte) *Command {
	container, sub, isSub := strings.Cut(string(name), "|")
	row := t.find([]byte(container))
	if row == nil || !isSub {
		return row
	}
	return row.sub([]byte(sub))
}

func parseCommandInfo(p *parser) request {
	names := p.words()
	if len(names) == 0 {
		return describeAll
	}
	return request{local: func(c *call) {
		c.writeBounded(len(names), c.w.Array, func(i int) {
			if row := c.s.h.table.findFullName(names[i]); row != nil {
				row.describe(c.w)
			} else {
				c.w.Null()
			}
		})
	}}
}

// writeBounded writes n descriptions after their header, or an error if the reply grows too large.
// A client can name the same command any number of times.
func (c *call) writeBounded(n int, head, describe func(int)) {
	orError(c.w, func() error {
		from := c.w.Len()
		head(n)
		for i := range n {
			describe(i)
			if err := c.s.growReply(context.Background(), c.w.Len()-from); err != nil {
				return err
			}
		}
		return nil
	})
}

func parseCommandList(p *parser) request {
	keep := func(*Command) bool { return true }
	if p.more() {
		if !p.is("FILTERBY") || len(p.args) != 2 {
			p.fail(errSyntax)
			return request{}
		}
		switch {
		case p.is("MODULE"):
			keep = func(*Command) bool { return false }
		case p.is("ACLCAT"):
			category := "@" + lower(p.args[0])
			keep = func(c *Command) bool { return slices.Contains(c.categories(), category) }
		case p.is("PATTERN"):
			pattern := []byte(lower(p.pattern()))
			keep = func(c *Command) bool { return glob.Match(pattern, []byte(c.fullName())) }
		default:
			p.fail(errSyntax)
		}
	}
	return request{local: func(c *call) {
		var names []string
		for _, row := range c.s.h.table.sorted {
			if keep(row) {
				names = append(names, row.Name)
			}
			for i := range row.Sub {
				if keep(&row.Sub[i]) {
					names = append(names, row.Sub[i].fullName())
				}
			}
		}
		writeStrings(c.w, names)
	}}
}

// parseGetKeys resolves a command line as dispatch does and returns its keys.
func parseGetKeys(withFlags bool) func(p *parser) request {
	return func(p *parser) request {
		line := p.words()
		row := p.h.table.find(line[0])
		if row != nil && len(row.Sub) > 0 && len(line) > 1 {
			row = row.sub(line[1])
		}
		switch {
		case row == nil:
			p.fail(errKeysCommand)
			return request{}
		case row.FirstKey == 0 && row.NumKeysAt == 0:
			p.fail(errKeysNone)
		case !row.acceptsArgCount(len(line)):
			p.fail(errKeysArity)
		}
		if p.err != "" {
			return request{}
		}
		at := row.keyIndexes(line)
		return request{local: func(c *call) {
			c.w.Array(len(at))
			for nth, i := range at {
				if withFlags {
					c.w.Array(2)
					c.w.Bulk(line[i])
					writeWords(c.w, row.accessIn(line, nth))
					continue
				}
				c.w.Bulk(line[i])
			}
		}}
	}
}

const helpSummary = "List the subcommands."

// helpRow returns the HELP subcommand of a container command.
func helpRow(since string) Command {
	return Command{Name: "help", Arity: 2, Flags: "loading stale", Since: since, Summary: helpSummary, parse: parseHelp}
}

func parseHelp(p *parser) request {
	row := p.h.table.byName[p.row.parent]
	return request{local: func(c *call) {
		c.w.Array(1 + 2*len(row.Sub))
		c.w.SimpleString(strings.ToUpper(row.Name) + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
		for i := range row.Sub {
			c.w.SimpleString(strings.TrimSpace(strings.ToUpper(row.Sub[i].Name) + " " + row.Sub[i].Syntax))
			c.w.SimpleString("    " + row.Sub[i].Summary)
		}
	}}
}
