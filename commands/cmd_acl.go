package commands

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/resp"
)

func aclRow() Command {
	const admin, any = "admin noscript loading stale", "noscript loading stale"
	return Command{Name: "acl", Arity: -2, Since: "6.0.0", Group: "server",
		Summary: "Manage users and their permissions across the cluster.",
		Sub: []Command{
			{Name: "setuser", Arity: -3, Audit: auditACLRules, Flags: admin, Syntax: "username [rule [rule ...]]", Since: "6.0.0",
				Complexity: linear("rules"), parse: parseACLSetUser,
				Summary: "Create or modify a user on all nodes."},
			{Name: "getuser", Arity: 3, Flags: admin, Syntax: "username", Since: "6.0.0",
				Complexity: linear("rules"), parse: parseACLGetUser,
				Summary: "Return a user's rules as a map, or nil if the user does not exist."},
			{Name: "deluser", Arity: -3, Audit: auditArgs, Flags: admin, Syntax: "username [username ...]", Since: "6.0.0",
				Complexity: linear("connections"), parse: parseACLDelUser,
				Summary: "Delete users and close their connections. Returns the number of users deleted."},
			{Name: "list", Arity: 2, Flags: admin, Since: "6.0.0", Complexity: linear("users"),
				parse: parseACLList, Summary: "List all users with their rules, one line per user."},
			{Name: "users", Arity: 2, Flags: admin, Since: "6.0.0", Complexity: linear("users"),
				parse: parseACLUsers, Summary: "List the names of all users."},
			{Name: "whoami", Arity: 2, Flags: any, Since: "6.0.0", parse: parseACLWhoAmI,
				Summary: "Return the name of this connection's user."},
			{Name: "cat", Arity: -2, Flags: any, Syntax: "[category]", Since: "6.0.0",
				Complexity: linear("commands"), parse: parseACLCat,
				Summary: "List the command categories, or the commands in one category."},
			{Name: "genpass", Arity: -2, Flags: any, Syntax: "[bits]", Since: "6.0.0", parse: parseACLGenPass,
				Summary: "Generate a random password in hexadecimal (256 bits by default)."},
			{Name: "dryrun", Arity: -4, Flags: admin, Syntax: "username command [arg [arg ...]]", Since: "7.0.0",
				parse: parseACLDryRun, Summary: "Check whether a user may run a command. Returns OK or the reason for the denial."},
			{Name: "log", Arity: -2, Flags: admin, Syntax: "[count | RESET]", Since: "6.0.0",
				Complexity: linear("entries"), parse: parseACLLog,
				Summary: "List the denied commands and failed logins on this node, newest first. RESET clears the log."},
			{Name: "load", Arity: 2, Flags: admin, Since: "6.0.0", parse: parseACLFile,
				Summary: "Not supported: users are stored in the cluster, not in a file."},
			{Name: "save", Arity: 2, Flags: admin, Since: "6.0.0", parse: parseACLFile,
				Summary: "Not supported: ACL changes are saved immediately."},
			helpRow("6.0.0"),
		},
	}
}

func parseACLSetUser(p *parser) request {
	name := string(p.next())
	switch {
	case !acl.ValidName(name):
		p.fail("ERR Usernames can't contain spaces or null characters")
	case len(name) > auth.MaxNameBytes:
		p.fail("ERR " + tooLarge("name", auth.MaxNameBytes))
	}
	rules := make([]string, 0, len(p.args))
	for p.more() {
		rules = append(rules, string(p.next()))
	}
	return request{run: func(ctx context.Context, c *call) error {
		return c.replyOKUnless(c.s.h.auth.SetUser(ctx, name, rules))
	}}
}

func parseACLDelUser(p *parser) request {
	names := p.words()
	for _, name := range names {
		if string(name) == acl.Default {
			p.fail("ERR The 'default' user cannot be removed")
		}
	}
	return request{run: func(ctx context.Context, c *call) error {
		c.s.auth.deletingUsers.Store(true) // reply first, even if it deletes its own user
		defer c.s.auth.deletingUsers.Store(false)
		n := 0
		for _, name := range names {
			there, err := c.s.h.auth.DeleteUser(ctx, string(name))
			switch {
			case err != nil && n > 0: // err may wrongly claim that nothing was changed
				return fmt.Errorf("%w: the command was interrupted after deleting %d of the users; run it again to delete the rest",
					router.ErrUncertain, n)
			case err != nil:
				return err
			case there:
				n++
			}
		}
		c.s.closing = c.s.closing || c.s.auth.entry.Load().User() == nil
		c.w.Int(int64(n))
		return nil
	}}
}

func parseACLGetUser(p *parser) request {
	name := string(p.next())
	return request{local: func(c *call) {
		if e := c.s.h.auth.Users.Get(name); e != nil {
			if u := e.User(); u != nil {
				writeUser(c.w, u)
				return
			}
		}
		c.w.Null()
	}}
}

func writeUser(w *resp.Writer, u *acl.User) {
	own, more := u.Rights()
	w.Map(6)
	w.BulkString("flags")
	w.Set(len(u.Flags()))
	for _, f := range u.Flags() {
		w.BulkString(f)
	}
	w.BulkString("passwords")
	writeStrings(w, u.Passwords())
	writeRights(w, own)
	w.BulkString("selectors")
	w.Array(len(more))
	for _, r := range more {
		w.Map(3)
		writeRights(w, r)
	}
}

func writeRights(w *resp.Writer, r acl.Rights) {
	writeEntries(w, []mapEntry{{"commands", r.Commands}, {"keys", r.Keys}, {"channels", r.Channels}})
}

func parseACLList(*parser) request {
	return request{local: func(c *call) {
		var lines []string
		for _, name := range c.s.h.auth.Users.Names() {
			if e := c.s.h.auth.Users.Get(name); e != nil {
				if u := e.User(); u != nil {
					lines = append(lines, "user "+name+" "+u.Rules())
				}
			}
		}
		writeStrings(c.w, lines)
	}}
}

func parseACLUsers(*parser) request {
	return request{local: func(c *call) { writeStrings(c.w, c.s.h.auth.Users.Names()) }}
}

func parseACLWhoAmI(*parser) request {
	return request{local: func(c *call) { c.w.BulkString(c.s.auth.userName()) }}
}

func parseACLCat(p *parser) request {
	if len(p.args) > 1 {
		p.fail(unknownACL("CAT"))
	}
	if !p.more() {
		return request{local: func(c *call) { writeStrings(c.w, c.s.h.auth.Catalog.Categories()) }}
	}
	category := string(p.next())
	if !p.h.auth.Catalog.HasCategory(category) {
		p.fail("ERR Unknown category '" + quoteArg([]byte(category), 128) + "'")
	}
	return request{local: func(c *call) { writeStrings(c.w, c.s.h.auth.Catalog.InCategory(category)) }}
}

// unknownACL returns Redis's error for an ACL subcommand with too many arguments.
func unknownACL(sub string) string {
	return "ERR unknown subcommand or wrong number of arguments for '" + sub + "'. Try ACL HELP."
}

const genPassBitsMax = 4096

func parseACLGenPass(p *parser) request {
	bits := int64(256)
	if len(p.args) > 1 {
		p.fail(unknownACL("GENPASS"))
	}
	if p.more() {
		if bits = p.int(); p.err == "" && (bits <= 0 || bits > genPassBitsMax) {
			p.fail("ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
		}
	}
	return request{local: func(c *call) {
		digits := (bits + 3) / 4
		c.w.BulkString(c.s.h.auth.GeneratePassword(int(digits))[:digits])
	}}
}

func parseACLDryRun(p *parser) request {
	name, line := string(p.next()), p.words()
	e := p.h.auth.Users.Get(name)
	if e == nil {
		p.fail("ERR User '" + quoteArg([]byte(name), 128) + "' not found")
		return request{}
	}
	row, _, err := p.h.table.resolve(line)
	if row == nil {
		if !strings.HasPrefix(err, "ERR wrong number") {
			err = "ERR Command '" + quoteArg(line[0], 128) + "' not found"
		}
		p.fail(err)
		return request{}
	}
	return request{local: func(c *call) {
		user := e.User()
		if user == nil {
			c.w.Error("ERR User '" + quoteArg([]byte(name), 128) + "' not found")
			return
		}
		why, at := checkACL(user, row, line)
		if why == acl.Allowed {
			c.w.SimpleString("OK")
			return
		}
		c.w.BulkString(deniedText(user, row, why, line[at], true))
	}}
}

func parseACLLog(p *parser) request {
	if len(p.args) > 1 {
		p.fail(unknownACL("LOG"))
	}
	if p.is("RESET") {
		return request{local: func(c *call) {
			c.s.h.auth.Log.Reset()
			c.w.SimpleString("OK")
		}}
	}
	n := int64(10)
	if p.more() {
		n = max(p.int(), 0)
	}
	return request{local: func(c *call) {
		lines := c.s.h.auth.Log.Newest(int(min(n, math.MaxInt32)))
		c.w.Array(len(lines))
		for i := range lines {
			writeDenial(c.w, &lines[i], c.s.h.now())
		}
	}}
}

func writeDenial(w *resp.Writer, d *auth.Denial, now time.Time) {
	w.Map(10)
	writeEntries(w, []mapEntry{{"count", d.Count}, {"reason", d.Reason}, {"context", d.Context}, {"object", d.Object},
		{"username", d.User}})
	w.BulkString("age-seconds")
	w.Double(max(now.Sub(d.Last).Seconds(), 0))
	writeEntries(w, []mapEntry{{"client-info", d.Client}, {"entry-id", d.ID}, {"timestamp-created", d.First.UnixMilli()},
		{"timestamp-last-updated", d.Last.UnixMilli()}})
}

func parseACLFile(p *parser) request {
	p.fail("ERR there is no ACL file: users are stored in the cluster, and every change is saved and applied on all nodes")
	return request{}
}
