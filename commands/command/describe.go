package command

import (
	"cmp"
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

func (c *Row) flags() (shown statusSet) {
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
	if c.IsWatch() {
		return nil
	}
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

// describe returns the ten elements of the command's entry in COMMAND. It gives no tips: they
// instruct clients to split a command across shards, and here any node accepts any command whole.
func (c *Row) describe() any {
	var subcommands any = Set{}
	if len(c.Sub) > 0 {
		subcommands = ArrayOf(c.Sub, func(sub Row) any { return sub.describe() })
	}
	return Array{c.FullName(), c.Arity, c.flags(), c.FirstKey, c.LastKey, c.Step,
		statusSet(c.categories()), Set{}, WriterFunc(c.describeKeys), subcommands}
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
		begin, find := c.keySearch(c.FirstKey+i, i == len(specs)-1)
		Write(w, Map{{"flags", statusSet(strings.Fields(access))}, {"begin_search", begin}, {"find_keys", find}})
	}
}

// keySearch returns the two rules that find the key at index first, or with rest all remaining keys.
func (c *Row) keySearch(first int, rest bool) (begin, find Map) {
	rule := func(kind string, spec Map) Map { return Map{{"type", kind}, {"spec", spec}} }
	last := c.LastKey
	switch {
	case !rest:
		last = 0
	case c.NumKeysAt > 0:
		return rule("index", Map{{"index", c.NumKeysAt}}),
			rule("keynum", Map{{"keynumidx", 0}, {"firstkey", 1}, {"keystep", 1}})
	case c.StreamsAt > 0:
		return rule("keyword", Map{{"keyword", "STREAMS"}, {"startfrom", c.StreamsAt}}),
			rule("range", Map{{"lastkey", -1}, {"keystep", 1}, {"limit", 2}})
	case c.OptionKey != nil:
		return rule("unknown", nil), rule("unknown", nil)
	case last > 0:
		last -= first
	}
	return rule("index", Map{{"index", first}}),
		rule("range", Map{{"lastkey", last}, {"keystep", c.Step}, {"limit", 0}})
}

// accessIn returns the access flags of the i-th key of a command line.
func (c *Row) accessIn(args [][]byte, i int) statusSet {
	if c.ACL.reads != nil && !c.ACL.reads.presentIn(args) {
		return strings.Fields(c.ACL.reads.access)
	}
	specs := strings.Split(c.Access, ";")
	return strings.Fields(specs[min(i, len(specs)-1)])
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
		c.writeBounded(len(rows), c.W.Map, func(i int) { WriteEntries(c.W, Map{rows[i].document()}) })
	}}
}

// document returns the command's entry in COMMAND DOCS.
func (c *Row) document() MapEntry {
	since := cmp.Or(c.Since, "1.0.0")
	fields := Map{{"summary", c.Summary}, {"since", since}, {"group", c.Group}, {"complexity", c.Complexity}}
	if c.Syntax != "" {
		fields = append(fields, MapEntry{"arguments", ArrayOf(parseSyntax(c.Syntax), argument.document)})
	}
	if len(c.Sub) > 0 {
		var subcommands Map
		for i := range c.Sub {
			subcommands = append(subcommands, c.Sub[i].document())
		}
		fields = append(fields, MapEntry{"subcommands", subcommands})
	}
	return MapEntry{c.FullName(), fields}
}

func (a argument) document() any {
	fields := Map{{"name", a.name}, {"type", a.kind}}
	if a.kind != "oneof" && a.kind != "block" && a.kind != "pure-token" {
		fields = append(fields, MapEntry{"display_text", a.name})
	}
	if a.token != "" {
		fields = append(fields, MapEntry{"token", a.token})
	}
	if a.kind == "key" {
		fields = append(fields, MapEntry{"key_spec_index", 0})
	}
	if len(a.flags) > 0 {
		fields = append(fields, MapEntry{"flags", statusSet(a.flags)})
	}
	if len(a.parts) > 0 {
		fields = append(fields, MapEntry{"arguments", ArrayOf(a.parts, argument.document)})
	}
	return fields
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
			HelpRow("5.0.0"),
		},
	}
}

func parseCommand(*Parser) Request { return describeAll }

var describeAll = Request{Local: func(c *Call) { c.Reply(ArrayOf(c.Table.Rows, (*Row).describe)) }}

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
				c.Reply(row.describe())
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
		c.Table.Each(func(row *Row) {
			if keep(row) {
				names = append(names, row.FullName())
			}
		})
		c.Reply(names)
	}}
}

// parseGetKeys resolves a command line as dispatch does and returns its keys.
func parseGetKeys(withFlags bool) func(p *Parser) Request {
	return func(p *Parser) Request {
		line := p.Words()
		row := p.Table.FindLine(line)
		switch {
		case row == nil:
			return Request{Err: errKeysCommand}
		case !row.HasKeys:
			return Request{Err: errKeysNone}
		case !row.AcceptsArgCount(len(line)):
			return Request{Err: errKeysArity}
		}
		at := row.KeyIndexes(line)
		return Request{Local: func(c *Call) {
			c.W.Array(len(at))
			for nth, i := range at {
				if withFlags {
					c.Reply(Array{line[i], row.accessIn(line, nth)})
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
