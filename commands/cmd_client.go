package commands

import (
	"strings"
)

func clientRow() Command {
	const flags = "noscript loading stale"
	row := Command{
		Name: "client", Arity: -2, Flags: flags, Since: "2.4.0", Group: "connection", Categories: "connection",
		Summary: "Inspect and manage client connections.",
		Sub: []Command{
			{Name: "id", Arity: 2, Since: "5.0.0", parse: parseClientID, Summary: "Return the ID of this connection."},
			{Name: "getname", Arity: 2, Since: "2.6.9", parse: parseClientGetName,
				Summary: "Return the name of this connection, or nil."},
			{Name: "setname", Arity: 3, Syntax: "connection-name", Since: "2.6.9", parse: parseClientSetName,
				Summary: "Set the name of this connection."},
			{Name: "setinfo", Arity: 4, Flags: flags + " fast", Syntax: "LIB-NAME libname | LIB-VER libver", Since: "7.2.0",
				parse: parseClientSetInfo, Summary: "Record the name or version of the client library."},
			{Name: "info", Arity: 2, Since: "6.2.0", parse: parseClientInfo,
				Summary: "Describe this connection in the format of CLIENT LIST."},
			{Name: "list", Arity: -2, Flags: flags + " admin", Syntax: "[TYPE type] [ID client-id [client-id ...]]", Since: "2.4.0",
				Complexity: linear("client connections"), parse: parseClientList,
				Summary: "List the client connections of this node."},
			{Name: "kill", Arity: -3, Flags: flags + " admin",
				Syntax: "ip:port | [ID client-id] [TYPE type] [USER username] [ADDR ip:port] [LADDR ip:port] [SKIPME yes/no] [MAXAGE seconds]",
				Since:  "2.4.0", Complexity: linear("client connections"), parse: parseClientKill,
				Summary: "Close client connections on this node."},
			{Name: "unblock", Arity: -3, Flags: flags + " admin", Syntax: "client-id [TIMEOUT | ERROR]", Since: "5.0.0",
				parse: parseClientUnblock,
				Summary: "End the blocking command of a client on this node, as a timeout or with an error. Returns 1, " +
					"or 0 if the client is not blocked."},
			{Name: "pause", Arity: -3, Flags: flags + " admin", Syntax: "timeout [WRITE | ALL]", Since: "3.0.0",
				parse: parseClientPause,
				Summary: "Suspend all commands, or only writes, of this node's clients for timeout milliseconds. Leases " +
					"and keys still expire."},
			{Name: "unpause", Arity: 2, Flags: flags + " admin", Since: "6.2.0",
				Complexity: linear("paused clients"), parse: parseClientUnpause, Summary: "End CLIENT PAUSE."},
			{Name: "no-evict", Arity: 3, Flags: flags + " admin", Syntax: "ON | OFF", Since: "7.0.0", parse: parseOnOff,
				Summary: "Accepted and ignored: connections are never evicted."},
			{Name: "no-touch", Arity: 3, Syntax: "ON | OFF", Since: "7.2.0", parse: parseOnOff,
				Summary: "Accepted and ignored: keys have no access time."},
			{Name: "reply", Arity: 3, Syntax: "ON | OFF | SKIP", Since: "3.2.0", direct: directClientReply,
				Summary: "Turn replies on or off, or skip the reply to the next command."},
			helpRow("5.0.0"),
		},
	}
	row.Sub = append(row.Sub, trackingRows(flags)...)
	return row
}

func parseClientID(*parser) request {
	return request{local: func(c *call) { c.w.Int(c.s.conn.ID) }}
}

func parseClientGetName(*parser) request {
	return request{local: func(c *call) {
		name := c.s.info.getName()
		if name == "" {
			c.w.Null()
			return
		}
		c.w.BulkString(name)
	}}
}

func parseClientSetName(p *parser) request {
	name := takeClientName(p)
	return request{local: func(c *call) {
		c.s.info.setName(name)
		c.w.SimpleString("OK")
	}}
}

func parseClientSetInfo(p *parser) request {
	attribute := p.next()
	value := p.next()
	if len(value) > p.h.limits.NameBytes {
		p.fail("ERR " + tooLarge("name", p.h.limits.NameBytes))
	}
	var field func(i *clientInfo) *string
	switch strings.ToLower(string(attribute)) {
	case "lib-name":
		field = func(i *clientInfo) *string { return &i.libName }
	case "lib-ver":
		field = func(i *clientInfo) *string { return &i.libVer }
	default:
		p.fail("ERR Unrecognized option '" + quoteArg(attribute, 128) + "'")
	}
	if !printable(value) {
		p.fail("ERR " + strings.ToLower(string(attribute)) + " cannot contain spaces, newlines or special characters.")
	}
	return request{local: func(c *call) {
		c.s.info.mu.Lock()
		*field(&c.s.info) = string(value)
		c.s.info.mu.Unlock()
		c.w.SimpleString("OK")
	}}
}

func parseClientInfo(*parser) request {
	return request{local: func(c *call) {
		c.s.info.proto.Store(int32(c.w.Proto()))
		c.w.Verbatim("txt", c.s.info.line())
	}}
}

func parseClientList(p *parser) request {
	var ids map[int64]bool
	kind := ""
	for p.more() {
		switch {
		case len(p.args) > 1 && p.is("TYPE"):
			kind = takeClientType(p)
		case len(p.args) > 1 && p.is("ID"):
			ids = map[int64]bool{}
			for p.more() {
				id, ok := parseID(p.next())
				if !ok {
					p.fail("ERR Invalid client ID")
				}
				ids[id] = true
			}
		default:
			p.fail(errSyntax)
		}
	}
	return request{local: func(c *call) {
		var b strings.Builder
		c.s.info.proto.Store(int32(c.w.Proto()))
		for _, s := range c.s.h.clients.all() {
			if (kind == "" || kind == s.info.kind()) && (ids == nil || ids[s.conn.ID]) {
				b.WriteString(s.info.line())
			}
		}
		c.w.Verbatim("txt", b.String())
	}}
}

// takeClientType consumes a client type. Only normal and pubsub match any client.
func takeClientType(p *parser) string {
	arg := p.next()
	switch kind := lower(arg); kind {
	case "normal", "pubsub", "master", "replica":
		return kind
	case "slave":
		return "replica"
	}
	p.fail("ERR Unknown client type '" + quoteArg(arg, 128) + "'")
	return ""
}

func parseOnOff(p *parser) request {
	if !p.is("ON") && !p.is("OFF") {
		p.fail(errSyntax)
	}
	return replyLocalOK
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

func parseClientKill(p *parser) request {
	if len(p.args) == 1 {
		return killOne(takeAddress(p))
	}
	f := killFilter{}
	for p.more() {
		switch {
		case len(p.args) < 2:
			p.fail(errSyntax)
		case p.is("ID"):
			id, ok := parseID(p.next())
			if !ok {
				p.fail(errBadClientID)
			}
			f.id = id
		case p.is("TYPE"):
			f.kind = takeClientType(p)
		case p.is("ADDR"):
			f.addr = takeAddress(p)
		case p.is("LADDR"):
			f.laddr = takeAddress(p)
		case p.is("USER"):
			if f.user = string(p.next()); p.h.auth.Users.Get(f.user) == nil {
				p.fail("ERR No such user '" + quoteArg([]byte(f.user), 128) + "'")
			}
		case p.is("MAXAGE"):
			if f.olderThan = p.int(); f.olderThan < 1 {
				p.fail(errMaxAge)
			}
		case p.is("SKIPME"):
			f.includeCaller = takeSkipMe(p)
		default:
			p.fail(errSyntax)
		}
	}
	return request{local: func(c *call) { c.w.Int(int64(c.s.h.kill(f, c.s))) }}
}

func takeAddress(p *parser) *string {
	s := string(p.next())
	return &s
}

// takeSkipMe consumes the argument of SKIPME and reports whether the caller may be closed too.
func takeSkipMe(p *parser) (include bool) {
	switch {
	case p.is("NO"):
		return true
	case p.is("YES"):
	default:
		p.fail(errSyntax)
	}
	return false
}

func killOne(addr *string) request {
	return request{local: func(c *call) {
		if c.s.h.kill(killFilter{addr: addr, includeCaller: true}, c.s) == 0 {
			c.w.Error(errNoSuchClient)
			return
		}
		c.w.SimpleString("OK")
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
		(f.olderThan == 0 || int64(s.h.now().Sub(s.info.since).Seconds()) >= f.olderThan) &&
		(f.id == 0 || f.id == s.conn.ID) &&
		(f.addr == nil || *f.addr == s.conn.Remote) &&
		(f.laddr == nil || *f.laddr == s.conn.Local) &&
		(f.user == "" || f.user == s.auth.userName())
}

// replyMode suppresses replies after CLIENT REPLY OFF or SKIP.
type replyMode struct {
	skip bool // only for the next command
}

// serve executes one command and discards its reply. As in Redis, subscription confirmations are
// still sent, because they are messages.
func (m *replyMode) serve(s *Session, x *execution, refused string) {
	mark, keep := x.w.Len(), false
	if len(x.args) > 0 {
		row := s.h.table.find(x.args[0])
		keep = row != nil && row.Group == "pubsub" && row.allowedWhileSubscribed()
		s.dispatch(x)
	} else {
		s.reject(x, refused)
	}
	s.flush(x)
	if s.replyMode == m && (!keep || isError(x.w, mark)) {
		x.w.Truncate(mark)
	}
	if s.replyMode == m && m.skip {
		s.replyMode = nil
	}
}

// directClientReply applies the new mode to its own reply too: only ON is answered.
func directClientReply(s *Session, x *execution) {
	switch arg := x.args[2]; {
	case equalFold(arg, "ON"):
		s.replyMode = nil
		x.w.SimpleString("OK")
	case equalFold(arg, "OFF"):
		s.replyMode = &replyMode{}
	case equalFold(arg, "SKIP"):
		if s.replyMode == nil || s.replyMode.skip {
			s.replyMode = &replyMode{skip: true}
		}
	default:
		x.w.Error(errSyntax)
	}
}

func parseClientUnblock(p *parser) request {
	id, why := p.int(), errUnblockTimeout
	if p.more() {
		switch {
		case p.is("TIMEOUT"):
		case p.is("ERROR"):
			why = errUnblockError
		default:
			p.fail("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
		}
		p.end()
	}
	return request{local: func(c *call) {
		if s := c.s.h.clients.get(id); s != nil && s.unblock(why) {
			c.w.Int(1)
			return
		}
		c.w.Int(0)
	}}
}
