package commands

import (
	"context"
	"strconv"

	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
)

// parseAuth makes a request of its own step, so that what is pipelined behind it is judged as the new user's.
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
		if err := c.s.auth.authenticate(ctx, user, password, "AUTH"); err != nil {
			return err
		}
		c.w.SimpleString("OK")
		return nil
	}}
}

// helloAsked is what HELLO was given.
type helloAsked struct {
	proto       int // 0: as it is
	auth, named bool
	user, name  string
	password    []byte
}

func parseHello(p *parser) request {
	a := helloAsked{}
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
			p.fail("ERR Syntax error in HELLO option '" + shown(p.next(), 128) + "'")
		}
	}
	return request{run: func(ctx context.Context, c *call) error { return c.hello(ctx, &a) }}
}

// hello is a step of its own, as AUTH is.
func (c *call) hello(ctx context.Context, a *helloAsked) error {
	if a.auth {
		if err := c.s.auth.authenticate(ctx, a.user, a.password, "HELLO"); err != nil {
			return err
		}
	}
	if !c.s.auth.authenticated() {
		return resp.Error(errNoAuthHello)
	}
	if a.proto != 0 && a.proto != c.w.Proto() {
		if !c.inTxn { // else the reply of EXEC is half written
			c.s.collect()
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
	writeDetails(w, []detail{{"server", "redis"}, {"version", info.RedisVersion}, {"proto", w.Proto()}, {"id", s.conn.ID}, {"mode", s.info.mode()},
		{"role", "master"}, {"modules", []string{}}})
}

func connectionRows() []Command {
	const early = "noscript loading stale fast no_auth allow_busy"
	rows := []Command{
		{Name: "ping", Arity: -1, Flags: "fast", Syntax: "[message]", Since: "1.0.0", Summary: "Return PONG, or the message if one is given.", parse: parsePing},
		{Name: "echo", Arity: 2, Flags: "loading stale fast", Syntax: "message", Since: "1.0.0", Summary: "Return the message.", parse: parseEcho},
		{Name: "hello", Arity: -1, Flags: early, Syntax: "[protover [AUTH username password] [SETNAME clientname]]", Since: "6.0.0", Summary: "Select protocol version 2 or 3, optionally authenticate, and return server information.", parse: parseHello},
		{Name: "auth", Arity: -2, Flags: early, Syntax: "[username] password", Since: "1.0.0", Summary: "Authenticate this connection.", parse: parseAuth},
		{Name: "select", Arity: 2, Flags: "loading stale fast", Syntax: "index", Since: "1.0.0", Summary: "Select a database. Only database 0 exists.", parse: parseSelect},
		{Name: "quit", Arity: -1, Flags: early, Since: "1.0.0", Summary: "Close the connection.", direct: directQuit},
		{Name: "reset", Arity: 1, Flags: early, Since: "6.2.0", Summary: "Reset the connection to its initial state.", direct: directReset},
		clientRow(),
	}
	return grouped("connection", "connection", rows)
}

func parsePing(p *parser) request {
	if len(p.args) > 1 {
		p.arity()
	}
	if !p.more() {
		return pong
	}
	text := p.next()
	return request{local: func(c *call) {
		if c.s.pubsub.listensInRESP2(c.w) {
			c.pongBeside(text)
			return
		}
		c.w.Bulk(text)
	}}
}

var pong = request{local: func(c *call) {
	if c.s.pubsub.listensInRESP2(c.w) {
		c.pongBeside(nil)
		return
	}
	c.w.SimpleString("PONG")
}}

// pongBeside answers PING in the form of a message, which is all that a subscribed client in RESP2 understands.
func (c *call) pongBeside(text []byte) {
	c.w.Array(2)
	c.w.BulkString("pong")
	c.w.Bulk(text)
}

func parseEcho(p *parser) request {
	text := p.next()
	return request{local: func(c *call) { c.w.Bulk(text) }}
}

func parseSelect(p *parser) request {
	if p.int() != 0 {
		p.fail(errDBIndex)
	}
	return replyLocalOK
}

var replyLocalOK = request{local: func(c *call) { c.w.SimpleString("OK") }}

func directQuit(s *Session, x *execution) {
	s.closing = true
	x.w.SimpleString("OK")
}

func directReset(s *Session, x *execution) {
	s.txn.dropTransaction()
	s.txn.rollback()
	s.pubsub.dropSubscriptions()
	s.leaveMonitor()
	s.tracking.untrack()
	s.mute, s.replicas = nil, nil
	s.collect()
	x.w.SetProto(2)
	s.info.setName("")
	s.auth.becomeDefault()
	x.w.SimpleString("RESET")
}

// clientName takes a name that fits the line of CLIENT LIST.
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

// printable tells whether text has no spaces, newlines or special characters.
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
