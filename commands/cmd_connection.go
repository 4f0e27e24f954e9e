package commands

import (
	"context"
	"math"
	"slices"

	"kahuna/commands/command"
	"kahuna/commands/data"
	"kahuna/internal/redis/acl"
	"kahuna/internal/redis/resp"
)

// parseAuth returns a run request, which executes on its own, so that later pipelined commands are
// authorized as the new user.
func parseAuth(p *command.Parser) command.Request {
	args := p.Words()
	switch {
	case len(args) > 2:
		p.Fail(command.ErrSyntax)
	case len(args) == 1 && handlerOf(p.Host).auth.Users.Default().User().NoPassword():
		p.Fail(errNoPassword)
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		user, password := acl.Default, args[len(args)-1]
		if len(args) == 2 {
			user = string(args[0])
		}
		return c.ReplyOKUnless(sessionOf(c.Host).auth.authenticate(ctx, user, password, "AUTH"))
	}}
}

type helloOptions struct {
	proto       int // 0 keeps the current version
	auth, named bool
	user, name  string
	password    []byte
	replyTime   bool
}

func parseHello(p *command.Parser) command.Request {
	a := helloOptions{}
	if p.More() {
		a.proto = int(p.AtLeast(math.MinInt64, "ERR Protocol version is not an integer or out of range"))
		if a.proto != resp.RESP2 && a.proto != resp.RESP3 {
			p.Fail(errNoProto)
		}
	}
	for p.More() {
		switch {
		case len(p.Args) > 2 && p.Is("AUTH"):
			a.auth, a.user, a.password = true, string(p.Next()), p.Next()
		case len(p.Args) > 1 && p.Is("SETNAME"):
			a.named, a.name = true, takeClientName(p)
		case p.Is("REPLYTIME"):
			a.replyTime = true
		default:
			p.Fail("ERR Syntax error in HELLO option '" + command.QuoteArg(p.Next(), 128) + "'")
		}
	}
	return command.Request{Run: func(ctx context.Context, c *command.Call) error { return hello(ctx, c, &a) }}
}

// hello executes HELLO. Like AUTH, it is not batched.
func hello(ctx context.Context, c *command.Call, a *helloOptions) error {
	s := sessionOf(c.Host)
	if a.auth && !s.h.sentinel {
		if err := s.auth.authenticate(ctx, a.user, a.password, "HELLO"); err != nil {
			return err
		}
	}
	if !s.auth.authenticated() {
		return resp.Error(errNoAuthHello)
	}
	if a.proto != 0 && a.proto != c.W.Proto() {
		if !c.InTxn { // in a transaction, the reply to EXEC is incomplete
			s.drainPushes()
		}
		c.W.SetProto(a.proto)
	}
	if a.named {
		s.info.setName(a.name)
	}
	reply := command.Map{{"server", "redis"}, {"version", s.h.identity().RedisVersion}, {"proto", c.W.Proto()},
		{"id", s.Conn.ID}, {"mode", s.info.mode()}, {"role", "master"}, {"modules", command.Array{}}}
	if a.replyTime {
		s.ownClient = true
		reply = append(reply, s.replyTimeFields()...)
	}
	c.Reply(reply)
	return nil
}

// identity returns a NodeInfo for the fields that never change once the node has joined a cluster. It saves a new connection
// the cost of the statistics.
func (h *Handler) identity() *command.NodeInfo {
	if info := h.firstInfo.Load(); info != nil && info.ClusterID != "" {
		return info
	}
	info := h.Backend.Info()
	h.firstInfo.Store(&info)
	return &info
}

func connectionRows() []command.Row {
	const early = "noscript loading stale fast no_auth allow_busy"
	rows := []command.Row{
		{Name: "ping", Arity: -1, Flags: "fast", Syntax: "[message]", Since: "1.0.0", Parse: parsePing,
			Summary: "Return PONG, or the message if one is given."},
		{Name: "echo", Arity: 2, Flags: "loading stale fast", Syntax: "message", Since: "1.0.0", Parse: parseEcho,
			Summary: "Return the message."},
		{Name: "hello", Arity: -1, Flags: early, Syntax: "[protover [AUTH username password] [SETNAME clientname] [REPLYTIME]]", Since: "6.0.0",
			Parse: parseHello, Summary: "Select protocol version 2 or 3, optionally authenticate, and return server information. " +
				"REPLYTIME adds estimates of how long a reply takes, the cluster's ID, and the cluster_state of CLUSTER INFO."},
		{Name: "auth", Arity: -2, Flags: early, Syntax: "[username] password", Since: "1.0.0", Parse: parseAuth,
			Summary: "Authenticate this connection."},
		{Name: "select", Arity: 2, Flags: "loading stale fast", Syntax: "index", Since: "1.0.0", Parse: data.ParseSelect,
			Summary: "Select one of the databases 0 to 15. Each has its own keys, locks and sequences."},
		{Name: "quit", Arity: -1, Flags: early, Since: "1.0.0", Direct: direct(directQuit), Summary: "Close the connection."},
		{Name: "reset", Arity: 1, Flags: early, Since: "6.2.0", Direct: direct(directReset), Summary: "Reset the connection to its initial state."},
		clientRow(),
	}
	return command.Grouped("connection", "connection", rows)
}

func parsePing(p *command.Parser) command.Request {
	if len(p.Args) > 1 {
		p.FailArity()
	}
	if !p.More() {
		return pong
	}
	text := p.Next()
	return pingRequest(text, text)
}

var pong = pingRequest(command.Status("PONG"), nil)

// pingRequest answers PING. A subscribed RESP2 client expects text in the form of a message instead.
func pingRequest(reply any, text []byte) command.Request {
	return command.Request{Effect: command.AffectsNothing, Local: func(c *command.Call) {
		if sessionOf(c.Host).pubsub.subscribedInRESP2(c.W) {
			c.Reply(command.Array{"pong", text})
			return
		}
		c.Reply(reply)
	}}
}

func parseEcho(p *command.Parser) command.Request {
	text := p.Next()
	return command.Request{Effect: command.AffectsNothing, Local: func(c *command.Call) { c.W.Bulk(text) }}
}

func directQuit(s *Session, x *execution) {
	s.closing = true
	x.w.SimpleString("OK")
}

func directReset(s *Session, x *execution) {
	s.txn.discardMulti()
	s.txn.rollback()
	s.pubsub.unsubscribeAll()
	s.Watches.Close()
	s.leaveMonitor()
	s.tracking.disable()
	s.replyMode, s.Replicas = nil, nil
	s.drainPushes()
	x.w.SetProto(2)
	s.info.setName("")
	s.info.db.Store(0)
	s.auth.resetUser()
	x.w.SimpleString("RESET")
}

// takeClientName consumes a name that is safe to show in CLIENT LIST.
func takeClientName(p *command.Parser) string {
	name := p.Bounded("name", p.Limits.NameBytes)
	if !printable(name) {
		p.Fail(errClientName)
	}
	return string(name)
}

// printable reports whether text consists of printable ASCII characters other than space.
func printable(text []byte) bool {
	return !slices.ContainsFunc(text, func(b byte) bool { return b < '!' || b > '~' })
}
