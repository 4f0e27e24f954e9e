package commands

import (
	"math"
	"strconv"
	"strings"

	"kahuna/commands/command"
)

func clientRow() command.Row {
	const flags = "noscript loading stale"
	row := command.Row{
		Name: "client", Arity: -2, Flags: flags, Since: "2.4.0", Group: "connection", Categories: "connection",
		Summary: "Inspect and manage client connections.",
		Sub: []command.Row{
			{Name: "id", Arity: 2, Since: "5.0.0", Parse: command.NoArgs(runClientID), Summary: "Return the ID of this connection."},
			{Name: "getname", Arity: 2, Since: "2.6.9", Parse: command.NoArgs(runClientGetName),
				Summary: "Return the name of this connection, or nil."},
			{Name: "setname", Arity: 3, Syntax: "connection-name", Since: "2.6.9", Parse: parseClientSetName,
				Summary: "Set the name of this connection."},
			{Name: "setinfo", Arity: 4, Flags: flags + " fast", Syntax: "LIB-NAME libname | LIB-VER libver", Since: "7.2.0",
				Parse: parseClientSetInfo, Summary: "Record the name or version of the client library."},
			{Name: "info", Arity: 2, Since: "6.2.0", Parse: command.NoArgs(runClientInfo),
				Summary: "Describe this connection in the format of CLIENT LIST, without the tot-net and tot-cmds fields."},
			{Name: "list", Arity: -2, Flags: flags + " admin", Syntax: "[TYPE type] [ID client-id [client-id ...]]", Since: "2.4.0",
				Complexity: command.Linear("client connections"), Parse: parseClientList,
				Summary: "List the client connections of this node."},
			{Name: "kill", Arity: -3, Flags: flags + " admin",
				Syntax: "ip:port | [ID client-id] [TYPE type] [USER username] [ADDR ip:port] [LADDR ip:port] [SKIPME yes/no] [MAXAGE seconds]",
				Since:  "2.4.0", Complexity: command.Linear("client connections"), Parse: parseClientKill,
				Summary: "Close client connections on this node."},
			{Name: "unblock", Arity: -3, Flags: flags + " admin", Syntax: "client-id [TIMEOUT | ERROR]", Since: "5.0.0",
				Parse: parseClientUnblock,
				Summary: "End the blocking command of a client on this node, as a timeout or with an error. Returns 1, " +
					"or 0 if the client is not blocked."},
			{Name: "pause", Arity: -3, Flags: flags + " admin", Syntax: "timeout [WRITE | ALL]", Since: "3.0.0",
				Parse: parseClientPause,
				Summary: "Suspend all commands, or only writes, of this node's clients for timeout milliseconds. Leases " +
					"and keys still expire."},
			{Name: "unpause", Arity: 2, Flags: flags + " admin", Since: "6.2.0",
				Complexity: command.Linear("paused clients"), Parse: command.NoArgs(runClientUnpause), Summary: "End CLIENT PAUSE."},
			{Name: "no-evict", Arity: 3, Flags: flags + " admin", Syntax: "ON | OFF", Since: "7.0.0", Parse: parseOnOff,
				Summary: "Accepted and ignored: connections are never evicted."},
			{Name: "no-touch", Arity: 3, Syntax: "ON | OFF", Since: "7.2.0", Parse: parseOnOff,
				Summary: "Accepted and ignored: keys have no access time."},
			{Name: "reply", Arity: 3, Syntax: "ON | OFF | SKIP", Since: "3.2.0", Direct: direct(directClientReply),
				Summary: "Turn replies on or off, or skip the reply to the next command."},
			command.HelpRow("5.0.0"),
		},
	}
	row.Sub = append(row.Sub, trackingRows(flags)...)
	return row
}

func runClientID(c *command.Call) { c.W.Int(c.Conn.ID) }

func runClientGetName(c *command.Call) {
	name := sessionOf(c.Host).info.getName()
	c.Reply(command.OrNil(name, name != ""))
}

func parseClientSetName(p *command.Parser) command.Request {
	name := takeClientName(p)
	return command.Request{Local: func(c *command.Call) {
		sessionOf(c.Host).info.setName(name)
		c.W.SimpleString("OK")
	}}
}

func parseClientSetInfo(p *command.Parser) command.Request {
	attribute := p.Next()
	value := p.Bounded("name", p.Limits.NameBytes)
	var field func(i *clientInfo) *string
	switch strings.ToLower(string(attribute)) {
	case "lib-name":
		field = func(i *clientInfo) *string { return &i.libName }
	case "lib-ver":
		field = func(i *clientInfo) *string { return &i.libVer }
	default:
		p.Fail("ERR Unrecognized option '" + command.QuoteArg(attribute, 128) + "'")
	}
	if !printable(value) {
		p.Fail("ERR " + strings.ToLower(string(attribute)) + " cannot contain spaces, newlines or special characters.")
	}
	return command.Request{Local: func(c *command.Call) {
		s := sessionOf(c.Host)
		s.info.mu.Lock()
		*field(&s.info) = string(value)
		s.info.mu.Unlock()
		s.noteLibrary(s.info.library())
		c.W.SimpleString("OK")
	}}
}

func runClientInfo(c *command.Call) {
	s := sessionOf(c.Host)
	s.info.proto.Store(int32(c.W.Proto()))
	c.W.Verbatim("txt", s.info.line(false))
}

func parseClientList(p *command.Parser) command.Request {
	var ids map[int64]bool
	kind := ""
	for p.More() {
		switch {
		case len(p.Args) > 1 && p.Is("TYPE"):
			kind = takeClientType(p)
		case len(p.Args) > 1 && p.Is("ID"):
			ids = map[int64]bool{}
			for p.More() {
				ids[takeClientID(p, "ERR Invalid client ID")] = true
			}
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return command.Request{Local: func(c *command.Call) {
		var b strings.Builder
		sessionOf(c.Host).info.proto.Store(int32(c.W.Proto()))
		for _, s := range handlerOf(c.Host).clients.all() {
			if (kind == "" || kind == s.info.kind()) && (ids == nil || ids[s.Conn.ID]) {
				b.WriteString(s.info.line(true))
			}
		}
		c.W.Verbatim("txt", b.String())
	}}
}

// takeClientID consumes the ID of a connection, and fails with text if it is invalid.
func takeClientID(p *command.Parser, text string) int64 {
	id, err := strconv.ParseInt(string(p.Next()), 10, 64)
	if err != nil || id <= 0 {
		p.Fail(text)
	}
	return id
}

// takeClientType consumes a client type. Only normal and pubsub match any client.
func takeClientType(p *command.Parser) string {
	arg := p.Next()
	switch kind := command.Lower(arg); kind {
	case "normal", "pubsub", "master", "replica":
		return kind
	case "slave":
		return "replica"
	}
	p.Fail("ERR Unknown client type '" + command.QuoteArg(arg, 128) + "'")
	return ""
}

func parseOnOff(p *command.Parser) command.Request {
	p.Either("ON", "OFF")
	return command.ReplyLocalOK
}

// killFilter selects the connections for CLIENT KILL. A zero field matches every connection.
type killFilter struct {
	id            int64
	addr, laddr   *string // an empty address matches no connection
	user          string
	kind          string
	olderThan     int64 // seconds
	includeCaller bool
}

func parseClientKill(p *command.Parser) command.Request {
	if len(p.Args) == 1 {
		return killOne(takeAddress(p))
	}
	f := killFilter{}
	for p.More() {
		switch {
		case len(p.Args) < 2:
			p.Fail(command.ErrSyntax)
		case p.Is("ID"):
			f.id = takeClientID(p, errBadClientID)
		case p.Is("TYPE"):
			f.kind = takeClientType(p)
		case p.Is("ADDR"):
			f.addr = takeAddress(p)
		case p.Is("LADDR"):
			f.laddr = takeAddress(p)
		case p.Is("USER"):
			f.user = string(p.Next())
			if handlerOf(p.Host).auth.Users.Get(f.user) == nil {
				p.Fail("ERR No such user '" + command.QuoteArg([]byte(f.user), 128) + "'")
			}
		case p.Is("MAXAGE"):
			f.olderThan = p.Between(1, math.MaxInt64, errMaxAge)
		case p.Is("SKIPME"):
			f.includeCaller = p.Either("NO", "YES")
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return command.Request{Local: func(c *command.Call) { c.W.Int(int64(handlerOf(c.Host).kill(f, sessionOf(c.Host)))) }}
}

func takeAddress(p *command.Parser) *string {
	s := string(p.Next())
	return &s
}

func killOne(addr *string) command.Request {
	return command.Request{Local: func(c *command.Call) {
		if handlerOf(c.Host).kill(killFilter{addr: addr, includeCaller: true}, sessionOf(c.Host)) == 0 {
			c.W.Error(errNoSuchClient)
			return
		}
		c.W.SimpleString("OK")
	}}
}

// kill closes the matching connections and returns their number. The caller's own connection closes
// after its reply.
func (h *Handler) kill(f killFilter, caller *Session) (n int) {
	for _, s := range h.clients.all() {
		if !f.matches(s) || s == caller && !f.includeCaller {
			continue
		}
		n++
		if s == caller {
			s.closing = true
		} else {
			s.kill()
		}
	}
	return n
}

func (f *killFilter) matches(s *Session) bool {
	return (f.kind == "" || f.kind == s.info.kind()) &&
		(f.olderThan == 0 || int64(s.h.Now().Sub(s.info.since).Seconds()) >= f.olderThan) &&
		(f.id == 0 || f.id == s.Conn.ID) &&
		(f.addr == nil || *f.addr == s.Conn.Remote) &&
		(f.laddr == nil || *f.laddr == s.Conn.Local) &&
		(f.user == "" || f.user == s.auth.userName())
}

// replyMode suppresses replies after CLIENT REPLY OFF or SKIP.
type replyMode struct {
	skip bool // only for the next command
}

// serve executes one command and discards its reply. As in Redis, subscription confirmations are
// still sent, because they are messages.
func (m *replyMode) serve(s *Session, x *execution, refused string) {
	offset, keep := x.w.Len(), false
	if len(x.args) > 0 {
		row := s.h.Table.Find(x.args[0])
		keep = row != nil && row.Group == "pubsub" && allowedWhileSubscribed(row)
		s.dispatch(x)
	} else {
		s.reject(x, refused)
	}
	s.flush(x)
	if s.replyMode == m && (!keep || command.IsError(x.w, offset)) {
		x.w.Truncate(offset)
	}
	if s.replyMode == m && m.skip {
		s.replyMode = nil
	}
}

// directClientReply applies the new mode to its own reply too: only ON is answered.
func directClientReply(s *Session, x *execution) {
	switch arg := x.args[2]; {
	case command.EqualFold(arg, "ON"):
		s.replyMode = nil
		x.w.SimpleString("OK")
	case command.EqualFold(arg, "OFF"):
		s.replyMode = &replyMode{}
	case command.EqualFold(arg, "SKIP"):
		if s.replyMode == nil || s.replyMode.skip {
			s.replyMode = &replyMode{skip: true}
		}
	default:
		x.w.Error(command.ErrSyntax)
	}
}

func parseClientUnblock(p *command.Parser) command.Request {
	id, why := p.Int(), errUnblockTimeout
	if p.More() {
		switch {
		case p.Is("TIMEOUT"):
		case p.Is("ERROR"):
			why = errUnblockError
		default:
			p.Fail("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
		}
		p.End()
	}
	return command.Request{Local: func(c *command.Call) {
		s := handlerOf(c.Host).clients.get(id)
		c.Reply(s != nil && s.block.cancel(why))
	}}
}
