package commands

import (
	"context"
	"strconv"

	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
)

// parseAuth returns a run request, which executes on its own, so that later pipelined commands are
// authorized as the new user.
func parseAuth(p *parser) request {
	args := p.words()
	switch {
	case len(args) > 2:
		p.fail(errSyntax)
	case len(args) == 1 && p.h.auth.Users.Default().User().NoPassword():
		p.fail(errNoPassword)
	}
	return request{run: func(ctx context.Context, c *call) error {
		user, password := acl.Default, args[len(args)-1]
		if len(args) == 2 {
			user = string(args[0])
		}
		return c.replyOKUnless(c.s.auth.authenticate(ctx, user, password, "AUTH"))
	}}
}

type helloOptions struct {
	proto       int // 0 keeps the current version
	auth, named bool
	user, name  string
	password    []byte
}

func parseHello(p *parser) request {
	a := helloOptions{}
	if p.more() {
		a.proto = takeProtocol(p)
	}
	for p.more() {
		switch {
		case len(p.args) > 2 && p.is("AUTH"):
			a.auth, a.user, a.password = true, string(p.next()), p.next()
		case len(p.args) > 1 && p.is("SETNAME"):
			a.named, a.name = true, takeClientName(p)
		default:
			p.fail("ERR Syntax error in HELLO option '" + quoteArg(p.next(), 128) + "'")
		}
	}
	return request{run: func(ctx context.Context, c *call) error { return c.hello(ctx, &a) }}
}

// hello executes HELLO. Like AUTH, it is not batched.
func (c *call) hello(ctx context.Context, a *helloOptions) error {
	if a.auth {
		if err := c.s.auth.authenticate(ctx, a.user, a.password, "HELLO"); err != nil {
			return err
		}
	}
	if !c.s.auth.authenticated() {
		return resp.Error(errNoAuthHello)
	}
	if a.proto != 0 && a.proto != c.w.Proto() {
		if !c.inTxn { // in a transaction, the reply to EXEC is incomplete
			c.s.drainPushes()
		}
		c.w.SetProto(a.proto)
	}
	if a.named {
		c.s.info.setName(a.name)
	}
	writeHello(c.w, c.s)
	return nil
}

func takeProtocol(p *parser) int {
	v, ok := parseInt(p.next())
	switch {
	case !ok:
		p.fail("ERR Protocol version is not an integer or out of range")
	case v != 2 && v != 3:
		p.fail(errNoProto)
	}
	return int(v)
}

func writeHello(w *resp.Writer, s *Session) {
	info := s.h.backend.Info()
	w.Map(7)
	writeEntries(w, []mapEntry{{"server", "redis"}, {"version", info.RedisVersion}, {"proto", w.Proto()}, {"id", s.conn.ID},
		{"mode", s.info.mode()},
		{"role", "master"}, {"modules", []string{}}})
}

func connectionRows() []Command {
	const early = "noscript loading stale fast no_auth allow_busy"
	rows := []Command{
		{Name: "ping", Arity: -1, Flags: "fast", Syntax: "[message]", Since: "1.0.0", parse: parsePing,
			Summary: "Return PONG, or the message if one is given."},
		{Name: "echo", Arity: 2, Flags: "loading stale fast", Syntax: "message", Since: "1.0.0", parse: parseEcho,
			Summary: "Return the message."},
		{Name: "hello", Arity: -1, Flags: early, Syntax: "[protover [AUTH username password] [SETNAME clientname]]", Since: "6.0.0",
			parse: parseHello, Summary: "Select protocol version 2 or 3, optionally authenticate, and return server information."},
		{Name: "auth", Arity: -2, Flags: early, Syntax: "[username] password", Since: "1.0.0", parse: parseAuth,
			Summary: "Authenticate this connection."},
		{Name: "select", Arity: 2, Flags: "loading stale fast", Syntax: "index", Since: "1.0.0", parse: parseSelect,
			Summary: "Select one of the databases 0 to 15. Each has its own keys, locks and sequences."},
		{Name: "quit", Arity: -1, Flags: early, Since: "1.0.0", direct: directQuit, Summary: "Close the connection."},
		{Name: "reset", Arity: 1, Flags: early, Since: "6.2.0", direct: directReset, Summary: "Reset the connection to its initial state."},
		clientRow(),
	}
	return grouped("connection", "connection", rows)
}

func parsePing(p *parser) request {
	if len(p.args) > 1 {
		p.failArity()
	}
	if !p.more() {
		return pong
	}
	text := p.next()
	return request{effect: affectsNothing, local: func(c *call) {
		if c.s.pubsub.subscribedInRESP2(c.w) {
			c.pongAsMessage(text)
			return
		}
		c.w.Bulk(text)
	}}
}

var pong = request{effect: affectsNothing, local: func(c *call) {
	if c.s.pubsub.subscribedInRESP2(c.w) {
		c.pongAsMessage(nil)
		return
	}
	c.w.SimpleString("PONG")
}}

// pongAsMessage answers PING in the form of a message, which a subscribed RESP2 client expects.
func (c *call) pongAsMessage(text []byte) {
	c.w.Array(2)
	c.w.BulkString("pong")
	c.w.Bulk(text)
}

func parseEcho(p *parser) request {
	text := p.next()
	return request{effect: affectsNothing, local: func(c *call) { c.w.Bulk(text) }}
}

var replyLocalOK = request{effect: affectsNothing, local: func(c *call) { c.w.SimpleString("OK") }}

func directQuit(s *Session, x *execution) {
	s.closing = true
	x.w.SimpleString("OK")
}

func directReset(s *Session, x *execution) {
	s.txn.discardMulti()
	s.txn.rollback()
	s.pubsub.unsubscribeAll()
	s.leaveMonitor()
	s.tracking.disable()
	s.replyMode, s.replicas = nil, nil
	s.drainPushes()
	x.w.SetProto(2)
	s.info.setName("")
	s.info.db.Store(0)
	s.auth.resetUser()
	x.w.SimpleString("RESET")
}

// takeClientName consumes a name that is safe to show in CLIENT LIST.
func takeClientName(p *parser) string {
	name := p.next()
	if len(name) > p.h.limits.NameBytes {
		p.fail("ERR " + tooLarge("name", p.h.limits.NameBytes))
	}
	if !printable(name) {
		p.fail(errClientName)
	}
	return string(name)
}

// printable reports whether text consists of printable ASCII characters other than space.
func printable(text []byte) bool {
	for _, b := range text {
		if b < '!' || b > '~' {
			return false
		}
	}
	return true
}

func parseID(b []byte) (int64, bool) {
	v, err := strconv.ParseInt(string(b), 10, 64)
	return v, err == nil && v > 0
}
