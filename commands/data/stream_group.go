package data

import (
	"math"
	"slices"
	"strings"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func streamGroupRows() []command.Row {
	const position = "key group <id | $>"
	xgroup := slices.Concat(
		command.Keyed(2, 2, 1, "RW insert",
			command.Row{Name: "create", Arity: -5, Flags: "write denyoom", Syntax: position + " [MKSTREAM] [ENTRIESREAD entries-read]",
				Parse: parseGroupCreate, Summary: "Create a consumer group that delivers the entries after an ID."},
			command.Row{Name: "createconsumer", Arity: 5, Flags: "write denyoom", Syntax: "key group consumer", Since: "6.2.0",
				Parse: parseConsumerCreate, Summary: "Create a consumer. Returns 1, or 0 if it exists."}),
		command.Keyed(2, 2, 1, "RW update",
			command.Row{Name: "setid", Arity: -5, Flags: "write", Syntax: position + " [ENTRIESREAD entries-read]",
				Parse: parseGroupSetID, Summary: "Set the ID after which a group delivers entries."}),
		command.Keyed(2, 2, 1, "RW delete",
			command.Row{Name: "destroy", Arity: 4, Flags: "write", Syntax: "key group", Complexity: command.Linear("pending entries"),
				Parse: parseGroupDestroy, Summary: "Remove a group. Returns 1 or 0."},
			command.Row{Name: "delconsumer", Arity: 5, Flags: "write", Syntax: "key group consumer", Complexity: command.Linear("pending entries"),
				Parse: parseConsumerDelete, Summary: "Remove a consumer and its pending entries. Returns their number."}),
		[]command.Row{command.HelpRow("5.0.0")})
	return slices.Concat(
		[]command.Row{{Name: "xgroup", Arity: -2, Summary: "Manage the consumer groups of a stream.", Sub: xgroup}},
		command.Keyed(1, 1, 1, "RW update",
			command.Row{Name: "xack", Arity: -4, Flags: "write fast", Syntax: "key group id [id ...]", Parse: parseXAck,
				Summary: "Acknowledge entries. Returns how many were pending."},
			command.Row{Name: "xclaim", Arity: -6, Flags: "write fast", Parse: parseXClaim,
				Syntax: "key group consumer min-idle-time id [id ...] [IDLE milliseconds] [TIME unix-time-milliseconds] " +
					"[RETRYCOUNT count] [FORCE] [JUSTID] [LASTID last-id]",
				Summary: "Give a consumer those of the pending entries that have been idle for min-idle-time milliseconds, and return them."}),
		command.Keyed(1, 1, 1, "RW delete",
			command.Row{Name: "xautoclaim", Arity: -6, Flags: "write fast", Since: "6.2.0", Parse: parseXAutoClaim,
				Syntax:  "key group consumer min-idle-time first-id [COUNT count] [JUSTID]",
				Summary: "Like XCLAIM, for the pending entries from first-id on. Returns the next first-id, the entries, and the IDs of deleted ones."}),
		command.Keyed(1, 1, 1, "RO access",
			command.Row{Name: "xpending", Arity: -3, Flags: "readonly", Parse: parseXPending,
				Syntax:  "key group [[IDLE min-idle-time] first-id last-id count [consumer]]",
				Summary: "Count or list the entries that a group has delivered and that are not acknowledged."}))
}

// takeMemberName consumes the name of a group or consumer. It may be empty.
func takeMemberName(p *command.Parser) []byte { return p.Bounded("name", p.Limits.NameBytes) }

func takeEntriesRead(p *command.Parser) int64 {
	return p.Between(op.UnknownCount, math.MaxInt64, "ERR value for ENTRIESREAD must be positive or -1")
}

func parseGroupCreate(p *command.Parser) command.Request {
	o := &op.GroupCreate{Key: p.Lookup(), Group: takeMemberName(p), EntriesRead: op.UnknownCount}
	id, options := p.Next(), len(p.Args)
	for p.More() {
		switch {
		case p.Is("MKSTREAM"):
			o.MakeStream = true
			p.CheckName(o.Key)
		case isOption(p, "ENTRIESREAD"):
			o.EntriesRead = takeEntriesRead(p)
		default:
			p.FailSubcommand()
		}
	}
	if options > 3 {
		p.FailSubcommand()
	}
	o.AtEnd = string(id) == "$"
	if !o.AtEnd {
		o.ID = toID(p, id, 0)
	}
	return onExisting(p, o, command.ReplyOK)
}

func parseGroupSetID(p *command.Parser) command.Request {
	o := &op.GroupSetID{Key: p.Lookup(), Group: takeMemberName(p), EntriesRead: op.UnknownCount}
	id := p.Next()
	if isOption(p, "ENTRIESREAD") {
		o.EntriesRead = takeEntriesRead(p)
	}
	if p.More() {
		p.FailSubcommand()
	}
	o.AtEnd = string(id) == "$"
	if !o.AtEnd {
		o.ID = toIDOrEnd(p, id, 0)
	}
	return onExisting(p, o, command.ReplyOK)
}

func parseGroupDestroy(p *command.Parser) command.Request {
	return onExisting(p, &op.GroupDestroy{Key: p.Lookup(), Group: takeMemberName(p)}, command.ReplyDone)
}

func parseConsumerCreate(p *command.Parser) command.Request {
	return onExisting(p, &op.ConsumerCreate{Key: p.Lookup(), Group: takeMemberName(p), Consumer: takeMemberName(p)}, command.ReplyDone)
}

func parseConsumerDelete(p *command.Parser) command.Request {
	return onExisting(p, &op.ConsumerDelete{Key: p.Lookup(), Group: takeMemberName(p), Consumer: takeMemberName(p)}, command.ReplyInt)
}

func parseXAck(p *command.Parser) command.Request {
	return command.One(&op.GroupAck{Key: p.Lookup(), Group: takeMemberName(p), IDs: takeIDs(p)}, command.ReplyInt)
}

// takeClaimInt consumes an integer argument of XCLAIM or XAUTOCLAIM.
func takeClaimInt(p *command.Parser, what string) int64 {
	return p.AtLeast(math.MinInt64, "ERR Invalid "+what+" argument for "+strings.ToUpper(p.Row.Name))
}

func parseXClaim(p *command.Parser) command.Request {
	o := &op.GroupClaim{Key: p.Lookup(), Group: takeMemberName(p), Consumer: takeMemberName(p),
		MinIdle: max(takeClaimInt(p, "min-idle-time"), 0), DeliveredAt: -1, Deliveries: -1}
	for p.More() {
		if _, isID := parseID(p.Args[0], 0); !isID {
			break
		}
		o.IDs = append(o.IDs, takeID(p))
	}
	for p.More() {
		switch {
		case p.Is("FORCE"):
			o.Force = true
		case p.Is("JUSTID"):
			o.JustID = true
		case isOption(p, "IDLE"):
			o.Idle, o.DeliveredAt = max(takeClaimInt(p, "IDLE option"), 0), -1
		case isOption(p, "TIME"):
			o.Idle, o.DeliveredAt = p.DeliveryTime(takeClaimInt(p, "TIME option"))
		case isOption(p, "RETRYCOUNT"):
			o.Deliveries = takeClaimInt(p, "RETRYCOUNT option")
		case isOption(p, "LASTID"):
			o.LastID = takeID(p)
		default:
			p.Fail("ERR Unrecognized XCLAIM option '" + command.QuoteArg(p.Next(), 128) + "'")
		}
	}
	return onExisting(p, o, withStream(func(w *resp.Writer, _ *op.Result, view *op.StreamResult) error {
		return writeClaimed(w, view.Entries, o.JustID)
	}))
}

// The default and the largest COUNT of XAUTOCLAIM, as in Redis.
const autoClaimCount, autoClaimCountMax = 100, math.MaxInt64 / 16

func parseXAutoClaim(p *command.Parser) command.Request {
	o := &op.GroupAutoClaim{Key: p.Lookup(), Group: takeMemberName(p), Consumer: takeMemberName(p),
		MinIdle: max(takeClaimInt(p, "min-idle-time"), 0), First: toFirstID(p, p.Next()), Count: autoClaimCount}
	for p.More() {
		switch {
		case isOption(p, "COUNT"):
			const text = "ERR COUNT must be > 0"
			o.Count = p.AtLeast(1, text)
			if o.Count > autoClaimCountMax {
				p.Fail(text)
			}
		case p.Is("JUSTID"):
			o.JustID = true
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	return onExisting(p, o, withStream(func(w *resp.Writer, _ *op.Result, view *op.StreamResult) error {
		w.Array(3)
		writeID(w, view.ID)
		err := writeClaimed(w, view.Entries, o.JustID)
		w.Array(len(view.Deleted))
		for _, id := range view.Deleted {
			writeID(w, id)
		}
		return err
	}))
}

func writeClaimed(w *resp.Writer, entries []op.StreamEntry, justID bool) error {
	if !justID {
		return writeEntries(w, entries)
	}
	w.Array(len(entries))
	for _, e := range entries {
		writeID(w, e.ID)
	}
	return nil
}

func parseXPending(p *command.Parser) command.Request {
	key, group := p.Lookup(), takeMemberName(p)
	if len(p.Args) == 0 {
		return onExisting(p, &op.GroupSummary{Key: key, Group: group}, withStream(writePendingSummary))
	}
	o := &op.GroupPending{Key: key, Group: group}
	if len(p.Args) < 3 || len(p.Args) > 6 {
		p.Fail(command.ErrSyntax)
	}
	if p.Is("IDLE") {
		o.MinIdle = p.Int()
	}
	first, last := p.Next(), p.Next()
	o.Count = p.Int()
	o.First, o.Last = toFirstID(p, first), toLastID(p, last)
	if p.More() { // Redis ignores further arguments.
		o.OfConsumer, o.Consumer = true, takeMemberName(p)
	}
	return onExisting(p, o, withStream(func(w *resp.Writer, _ *op.Result, view *op.StreamResult) error {
		w.Array(len(view.Pending))
		for _, e := range view.Pending {
			command.Write(w, command.Array{e.ID.String(), e.Consumer, max(view.Now-e.DeliveredAt, 0), e.Deliveries})
		}
		return nil
	}))
}

func writePendingSummary(w *resp.Writer, _ *op.Result, view *op.StreamResult) error {
	g := &view.Groups[0]
	w.Array(4)
	w.Int(g.PendingCount)
	if g.PendingCount == 0 {
		w.Null()
		w.Null()
		w.NullArray()
		return nil
	}
	for _, e := range g.Pending {
		writeID(w, e.ID)
	}
	w.Array(len(g.Consumers))
	for _, c := range g.Consumers {
		command.Write(w, command.Array{c.Name, command.Itoa(c.PendingCount)})
	}
	return nil
}
