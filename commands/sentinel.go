package commands

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"

	"kahuna/commands/command"
	"kahuna/internal/cluster/sentinel"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/resp"
)

const (
	masterName = "kahuna"

	errNoSuchMaster = "ERR No such master with that name; the master's name is " + masterName
	errNoMasterYet  = resp.Error("TRYAGAIN this node does not know the current master yet; ask another node")
	// sentinelHint follows the error for an unknown command.
	sentinelHint = "(this is a Sentinel port; send commands to the address from SENTINEL GET-MASTER-ADDR-BY-NAME " + masterName + ")"
)

// Sentinel is the handler of the Sentinel port. It has its own command table, channels and default user, so its
// clients need no login and reach nothing of the other ports.
type Sentinel struct {
	*Handler
	nodeID      string
	await       func(context.Context) *sentinel.Record
	unreachable func(node string) bool
}

// NewSentinel returns the Sentinel handler for the node of h. await is sentinel.Service.Await.
func NewSentinel(h *Handler, nodeID string, await func(context.Context) *sentinel.Record, unreachable func(node string) bool) *Sentinel {
	s := &Sentinel{nodeID: nodeID, await: await, unreachable: unreachable}
	limits := command.Limits{Subscriptions: 64, NameBytes: 512} // They bound what a client without a login can store.
	s.Handler = newHandler(Options{Backend: h.Backend, Limits: limits, Now: h.Now, Rand: h.Rand, After: h.after, Hub: pubsub.New(nil)}, s.rows())
	s.sentinel = true
	return s
}

// HasSubscribers reports whether a client has a subscription.
func (s *Sentinel) HasSubscribers() bool {
	return slices.ContainsFunc(s.clients.all(), func(c *Session) bool { return c.pubsub.total() > 0 })
}

// Announce publishes a switch of the master.
func (s *Sentinel) Announce(from, to string) {
	oldHost, oldPort, _ := net.SplitHostPort(from)
	host, port, _ := net.SplitHostPort(to)
	if oldHost == "" || host == "" { // The host differs by client, so each must ask again.
		s.CloseClients()
		return
	}
	old := masterName + " " + oldHost + " " + oldPort
	s.hub.Local(pubsub.Message{Channel: []byte("+sdown"), Payload: []byte("master " + old)}) // node-redis reacts only to this.
	s.hub.Local(pubsub.Message{Channel: []byte("+switch-master"), Payload: []byte(old + " " + host + " " + port)})
}

func rowsNamed(rows []command.Row, names ...string) []command.Row {
	return slices.DeleteFunc(rows, func(r command.Row) bool { return !slices.Contains(names, r.Name) })
}

// handshakeRows returns the commands that concern only the caller's connection. Libraries send a Sentinel the same
// handshake as the master, and Redis accepts it.
func handshakeRows() []command.Row {
	client, acl := clientRow(), aclRow()
	acl.Sub = rowsNamed(acl.Sub, "whoami", "help")
	client.Sub = rowsNamed(client.Sub, "id", "getname", "setname", "setinfo", "info", "no-evict", "no-touch", "reply", "help")
	for _, row := range trackingRows(client.Flags) {
		if row.Direct != nil {
			row.Direct, row.Parse, row.Summary = nil, command.ParseOK, "Accepted and ignored: this port has no keys."
		}
		client.Sub = append(client.Sub, row)
	}
	return append(rowsNamed(Rows(), "ping", "echo", "hello", "quit", "reset", "subscribe", "psubscribe", "unsubscribe", "punsubscribe"),
		client, acl, command.CommandRow(), command.Row{Name: "auth", Arity: -2, Parse: command.ParseOK})
}

func (s *Sentinel) rows() []command.Row {
	none := func(*command.Call, *sentinel.Record) any { return command.Array{} }
	masters := func(c *command.Call, r *sentinel.Record) any { return command.Array{s.master(c, r)} }
	return append(handshakeRows(),
		command.Row{Name: "info", Arity: -1, Parse: func(*command.Parser) command.Request { return s.withRecord(sentinelInfo) }},
		command.Row{Name: "role", Arity: 1, Parse: command.NoArgs(func(c *command.Call) { c.Reply(command.Array{"sentinel", []string{masterName}}) })},
		command.Row{Name: "sentinel", Arity: -2, Sub: []command.Row{
			s.query("get-master-addr-by-name", "name", "Return the host and port of the master.", masterAddr),
			s.query("master", "name", "Describe the master.", s.master),
			s.query("masters", "", "List the only master.", masters),
			s.query("sentinels", "name", "List the Sentinel ports of the other nodes.", s.sentinels),
			s.query("replicas", "name", "Return an empty list.", none),
			s.query("slaves", "name", "Return an empty list.", none),
			{Name: "myid", Arity: 2, Summary: "Return the ID of this node.", Parse: command.NoArgs(func(c *command.Call) { c.Reply(s.nodeID) })},
			command.HelpRow(""),
		}})
}

// query returns the row of a subcommand that reads the record. With a syntax, it takes the master's name.
func (s *Sentinel) query(name, syntax, summary string, reply func(*command.Call, *sentinel.Record) any) command.Row {
	row := command.Row{Name: name, Arity: 2, Syntax: syntax, Summary: summary}
	if syntax != "" {
		row.Arity++
	}
	row.Parse = func(p *command.Parser) command.Request {
		if p.More() && string(p.Next()) != masterName {
			if name == "get-master-addr-by-name" {
				return command.Request{Local: func(c *command.Call) { c.W.NullArray() }}
			}
			p.Fail(errNoSuchMaster)
		}
		return s.withRecord(func(c *command.Call, r *sentinel.Record) { c.Reply(reply(c, r)) })
	}
	return row
}

// withRecord returns a request that replies once the node knows the current master.
func (s *Sentinel) withRecord(reply func(*command.Call, *sentinel.Record)) command.Request {
	return command.Request{Run: func(ctx context.Context, c *command.Call) error {
		r := s.await(ctx)
		if r == nil {
			sessionOf(c.Host).closing = true // Some libraries ask another Sentinel only after that.
			return errNoMasterYet
		}
		reply(c, r)
		return nil
	}}
}

// hostPort splits an address of sentinel.Addresses.
func hostPort(c *command.Call, addr string) (host, port string) {
	host, port, _ = net.SplitHostPort(addr)
	dialed, _, _ := net.SplitHostPort(c.Conn.Local)
	return cmp.Or(host, dialed), port
}

func masterAddr(c *command.Call, r *sentinel.Record) any {
	host, port := hostPort(c, r.MasterAddr())
	return []string{host, port}
}

func (s *Sentinel) master(c *command.Call, r *sentinel.Record) any {
	host, port := hostPort(c, r.MasterAddr())
	return command.Map{{"name", masterName}, {"ip", host}, {"port", port}, {"runid", r.Master}, {"flags", "master"},
		{"role-reported", "master"}, {"num-slaves", "0"}, {"num-other-sentinels", strconv.Itoa(len(r.Nodes) - 1)}, {"quorum", "1"}}
}

// sentinels flags only a minority as down. Otherwise this node may be the one that is cut off, and Redisson would
// forget all Sentinels that work.
func (s *Sentinel) sentinels(c *command.Call, r *sentinel.Record) any {
	down := slices.DeleteFunc(slices.Collect(maps.Keys(r.Nodes)), func(id string) bool { return id == s.nodeID || !s.unreachable(id) })
	others := command.Array{}
	for _, id := range slices.Sorted(maps.Keys(r.Nodes)) {
		if id == s.nodeID {
			continue
		}
		flags := "sentinel"
		if slices.Contains(down, id) && 2*len(down) < len(r.Nodes) {
			flags = "s_down,sentinel,disconnected"
		}
		host, port := hostPort(c, r.Nodes[id].Sentinel)
		others = append(others, command.Map{{"name", id}, {"ip", host}, {"port", port}, {"runid", id}, {"flags", flags}})
	}
	return others
}

// sentinelInfo writes the fields by which tools recognize a Sentinel, whichever sections they request.
func sentinelInfo(c *command.Call, r *sentinel.Record) {
	c.W.Verbatim("txt", fmt.Sprintf("# Server\r\nredis_version:%s\r\nredis_mode:sentinel\r\n\r\n"+
		"# Sentinel\r\nsentinel_masters:1\r\nmaster0:name=%s,status=ok,address=%s,slaves=0,sentinels=%d\r\n",
		c.Backend.Info().RedisVersion, masterName, net.JoinHostPort(hostPort(c, r.MasterAddr())), len(r.Nodes)))
}
