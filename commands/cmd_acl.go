package commands

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/auth"
	"kahuna/internal/redis/resp"
)

func aclRow() command.Row {
	const admin, any = "admin noscript loading stale", "noscript loading stale"
	return command.Row{Name: "acl", Arity: -2, Since: "6.0.0", Group: "server",
		Summary: "Manage users and their permissions across the cluster.",
		Sub: []command.Row{
			{Name: "setuser", Arity: -3, Audit: auditACLRules, Flags: admin, Syntax: "username [rule [rule ...]]", Since: "6.0.0",
				Complexity: command.Linear("rules"), Parse: parseACLSetUser,
				Summary: "Create or modify a user on all nodes."},
			{Name: "getuser", Arity: 3, Flags: admin, Syntax: "username", Since: "6.0.0",
				Complexity: command.Linear("rules"), Parse: parseACLGetUser,
				Summary: "Return a user's rules as a map, or nil if the user does not exist."},
			{Name: "deluser", Arity: -3, Audit: command.AuditArgs, Flags: admin, Syntax: "username [username ...]", Since: "6.0.0",
				Complexity: command.Linear("connections"), Parse: parseACLDelUser,
				Summary: "Delete users and close their connections. Returns the number of users deleted."},
			{Name: "setlimit", Arity: 5, Audit: command.AuditArgs, Flags: admin, Syntax: "username CLIENTS count",
				Parse: parseACLSetLimit, Summary: "Limit a user's connections to each node. 0 removes the limit. Existing connections stay open."},
			{Name: "getlimit", Arity: 3, Flags: admin, Syntax: "username", Parse: parseACLGetLimit,
				Summary: "Return a user's limits as a map, or nil if the user does not exist."},
			{Name: "list", Arity: 2, Flags: admin, Since: "6.0.0", Complexity: command.Linear("users"),
				Parse: command.NoArgs(runACLList), Summary: "List all users with their rules, one line per user."},
			{Name: "users", Arity: 2, Flags: admin, Since: "6.0.0", Complexity: command.Linear("users"),
				Parse: command.NoArgs(runACLUsers), Summary: "List the names of all users."},
			{Name: "whoami", Arity: 2, Flags: any, Since: "6.0.0", Parse: command.NoArgs(runACLWhoAmI),
				Summary: "Return the name of this connection's user."},
			{Name: "cat", Arity: -2, Flags: any, Syntax: "[category]", Since: "6.0.0",
				Complexity: command.Linear("commands"), Parse: parseACLCat,
				Summary: "List the command categories, or the commands in one category."},
			{Name: "genpass", Arity: -2, Flags: any, Syntax: "[bits]", Since: "6.0.0", Parse: parseACLGenPass,
				Summary: "Generate a random password in hexadecimal (256 bits by default)."},
			{Name: "dryrun", Arity: -4, Flags: admin, Syntax: "username command [arg [arg ...]]", Since: "7.0.0",
				Parse: parseACLDryRun, Summary: "Check whether a user may run a command. Returns OK or the reason for the denial."},
			{Name: "log", Arity: -2, Flags: admin, Syntax: "[count | RESET]", Since: "6.0.0",
				Complexity: command.Linear("entries"), Parse: parseACLLog,
				Summary: "List the denied commands and failed logins on this node, newest first. RESET clears the log."},
			{Name: "load", Arity: 2, Flags: admin, Since: "6.0.0", Parse: parseACLFile,
				Summary: "Not supported: users are stored in the cluster, not in a file."},
			{Name: "save", Arity: 2, Flags: admin, Since: "6.0.0", Parse: parseACLFile,
				Summary: "Not supported: ACL changes are saved immediately."},
			command.HelpRow("6.0.0"),
		},
	}
}

func parseACLSetUser(p *command.Parser) command.Request {
	name := string(p.Next())
	switch {
	case !acl.ValidName(name):
		p.Fail("ERR Usernames can't contain spaces or null characters")
	case len(name) > auth.MaxNameBytes:
		p.Fail("ERR " + command.TooLarge("name", auth.MaxNameBytes))
	}
	rules := make([]string, 0, len(p.Args))
	for p.More() {
		rules = append(rules, string(p.Next()))
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		return c.ReplyOKUnless(handlerOf(c.Host).auth.SetUser(ctx, name, rules))
	}}
}

func parseACLDelUser(p *command.Parser) command.Request {
	names := p.Words()
	for _, name := range names {
		if string(name) == acl.Default {
			p.Fail("ERR The 'default' user cannot be removed")
		}
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		s := sessionOf(c.Host)
		s.auth.deletingUsers.Store(true) // reply first, even if it deletes its own user
		defer s.auth.deletingUsers.Store(false)
		n := 0
		for _, name := range names {
			there, err := handlerOf(c.Host).auth.DeleteUser(ctx, string(name))
			switch {
			case err != nil && n > 0: // err may wrongly claim that nothing was changed
				return fmt.Errorf("%w: the command was interrupted after deleting %d of the users; run it again to delete the rest: %s",
					router.ErrUncertain, n, router.Cause(err))
			case err != nil:
				return err
			case there:
				n++
			}
		}
		s.closing = s.closing || s.auth.entry.Load().User() == nil
		c.W.Int(int64(n))
		return nil
	}}
}

func parseACLGetUser(p *command.Parser) command.Request {
	name := string(p.Next())
	return command.Request{Local: func(c *command.Call) {
		u := handlerOf(c.Host).auth.Users.Get(name).User()
		if u == nil {
			c.W.Null()
			return
		}
		c.Reply(describeUser(u))
	}}
}

func parseACLSetLimit(p *command.Parser) command.Request {
	name := p.Next()
	if !p.Is("CLIENTS") {
		p.Fail("ERR unknown limit '" + command.QuoteArg(p.Next(), 128) + "'; the only limit is CLIENTS")
	}
	clients := p.Between(0, math.MaxInt32, "ERR the limit must be an integer from 0 to 2147483647; 0 means no limit")
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		err := handlerOf(c.Host).auth.SetClientsMax(ctx, string(name), uint32(clients))
		if errors.Is(err, auth.ErrNoUser) {
			return resp.Error("ERR User '" + command.QuoteArg(name, 128) + "' not found; create it with ACL SETUSER")
		}
		return c.ReplyOKUnless(err)
	}}
}

func parseACLGetLimit(p *command.Parser) command.Request {
	name := string(p.Next())
	return command.Request{Local: func(c *command.Call) {
		users := handlerOf(c.Host).auth
		e := users.Users.Get(name)
		if e == nil {
			c.W.Null()
			return
		}
		c.Reply(command.Map{{"clients", users.ClientsMax(e)}})
	}}
}

func describeUser(u *acl.User) command.Map {
	own, more := u.Rights()
	fields := command.Map{{"flags", command.Set(u.Flags())}, {"passwords", u.Passwords()}}
	fields = append(fields, describeRights(own)...)
	selectors := command.ArrayOf(more, func(r acl.Rights) any { return describeRights(r) })
	return append(fields, command.MapEntry{"selectors", selectors})
}

func describeRights(r acl.Rights) command.Map {
	return command.Map{{"commands", r.Commands}, {"keys", r.Keys}, {"channels", r.Channels}}
}

func runACLList(c *command.Call) {
	var lines []string
	for _, name := range handlerOf(c.Host).auth.Users.Names() {
		u := handlerOf(c.Host).auth.Users.Get(name).User()
		if u != nil {
			lines = append(lines, "user "+name+" "+u.Rules())
		}
	}
	c.Reply(lines)
}

func runACLUsers(c *command.Call) { c.Reply(handlerOf(c.Host).auth.Users.Names()) }

func runACLWhoAmI(c *command.Call) { c.W.BulkString(sessionOf(c.Host).auth.userName()) }

func parseACLCat(p *command.Parser) command.Request {
	if len(p.Args) > 1 {
		p.FailSubcommand()
	}
	catalog := handlerOf(p.Host).auth.Catalog
	if !p.More() {
		return command.Request{Local: func(c *command.Call) { c.Reply(catalog.Categories()) }}
	}
	category := string(p.Next())
	if !catalog.HasCategory(category) {
		p.Fail("ERR Unknown category '" + command.QuoteArg([]byte(category), 128) + "'")
	}
	return command.Request{Local: func(c *command.Call) { c.Reply(catalog.InCategory(category)) }}
}

const genPassBitsMax = 4096

func parseACLGenPass(p *command.Parser) command.Request {
	bits := int64(256)
	if len(p.Args) > 1 {
		p.FailSubcommand()
	}
	if p.More() {
		bits = p.Between(1, genPassBitsMax,
			"ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
	}
	return command.Request{Local: func(c *command.Call) {
		digits := (bits + 3) / 4
		c.W.BulkString(handlerOf(c.Host).auth.GeneratePassword(int(digits))[:digits])
	}}
}

func parseACLDryRun(p *command.Parser) command.Request {
	name, line := string(p.Next()), p.Words()
	e := handlerOf(p.Host).auth.Users.Get(name)
	if e == nil {
		p.Fail("ERR User '" + command.QuoteArg([]byte(name), 128) + "' not found")
		return command.Request{}
	}
	row, err := p.Table.Resolve(line)
	if row == nil {
		if !strings.HasPrefix(err, "ERR wrong number") {
			err = "ERR Command '" + command.QuoteArg(line[0], 128) + "' not found"
		}
		p.Fail(err)
		return command.Request{}
	}
	return command.Request{Local: func(c *command.Call) {
		user := e.User()
		if user == nil {
			c.W.Error("ERR User '" + command.QuoteArg([]byte(name), 128) + "' not found")
			return
		}
		why, at := checkACL(user, row, line)
		if why == acl.Allowed {
			c.W.SimpleString("OK")
			return
		}
		c.W.BulkString(deniedText(user, row, why, line[at], true))
	}}
}

func parseACLLog(p *command.Parser) command.Request {
	if len(p.Args) > 1 {
		p.FailSubcommand()
	}
	if p.Is("RESET") {
		return command.Request{Local: func(c *command.Call) {
			handlerOf(c.Host).auth.Log.Reset()
			c.W.SimpleString("OK")
		}}
	}
	n := int64(10)
	if p.More() {
		n = max(p.Int(), 0)
	}
	return command.Request{Local: func(c *command.Call) {
		user, name := c.Host.User(), string(c.Host.Caller().User)
		lines := slices.DeleteFunc(handlerOf(c.Host).auth.Log.Newest(math.MaxInt32), func(d auth.Denial) bool {
			return d.Reason == "key" && d.User != name && !user.MayRead([]byte(d.Object))
		})
		c.Reply(command.ArrayOf(lines[:min(int64(len(lines)), n)], func(d auth.Denial) any {
			return command.Map{{"count", d.Count}, {"reason", d.Reason}, {"context", d.Context}, {"object", d.Object},
				{"username", d.User}, {"age-seconds", max(c.Now().Sub(d.Last).Seconds(), 0)},
				{"client-info", d.Client}, {"entry-id", d.ID},
				{"timestamp-created", d.First.UnixMilli()}, {"timestamp-last-updated", d.Last.UnixMilli()}}
		}))
	}}
}

func parseACLFile(p *command.Parser) command.Request {
	p.Fail("ERR there is no ACL file: users are stored in the cluster, and every change is saved and applied on all nodes")
	return command.Request{}
}
