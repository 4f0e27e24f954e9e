package data

import (
	"cmp"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// infoCount is the default COUNT of XINFO STREAM FULL.
const infoCount = 10

func streamInfoRows() []command.Row {
	sub := command.Keyed(2, 2, 1, "RO access",
		command.Row{Name: "stream", Arity: -3, Flags: "readonly", Syntax: "key [FULL [COUNT count]]", Parse: parseStreamInfo,
			Complexity: logarithmic, Summary: "Describe a stream, and with FULL also its groups and consumers."},
		command.Row{Name: "groups", Arity: 3, Flags: "readonly", Syntax: "key", Parse: parseGroupList,
			Complexity: command.Linear("groups"), Summary: "Describe the consumer groups of a stream."},
		command.Row{Name: "consumers", Arity: 4, Flags: "readonly", Syntax: "key group", Parse: parseConsumerList,
			Complexity: command.Linear("consumers"), Summary: "Describe the consumers of a group."})
	return []command.Row{{Name: "xinfo", Arity: -2, Summary: "Inspect a stream.", Sub: append(sub, command.HelpRow("5.0.0"))}}
}

func parseStreamInfo(p *command.Parser) command.Request {
	o := &op.StreamInfo{Key: p.Lookup(), Full: p.Is("FULL"), Count: infoCount}
	if o.Full && len(p.Args) == 2 && p.Is("COUNT") {
		if n := p.Int(); n >= 0 {
			o.Count = cmp.Or(n, op.NoLimit)
		}
	}
	if p.More() {
		failSubcommand(p)
	}
	if o.Full {
		return onExisting(p, o, withStream(writeFullStreamInfo))
	}
	return onExisting(p, o, withStream(writeStreamInfo))
}

// writeStreamCounters begins a map that has more entries after the counters. The figures for the
// radix tree count blocks of entries.
func writeStreamCounters(w *resp.Writer, res *op.Result, view *op.StreamResult, more int) {
	counters := []command.MapEntry{
		{Name: "length", Value: res.Collection().Len},
		{Name: "radix-tree-keys", Value: view.Info.Blocks},
		{Name: "radix-tree-nodes", Value: view.Info.Blocks + 1},
		{Name: "last-generated-id", Value: view.ID.String()},
		{Name: "max-deleted-entry-id", Value: view.Info.MaxDeleted.String()},
		{Name: "entries-added", Value: view.Info.EntriesAdded},
		{Name: "recorded-first-entry-id", Value: view.Info.FirstID.String()},
	}
	w.Map(len(counters) + more)
	command.WriteEntries(w, counters)
}

func writeNamedInt(w *resp.Writer, name string, n int64) {
	w.BulkString(name)
	w.Int(n)
}

func writeName(w *resp.Writer, name []byte) {
	w.BulkString("name")
	w.Bulk(name)
}

func writeStreamInfo(w *resp.Writer, res *op.Result, view *op.StreamResult) error {
	writeStreamCounters(w, res, view, 3)
	writeNamedInt(w, "groups", view.Info.Groups)
	for i, name := range []string{"first-entry", "last-entry"} {
		w.BulkString(name)
		if len(view.Entries) == 0 {
			w.Null()
		} else if err := command.WriteStreamEntry(w, view.Entries[i]); err != nil {
			return err
		}
	}
	return nil
}

func writeFullStreamInfo(w *resp.Writer, res *op.Result, view *op.StreamResult) error {
	writeStreamCounters(w, res, view, 2)
	w.BulkString("entries")
	err := writeEntries(w, view.Entries)
	w.BulkString("groups")
	w.Array(len(view.Groups))
	for i := range view.Groups {
		g := &view.Groups[i]
		w.Map(7)
		writeName(w, g.Name)
		writePosition(w, g)
		writePendingList(w, g.PendingCount, g.Pending, true)
		w.BulkString("consumers")
		w.Array(len(g.Consumers))
		for _, c := range g.Consumers {
			w.Map(5)
			writeName(w, c.Name)
			writeNamedInt(w, "seen-time", c.SeenAt)
			writeNamedInt(w, "active-time", c.ActiveAt)
			writePendingList(w, c.PendingCount, c.Pending, false)
		}
	}
	return err
}

// writePosition writes three map entries that tell how far a group has read.
func writePosition(w *resp.Writer, g *op.GroupInfo) {
	writeIfKnown := func(name string, n int64, known bool) {
		w.BulkString(name)
		if known {
			w.Int(n)
		} else {
			w.Null()
		}
	}
	w.BulkString("last-delivered-id")
	writeID(w, g.LastID)
	writeIfKnown("entries-read", g.EntriesRead, g.EntriesRead != op.UnknownCount)
	writeIfKnown("lag", g.Lag, g.HasLag)
}

// writePendingList writes two map entries: the number of pending entries, and some of them.
func writePendingList(w *resp.Writer, count int64, some []op.PendingEntry, withConsumer bool) {
	writeNamedInt(w, "pel-count", count)
	w.BulkString("pending")
	w.Array(len(some))
	for _, e := range some {
		if withConsumer {
			w.Array(4)
			writeID(w, e.ID)
			w.Bulk(e.Consumer)
		} else {
			w.Array(3)
			writeID(w, e.ID)
		}
		w.Int(e.DeliveredAt)
		w.Int(e.Deliveries)
	}
}

func parseGroupList(p *command.Parser) command.Request {
	return onExisting(p, &op.GroupList{Key: p.Lookup()}, withStream(func(w *resp.Writer, _ *op.Result, view *op.StreamResult) error {
		w.Array(len(view.Groups))
		for i := range view.Groups {
			g := &view.Groups[i]
			w.Map(6)
			writeName(w, g.Name)
			writeNamedInt(w, "consumers", g.ConsumerCount)
			writeNamedInt(w, "pending", g.PendingCount)
			writePosition(w, g)
		}
		return nil
	}))
}

func parseConsumerList(p *command.Parser) command.Request {
	o := &op.ConsumerList{Key: p.Lookup(), Group: takeMemberName(p)}
	return onExisting(p, o, withStream(func(w *resp.Writer, _ *op.Result, view *op.StreamResult) error {
		consumers := view.Groups[0].Consumers
		w.Array(len(consumers))
		for _, c := range consumers {
			inactive := int64(-1)
			if c.ActiveAt >= 0 {
				inactive = max(view.Now-c.ActiveAt, 0)
			}
			w.Map(4)
			writeName(w, c.Name)
			writeNamedInt(w, "pending", c.PendingCount)
			writeNamedInt(w, "idle", max(view.Now-c.SeenAt, 0))
			writeNamedInt(w, "inactive", inactive)
		}
		return nil
	}))
}
