package importer

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"kahuna/client"
	"kahuna/internal/app/streamcopy"
	"kahuna/internal/op"
)

// streamPager copies a large stream up to the last ID that it had at the start.
type streamPager struct {
	*pager
	stream
	batch      [][]string // commands that are not written yet
	batchBytes int
}

// copyStream is the copyPages function of streams.
func (p *pager) copyStream(ctx context.Context) error {
	// COUNT also bounds the pending entries that are listed for each consumer. 0 would mean all.
	info, err := p.c.source.ask(ctx, "XINFO", "STREAM", p.k.name, "FULL", "COUNT", "1")
	if err != nil {
		return err
	}
	s := &streamPager{pager: p, stream: newStream(p.k.name, info)}
	s.addLists(s.entryReader(ctx), func(group client.Reply) streamcopy.Reader { return s.pendingReader(ctx, group) })
	err = s.Rebuild(func(commands ...[]string) error { return s.enqueue(ctx, commands) })
	if err == nil {
		err = s.flush(ctx)
	}
	p.items = s.Entries
	switch {
	case p.k.expired(): // The stream has gone on both sides, so commands have failed.
		return nil
	case err != nil:
		return err
	}
	return s.checkGroups(ctx)
}

func (s *streamPager) entryReader(ctx context.Context) streamcopy.Reader {
	r := newReader(s.c.source, s.k)
	r.last = field(s.info, "last-generated-id").Text
	return func(first op.StreamID) ([]streamcopy.Item, error) {
		entries, _, err := r.read(ctx, first.String())
		return s.additions(entries), err
	}
}

// pendingBytes is the size of a pending entry in a reply, without the name of its consumer.
const pendingBytes = 128

func (s *streamPager) pendingReader(ctx context.Context, group client.Reply) streamcopy.Reader {
	const countMin = 16
	longest := 0
	for _, consumer := range field(group, "consumers").Parts {
		longest = max(longest, len(field(consumer, "name").Text))
	}
	fitting := max(int(s.c.source.replyBytes())/(pendingBytes+longest), 1)
	count := min(max(pageElementsMax/len(s.groups()), countMin), fitting)
	return func(first op.StreamID) ([]streamcopy.Item, error) {
		pending, err := s.c.source.ask(ctx, "XPENDING", s.Name, field(group, "name").Text, first.String(),
			field(s.info, "last-generated-id").Text, strconv.Itoa(count))
		refused, isRefused := errors.AsType[*refusedError](err)
		if isRefused && strings.HasPrefix(refused.text, "NOGROUP") {
			return nil, nil // The group has gone, which checkGroups detects.
		}
		now := time.Now().UnixMilli()
		return s.claims(group, pending, func(idle int64) int64 { return now - idle }), err
	}
}

func bytesOf(command []string) (n int) {
	for _, arg := range command {
		n += len(arg)
	}
	return n
}

// enqueue adds commands to the batch, after it has written a full one.
func (s *streamPager) enqueue(ctx context.Context, commands [][]string) error {
	if len(s.batch) >= pageElementsMax || s.batchBytes >= pageBytes {
		if err := s.flush(ctx); err != nil {
			return err
		}
	}
	s.batch = append(s.batch, commands...)
	for _, command := range commands {
		s.batchBytes += bytesOf(command)
	}
	return nil
}

func (s *streamPager) flush(ctx context.Context) error {
	_, err := s.transact(ctx, s.k.withExpiry(s.batch))
	s.batch, s.batchBytes = nil, 0
	s.c.progress()
	// A batch that was applied twice finds its own entries or groups.
	refused, isRefused := errors.AsType[*refusedError](err)
	if isRefused && (strings.HasPrefix(refused.text, "BUSYGROUP") || strings.Contains(refused.text, "equal or smaller")) {
		return errTargetChanged
	}
	return err
}

// checkGroups returns errChanged if a group has read or acknowledged entries since the start. Redis
// does not report that to WATCH.
func (s *streamPager) checkGroups(ctx context.Context) error {
	now, err := s.c.source.ask(ctx, "XINFO", "GROUPS", s.Name)
	if err != nil {
		return err
	}
	same := slices.EqualFunc(s.groups(), now.Parts, func(was, is client.Reply) bool {
		return field(was, "last-delivered-id").Text == field(is, "last-delivered-id").Text && field(was, "pel-count").Int == field(is, "pending").Int
	})
	if !same {
		return errChanged
	}
	return nil
}
