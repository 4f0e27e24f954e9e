package command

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

func (c *Row) flags() (shown []string) {
	for _, f := range redisFlags {
		if c.Has(f) {
			shown = append(shown, f)
		}
	}
	return shown
}

// IsContainer reports whether the command requires a subcommand.
func (c *Row) IsContainer() bool { return len(c.Sub) > 0 && c.Arity < -1 }

// categories returns the ACL categories with their @ prefix, in Redis's order.
func (c *Row) categories() []string {
	if c.IsContainer() {
		return []string{"@slow"} // as in Redis: category rules apply to the subcommands
	}
	in := map[string]bool{}
	for _, name := range strings.Fields(c.Categories) {
		in[name] = true
	}
	in["write"], in["read"] = c.Has("write"), c.Has("readonly") && !in["scripting"]
	in["admin"], in["fast"], in["slow"] = c.Has("admin"), c.Has("fast"), !c.Has("fast")
	in["dangerous"] = c.Has("admin") || c.Has("dangerous")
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
func (c *Row) describe(w *resp.Writer) {
	w.Array(10)
	w.BulkString(c.FullName())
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
func (c *Row) describeKeys(w *resp.Writer) {
	if !c.HasKeys {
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
			writeSpec(w, "keynum", []MapEntry{{"keynumidx", 0}, {"firstkey", 1}, {"keystep", 1}})
			return
		case c.StreamsAt > 0:
			w.Map(3)
			w.BulkString("flags")
			writeWords(w, strings.Fields(access))
			w.BulkString("begin_search")
			writeSpec(w, "keyword", []MapEntry{{"keyword", "STREAMS"}, {"startfrom", c.StreamsAt}})
			w.BulkString("find_keys")
			writeSpec(w, "range", []MapEntry{{"lastkey", -1}, {"keystep", 1}, {"limit", 2}})
			return
		case c.OptionKey != nil:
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
		writeSpec(w, "range", []MapEntry{{"lastkey", last}, {"keystep", c.Step}, {"limit", 0}})
	}
}

// describeSpec writes the flags and the start of a key specification. The caller writes the value
// of find_keys.
func (c *Row) describeSpec(w *resp.Writer, access []string, first int) {
	w.Map(3)
	w.BulkString("flags")
	writeWords(w, access)
	w.BulkString("begin_search")
	writeSpec(w, "index", []MapEntry{{"index", first}})
	w.BulkString("find_keys")
}

// accessOf returns the access flags of the i-th key.
func (c *Row) accessOf(i int) []string {
	specs := strings.Split(c.Access, ";")
	return strings.Fields(specs[min(i, len(specs)-1)])
}

// accessIn is accessOf for a specific command line. It takes readingOptions into account.
func (c *Row) accessIn(args [][]byte, i int) []string {
	if o := readingOptions[c.FullName()]; o != nil && !o.presentIn(args) {
		return strings.Fields(o.access)
	}
	return c.accessOf(i)
}

func writeSpec(w *resp.Writer, kind string, fields []MapEntry) {
	w.Map(2)
	w.BulkString("type")
	w.BulkString(kind)
	w.BulkString("spec")
	w.Map(len(fields))
	WriteEntries(w, fields)
}

func parseCommandDocs(p *Parser) Request {
	names := p.Words()
	return Request{Local: func(c *Call) {
		rows := c.Table.Rows
		if len(names) > 0 {
			rows = nil
			for _, name := range names {
				if row := c.Table.findFullName(name); row != nil {
					rows = append(rows, row)
				}
			}
		}
		c.writeBounded(len(rows), c.W.Map, func(i int) { rows[i].document(c.W) })
	}}
}

// document writes the command's name and its entry in COMMAND DOCS.
func (c *Row) document(w *resp.Writer) {
	args := parseSyntax(c.Syntax)
	since := c.Since
	if since == "" {
		since = "1.0.0"
	}
	fields := []MapEntry{{"summary", c.Summary}, {"since", since}, {"group", c.Group}, {"complexity", c.Complexity}}
	w.BulkString(c.FullName())
	n := len(fields)
	if len(args) > 0 {
		n++
	}
	if len(c.Sub) > 0 {
		n++
	}
	w.Map(n)
	WriteEntries(w, fields)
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
	fields := []MapEntry{{"name", a.name}, {"type", a.kind}}
	if a.kind != "oneof" && a.kind != "block" && a.kind != "pure-token" {
		fields = append(fields, MapEntry{"display_text", a.name})
	}
	if a.token != "" {
		fields = append(fields, MapEntry{"token", a.token})
	}
	n := len(fields)
	for _, more := range []bool{len(a.flags) > 0, len(a.parts) > 0, a.kind == "key"} {
		if more {
			n++
		}
	}
	w.Map(n)
	WriteEntries(w, fields)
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

func CommandRow() Row {
	const flags = "loading stale"
	return Row{Name: "command", Arity: -1, Flags: flags, Since: "2.8.13", Complexity: Linear("commands"),
		Summary:    "Describe all commands.",
		Categories: "connection", Parse: parseCommand,
		Sub: []Row{
			{Name: "count", Arity: 2, Since: "2.8.13", Parse: parseCommandCount, Summary: "Return the number of commands."},
			{Name: "info", Arity: -2, Syntax: "[command-name [command-name ...]]", Since: "2.8.13",
				Complexity: Linear("commands"), Parse: parseCommandInfo,
				Summary: "Return the arity, flags and key positions of commands."},
			{Name: "docs", Arity: -2, Syntax: "[command-name [command-name ...]]", Since: "7.0.0",
				Complexity: Linear("commands"), Parse: parseCommandDocs,
				Summary: "Return the summary and arguments of commands."},
			{Name: "list", Arity: -2, Syntax: "[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
				Since: "7.0.0", Complexity: Linear("commands"), Parse: parseCommandList,
				Summary: "List command names."},
			{Name: "getkeys", Arity: -3, Syntax: "command [arg ...]", Since: "2.8.13",
				Complexity: Linear("arguments"), Parse: parseGetKeys(false),
				Summary: "Return the keys in a command line."},
			{Name: "getkeysandflags", Arity: -3, Syntax: "command [arg ...]", Since: "7.0.0",
				Complexity: Linear("arguments"), Parse: parseGetKeys(true),
				Summary: "Return the keys in a command line with their access flags."},
			{Name: "help", Arity: 2, Since: "5.0.0", Summary: HelpSummary, Parse: ParseHelp},
		},
	}
}

func parseCommand(*Parser) Request { return describeAll }

var describeAll = Request{Local: func(c *Call) {
	rows := c.Table.Rows
	c.W.Array(len(rows))
	for _, row := range rows {
		row.describe(c.W)
	}
}}

func parseCommandCount(*Parser) Request {
	return Request{Local: func(c *Call) { c.W.Int(int64(len(c.Table.Rows))) }}
}

// findFullName returns the row for a name such as "get" or "client|id", or nil.
func (t *Table) findFullName(name []byte) *Row {
	container, sub, isSub := strings.Cut(string(name), "|")
	row := t.Find([]byte(container))
	if row == nil || !isSub {
		return row
	}
	return row.FindSub([]byte(sub))
}

func parseCommandInfo(p *Parser) Request {
	names := p.Words()
	if len(names) == 0 {
		return describeAll
	}
	return Request{Local: func(c *Call) {
		c.writeBounded(len(names), c.W.Array, func(i int) {
			if row := c.Table.findFullName(names[i]); row != nil {
				row.describe(c.W)
			} else {
				c.W.Null()
			}
		})
	}}
}

// writeBounded writes n descriptions after their header, or an error if the reply grows too large.
// A client can name the same command any number of times.
func (c *Call) writeBounded(n int, head, describe func(int)) {
	OrError(c.W, func() error {
		from := c.W.Len()
		head(n)
		for i := range n {
			describe(i)
			if err := c.GrowReply(context.Background(), c.W.Len()-from); err != nil {
				return err
			}
		}
		return nil
	})
}

func parseCommandList(p *Parser) Request {
	keep := func(*Row) bool { return true }
	if p.More() {
		if !p.Is("FILTERBY") || len(p.Args) != 2 {
			p.Fail(ErrSyntax)
			return Request{}
		}
		switch {
		case p.Is("MODULE"):
			keep = func(*Row) bool { return false }
		case p.Is("ACLCAT"):
			category := "@" + Lower(p.Args[0])
			keep = func(c *Row) bool { return slices.Contains(c.categories(), category) }
		case p.Is("PATTERN"):
			pattern := []byte(Lower(p.Pattern()))
			keep = func(c *Row) bool { return glob.Match(pattern, []byte(c.FullName())) }
		default:
			p.Fail(ErrSyntax)
		}
	}
	return Request{Local: func(c *Call) {
		var names []string
		for _, row := range c.Table.Rows {
			if keep(row) {
				names = append(names, row.Name)
			}
			for i := range row.Sub {
				if keep(&row.Sub[i]) {
					names = append(names, row.Sub[i].FullName())
				}
			}
		}
		WriteStrings(c.W, names)
	}}
}

// parseGetKeys resolves a command line as dispatch does and returns its keys.
func parseGetKeys(withFlags bool) func(p *Parser) Request {
	return func(p *Parser) Request {
		line := p.Words()
		row := p.Table.Find(line[0])
		if row != nil && len(row.Sub) > 0 && len(line) > 1 {
			row = row.FindSub(line[1])
		}
		switch {
		case row == nil:
			p.Fail(errKeysCommand)
			return Request{}
		case !row.HasKeys:
			p.Fail(errKeysNone)
		case !row.AcceptsArgCount(len(line)):
			p.Fail(errKeysArity)
		}
		if p.Err != "" {
			return Request{}
		}
		at := row.KeyIndexes(line)
		return Request{Local: func(c *Call) {
			c.W.Array(len(at))
			for nth, i := range at {
				if withFlags {
					c.W.Array(2)
					c.W.Bulk(line[i])
					writeWords(c.W, row.accessIn(line, nth))
					continue
				}
				c.W.Bulk(line[i])
			}
		}}
	}
}

const HelpSummary = "List the subcommands."

// HelpRow returns the HELP subcommand of a container command.
func HelpRow(since string) Row {
	return Row{Name: "help", Arity: 2, Flags: "loading stale", Since: since, Summary: HelpSummary, Parse: ParseHelp}
}

func ParseHelp(p *Parser) Request {
	row := p.Table.byName[p.Row.Parent]
	return Request{Local: func(c *Call) {
		c.W.Array(1 + 2*len(row.Sub))
		c.W.SimpleString(strings.ToUpper(row.Name) + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
		for i := range row.Sub {
			c.W.SimpleString(strings.TrimSpace(strings.ToUpper(row.Sub[i].Name) + " " + row.Sub[i].Syntax))
			c.W.SimpleString("    " + row.Sub[i].Summary)
		}
	}}
}
