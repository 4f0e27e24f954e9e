package data

import (
	"cmp"
	"slices"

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
		p.FailSubcommand()
	}
	if o.Full {
		return onExisting(p, o, withStream(writeFullStreamInfo))
	}
	return onExisting(p, o, withStream(writeStreamInfo))
}

// writeStreamCounters begins a map that has more entries after the counters. The figures for the
// radix tree count blocks of entries.
func writeStreamCounters(w *resp.Writer, res *op.Result, view *op.StreamResult, more int) {
	counters := command.Map{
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

func writeStreamInfo(w *resp.Writer, res *op.Result, view *op.StreamResult) error {
	writeStreamCounters(w, res, view, 3)
	command.WriteEntries(w, command.Map{{"groups", view.Info.Groups}})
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
	command.WriteEntries(w, command.Map{{"groups", command.ArrayOf(view.Groups, describeGroup)}})
	return err
}

// describeGroup returns a group as XINFO STREAM FULL shows it.
func describeGroup(g op.GroupInfo) any {
	pending := command.ArrayOf(g.Pending, func(e op.PendingEntry) any {
		return command.Array{e.ID.String(), e.Consumer, e.DeliveredAt, e.Deliveries}
	})
	consumers := command.ArrayOf(g.Consumers, describeConsumer)
	return slices.Concat(command.Map{{"name", g.Name}}, groupPosition(&g),
		command.Map{{"pel-count", g.PendingCount}, {"pending", pending}, {"consumers", consumers}})
}

func describeConsumer(c op.ConsumerInfo) any {
	pending := command.ArrayOf(c.Pending, func(e op.PendingEntry) any {
		return command.Array{e.ID.String(), e.DeliveredAt, e.Deliveries}
	})
	return command.Map{{"name", c.Name}, {"seen-time", c.SeenAt}, {"active-time", c.ActiveAt},
		{"pel-count", c.PendingCount}, {"pending", pending}}
}

// groupPosition returns the map entries that tell how far a group has read.
func groupPosition(g *op.GroupInfo) command.Map {
	return command.Map{
		{"last-delivered-id", g.LastID.String()},
		{"entries-read", command.OrNil(g.EntriesRead, g.EntriesRead != op.UnknownCount)},
		{"lag", command.OrNil(g.Lag, g.HasLag)},
	}
}

func parseGroupList(p *command.Parser) command.Request {
	return onExisting(p, &op.GroupList{Key: p.Lookup()}, withStream(func(w *resp.Writer, _ *op.Result, view *op.StreamResult) error {
		w.Array(len(view.Groups))
		for _, g := range view.Groups {
			fields := command.Map{{"name", g.Name}, {"consumers", g.ConsumerCount}, {"pending", g.PendingCount}}
			command.Write(w, append(fields, groupPosition(&g)...))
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
			command.Write(w, command.Map{{"name", c.Name}, {"pending", c.PendingCount},
				{"idle", max(view.Now-c.SeenAt, 0)}, {"inactive", inactive}})
		}
		return nil
	}))
}
