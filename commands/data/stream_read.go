package data

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

func streamReadRows() []command.Row {
	const options, keys = "[COUNT count] [BLOCK milliseconds] ", "STREAMS key [key ...] id [id ...]"
	return []command.Row{
		{Name: "xread", Arity: -4, Flags: "readonly blocking movablekeys", StreamsAt: 1, Access: "RO access",
			Syntax: options + keys, Parse: parseXRead,
			Summary: "Return the entries after an ID from each stream; $ is its last ID. With BLOCK, wait for one (0: no limit)."},
		{Name: "xreadgroup", Arity: -7, Flags: "write blocking movablekeys", StreamsAt: 4, Access: "RO access",
			Syntax: "GROUP group consumer " + options + "[NOACK] " + keys, Parse: parseXReadGroup,
			Summary: "Deliver a group's next entries to a consumer, for the ID >. Another ID reads the consumer's pending entries again."},
	}
}

// streamRead holds the arguments of XREAD or XREADGROUP.
type streamRead struct {
	keys, ids [][]byte
	count     int64
	wait      time.Duration // 0 without BLOCK

	hasGroup        bool
	group, consumer []byte
	noAck           bool
}

// takeStreamRead consumes all arguments. newID is the ID that stands for new entries in the command.
func takeStreamRead(p *command.Parser, newID string) *streamRead {
	r := &streamRead{count: op.NoLimit}
	groupOnly := func(option string) {
		if newID != ">" {
			p.Fail("ERR The " + option + " option is only supported by XREADGROUP. You called XREAD instead.")
		}
	}
	for p.More() && r.keys == nil {
		switch {
		case isOption(p, "BLOCK"):
			r.wait = takeBlockTimeout(p)
		case isOption(p, "COUNT"):
			r.count = cmp.Or(max(p.Int(), 0), op.NoLimit)
		case isOption(p, "STREAMS"):
			if len(p.Args)%2 != 0 {
				p.Fail(fmt.Sprintf("ERR Unbalanced '%s' list of streams: for each stream key an ID or '%s' must be specified.", p.Row.Name, newID))
			}
			r.keys = p.SomeLookups(int64(len(p.Args) / 2))
			r.ids = p.Words()
		case len(p.Args) > 2 && p.Is("GROUP"):
			groupOnly("GROUP")
			r.hasGroup, r.group, r.consumer = true, takeMemberName(p), takeMemberName(p)
		case p.Is("NOACK"):
			groupOnly("NOACK")
			r.noAck = true
		default:
			p.Fail(command.ErrSyntax)
		}
	}
	if r.keys == nil {
		p.Fail(command.ErrSyntax)
	}
	if r.wait > 0 {
		checkWaitKeys(p, r.keys)
	}
	return r
}

func takeBlockTimeout(p *command.Parser) time.Duration {
	millis := p.ToTimeout(p.Next())
	switch {
	case millis > math.MaxInt64-p.Now().UnixMilli():
		p.Fail("ERR timeout is out of range")
	case millis > 0 && millis < forever.Milliseconds():
		return time.Duration(millis) * time.Millisecond
	}
	return forever
}

func parseXRead(p *command.Parser) command.Request {
	r := takeStreamRead(p, "$")
	var ops []op.Op
	for i, key := range r.keys {
		if string(r.ids[i]) == "$" { // The operation finds the last ID.
			ops = append(ops, &op.StreamRange{Key: key})
			continue
		}
		if string(r.ids[i]) == ">" {
			p.Fail("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.")
		}
		ops = append(ops, rangeAfter(key, toID(p, r.ids[i], 0), r.count))
	}
	request := command.Request{Ops: ops, Reply: replyStreams(ops)}
	if r.wait > 0 {
		request.Block = (&blockedRead{streamRead: r, ops: ops}).readOrWait
	}
	return request
}

// rangeAfter returns the operation that reads the entries after an ID.
func rangeAfter(key []byte, id op.StreamID, count int64) *op.StreamRange {
	if id == op.MaxStreamID {
		return &op.StreamRange{Key: key, First: id, Count: count} // an empty range
	}
	return &op.StreamRange{Key: key, First: id.Next(), Last: op.MaxStreamID, Count: count}
}

func parseXReadGroup(p *command.Parser) command.Request {
	r := takeStreamRead(p, ">")
	if !r.hasGroup {
		p.Fail("ERR Missing GROUP option for XREADGROUP")
	}
	if p.Err != "" {
		return command.Request{}
	}
	var ops []op.Op
	var request command.Request
	for i, key := range r.keys {
		o := &op.GroupRead{Key: key, Group: r.group, Consumer: r.consumer, Count: r.count, NoAck: r.noAck}
		switch string(r.ids[i]) {
		case "$":
			p.Fail("ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer " +
				"by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.")
		case ">":
		default:
			o.After = toID(p, r.ids[i], 0)
			o.History = o.After != op.MaxStreamID // Redis takes that ID for >.
		}
		ops = append(ops, o)
		request = onExisting(p, o, replyStreams(ops))
	}
	if len(ops) > 1 {
		request = command.Request{Run: func(ctx context.Context, c *command.Call) error {
			out, err := deliver(ctx, c, ops)
			if err != nil {
				return err
			}
			return writeStreams(c.W, ops, out)
		}}
	}
	if r.wait > 0 && !slices.ContainsFunc(ops, readsHistory) {
		request.Block = (&blockedGroupRead{streamRead: r, ops: ops}).readOrWait
	}
	return request
}

func readsHistory(o op.Op) bool {
	read, ok := o.(*op.GroupRead)
	return ok && read.History
}

// deliver runs GroupRead operations atomically. If one would fail, none runs, because the client
// would not see the entries of the others.
func deliver(ctx context.Context, c *command.Call, ops []op.Op) (out []op.Outcome, err error) {
	if len(ops) == 1 {
		return c.All(ctx, ops)
	}
	probes := make([]op.Op, len(ops))
	for i, o := range ops {
		probes[i] = &op.GroupProbe{Key: o.Target().Key, Group: o.(*op.GroupRead).Group}
	}
	err = c.Transact(ctx, func(tx *command.Call) (err error) {
		if _, err := tx.All(ctx, probes); err != nil {
			return err
		}
		out, err = tx.All(ctx, ops)
		return err
	})
	return out, err
}

func replyStreams(ops []op.Op) command.ReplyFunc {
	return func(w *resp.Writer, a command.ReplyInput) {
		command.OrError(w, func() error { return writeStreams(w, ops, a.Results) })
	}
}

// writeStreams writes the reply of XREAD or XREADGROUP. Without outcomes it is that of a timeout.
func writeStreams(w *resp.Writer, ops []op.Op, out []op.Outcome) error {
	var keys [][]byte
	var entries [][]op.StreamEntry
	for i := range out {
		view, err := out[i].Stream()
		if err != nil {
			return command.CorruptValue(err)
		}
		if len(view.Entries) > 0 || readsHistory(ops[i]) {
			keys, entries = append(keys, ops[i].Target().Key), append(entries, view.Entries)
		}
	}
	switch {
	case len(keys) == 0:
		w.NullArray()
	case w.Proto() == resp.RESP3:
		w.Map(len(keys))
	default:
		w.Array(len(keys))
	}
	for i, key := range keys {
		if w.Proto() != resp.RESP3 {
			w.Array(2)
		}
		w.Bulk(op.ClientName(key))
		if err := writeEntries(w, entries[i]); err != nil {
			return err
		}
	}
	return nil
}
