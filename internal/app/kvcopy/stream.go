package kvcopy

import (
	"context"
	"fmt"
	"slices"

	"kahuna/client"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/app/remote"
	"kahuna/internal/app/streamcopy"
	"kahuna/internal/op"
)

// eachStreamRow is eachElement for a stream.
func (s *stored) eachStreamRow(ctx context.Context, c *remote.Conn, each func(kvfile.Element) error) error {
	info, err := s.readSnapshot(ctx, c, "XINFO", "STREAM", s.key, "FULL", "COUNT", "1")
	if err != nil {
		return err
	}
	state := streamcopy.Describe(s.key, &info)
	row := func(kind string, columns ...string) {
		if err == nil {
			err = each(kvfile.Row(kind, columns...))
		}
	}
	// list calls convert for all items of a list, until row has failed. read returns the command for a page.
	list := func(read func(first, count string) []string, convert func(item []client.Reply)) {
		for first, count := "-", pageElementsMax; first != "" && err == nil; {
			var page client.Reply
			page, err = s.readSnapshot(ctx, c, read(first, fmt.Sprint(count))...)
			if remote.TooLarge(err) && count > 1 {
				count, err = count/2, nil
				continue
			}
			first = ""
			for i, item := range page.Parts {
				convert(item.Parts)
				if id := item.Parts[0].Text; i == count-1 && id != op.MaxStreamID.String() {
					first = "(" + id
				}
			}
		}
	}

	row(kvfile.StateRow, state.LastID, state.EntriesAdded, state.MaxDeletedID)
	for _, g := range state.Groups {
		row(kvfile.GroupRow, g.Name, g.LastDeliveredID, g.EntriesRead)
	}
	for _, g := range state.Groups {
		for _, consumer := range g.Consumers {
			row(kvfile.ConsumerRow, g.Name, consumer)
		}
	}
	for _, g := range state.Groups {
		list(func(first, count string) []string { return []string{"XPENDING", s.key, g.Name, first, "+", count} }, func(p []client.Reply) {
			id, consumer, idle, deliveries := p[0].Text, p[1].Text, p[2].Int, p[3].Int
			row(kvfile.PendingRow, g.Name, consumer, id, fmt.Sprint(s.at.UnixMilli()-idle), fmt.Sprint(deliveries))
		})
	}
	list(func(first, count string) []string { return []string{"XRANGE", s.key, first, "+", "COUNT", count} }, func(entry []client.Reply) {
		for pair := range slices.Chunk(entry[1].Parts, 2) {
			row(kvfile.EntryRow, entry[0].Text, pair[0].Text, pair[1].Text)
		}
	})
	return err
}

// buildStream is build for a stream. It holds the pending entries in memory.
func buildStream(key string, in *elementReader, emit emitter) error {
	s := &streamcopy.Stream{Name: key}
	var pending []streamcopy.Item
	row, more := in.next()
	for ; more && row.Name != kvfile.EntryRow; row, more = in.next() {
		switch c := row.Columns(); row.Name {
		case kvfile.StateRow:
			s.LastID, s.EntriesAdded, s.MaxDeletedID = c[0], c[1], c[2]
		case kvfile.GroupRow:
			s.Groups = append(s.Groups, streamcopy.Group{Name: c[0], LastDeliveredID: c[1], EntriesRead: c[2]})
		case kvfile.ConsumerRow:
			i := slices.IndexFunc(s.Groups, func(g streamcopy.Group) bool { return g.Name == c[0] })
			if i < 0 {
				return InvalidError{fmt.Errorf("the stream lacks the group %.200q of a consumer; add the group, or remove the consumer", c[0])}
			}
			s.Groups[i].Consumers = append(s.Groups[i].Consumers, c[1])
		case kvfile.PendingRow:
			pending = append(pending, s.Pending(c[0], c[1], c[2], c[3], c[4]))
		}
	}
	slices.SortStableFunc(pending, func(a, b streamcopy.Item) int { return a.ID.Compare(b.ID) })
	s.Add(1, pending, nil)

	nextEntry := func(op.StreamID) ([]streamcopy.Item, error) {
		if !more {
			return nil, in.err
		}
		id, pairs := row.Columns()[0], []string(nil)
		for ; more && row.Columns()[0] == id; row, more = in.next() {
			pairs = append(pairs, row.Columns()[1:]...)
		}
		return []streamcopy.Item{s.Entry(id, pairs)}, in.err
	}
	first, err := nextEntry(op.StreamID{})
	if err != nil {
		return err
	}
	s.Add(0, first, nextEntry)
	return s.Rebuild(emit)
}
