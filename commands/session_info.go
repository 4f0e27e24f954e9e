package commands

import (
	"cmp"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/redis/pubsub"
	"kahuna/internal/redis/stats"
)

// clientInfo is what CLIENT LIST shows about a session. It is safe for concurrent use.
type clientInfo struct {
	s       *Session
	since   time.Time
	seen    atomic.Int64 // Unix milliseconds of the last command
	command atomic.Pointer[command.Row]
	proto   atomic.Int32
	db      atomic.Uint32 // the selected op.DB
	queued  atomic.Int32  // commands queued in MULTI, or -1 outside MULTI
	watches atomic.Int32
	// commands counts those that have arrived, and commandTime is the time.Duration that they took.
	commands, commandTime atomic.Int64

	sentLowerCase  atomic.Bool            // see noteCase
	refusedLibrary atomic.Pointer[string] // see noteRefusal

	mu      sync.Mutex // guards the fields below
	name    string
	libName string
	libVer  string
	// reported is the usage that reportUsage has added so far.
	reported stats.ClientUsage
}

func (ci *clientInfo) setName(name string) {
	ci.mu.Lock()
	defer ci.mu.Unlock()
	ci.name = name
}

// usage returns what the connection has used since it was opened.
func (ci *clientInfo) usage() stats.ClientUsage {
	u := stats.ClientUsage{Commands: ci.commands.Load(), CommandTime: time.Duration(ci.commandTime.Load())}
	if count := ci.s.Conn.Bytes; count != nil {
		u.BytesIn, u.BytesOut = count()
	}
	return u
}

// reportUsage adds the usage since its last call to the node's table of clients.
func (ci *clientInfo) reportUsage() {
	ci.mu.Lock()
	defer ci.mu.Unlock()
	total := ci.usage()
	if total == ci.reported {
		return
	}
	host, _, _ := net.SplitHostPort(ci.s.Conn.Remote) // A local session has no address.
	ci.s.h.Stats.Clients.Add(ci.name, cmp.Or(host, ci.s.Conn.Remote), total.Plus(-1, ci.reported), ci.s.h.Now())
	ci.reported = total
}

// line returns the session's line of CLIENT LIST. It has every field that Redis has, because
// clients require them; the memory fields are always zero. The reply to CLIENT INFO lacks the totals,
// because libraries that parse it reject unknown fields.
func (ci *clientInfo) line(totals bool) string {
	ci.mu.Lock()
	name, libName, libVer := ci.name, ci.libName, ci.libVer
	ci.mu.Unlock()
	now, cmd := ci.s.h.Now(), "NULL"
	if row := ci.command.Load(); row != nil {
		cmd = row.FullName()
	}
	flags := ""
	multi := int(ci.queued.Load())
	if multi >= 0 {
		flags += "x"
	}
	sub, psub, ssub := ci.s.pubsub.counts[pubsub.Channel].Load(), ci.s.pubsub.counts[pubsub.Pattern].Load(),
		ci.s.pubsub.counts[pubsub.Shard].Load()
	if sub+psub+ssub > 0 {
		flags = "P" + flags
	}
	if ci.s.block.active() {
		flags = "b"
	}
	if flags += ci.s.tracking.flags(); flags == "" {
		flags = "N"
	}
	extra := ""
	if u := ci.usage(); totals {
		extra = fmt.Sprintf(" tot-net-in=%d tot-net-out=%d tot-cmds=%d", u.BytesIn, u.BytesOut, u.Commands)
	}
	// Only a connection with a watch set has this field, because the parser of an existing program may reject it.
	if set := ci.s.Watches.Set.Load(); set != nil {
		extra += fmt.Sprint(" kwatch=", set.Len())
	}
	return fmt.Sprintf(
		"id=%d addr=%s laddr=%s fd=-1 name=%s age=%d idle=%d flags=%s db=%d sub=%d psub=%d ssub=%d multi=%d watch=%d "+
			"qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 tot-mem=0 events=r "+
			"cmd=%s user=%s redir=%d resp=%d lib-name=%s lib-ver=%s%s\n",
		ci.s.Conn.ID, ci.s.Conn.Remote, ci.s.Conn.Local, name, int64(now.Sub(ci.since).Seconds()),
		max(now.UnixMilli()-ci.seen.Load(), 0)/1000,
		flags, ci.db.Load(), sub, psub, ssub, multi, ci.watches.Load(), cmd, ci.s.auth.userName(), ci.s.tracking.redirectID(),
		max(ci.proto.Load(), 2), libName, libVer, extra)
}

// kind returns the client type.
func (ci *clientInfo) kind() string {
	if ci.s.pubsub.total() > 0 {
		return "pubsub"
	}
	return "normal"
}

// mode returns the server mode that the client sees. It depends on the port.
func (ci *clientInfo) mode() string {
	if ci.s.h.sentinel {
		return "sentinel"
	}
	if ci.s.Conn.Cluster {
		return "cluster"
	}
	return "standalone"
}

// library returns the name that the client has set with CLIENT SETINFO.
func (ci *clientInfo) library() string {
	ci.mu.Lock()
	defer ci.mu.Unlock()
	return ci.libName
}

func (ci *clientInfo) getName() string {
	ci.mu.Lock()
	defer ci.mu.Unlock()
	return ci.name
}
