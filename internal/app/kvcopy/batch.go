package kvcopy

import (
	"cmp"
	"context"

	"kahuna/internal/app/kvfile"
	"kahuna/internal/op"
)

// replyBytesMax bounds the stored values that one pipeline reads.
const replyBytesMax = 4 << 20

// importBatch compares and writes entries in one transaction.
func (im *importer) importBatch(ctx context.Context, batch []*entry) error {
	compare := func(ctx context.Context, at op.Timestamp) (writes [][]string, err error) {
		existing, err := im.findExisting(ctx, at, batch)
		if err != nil {
			return nil, err
		}
		for len(existing) > 0 {
			n := fitting(existing, func(s sized) int { return s.bytes }, replyBytesMax)
			if err := im.compare(ctx, at, existing[:n]); err != nil {
				return nil, err
			}
			existing = existing[n:]
		}
		for _, e := range batch {
			if e.outcome.writes() {
				writes = append(writes, e.replaceCommands()...)
			}
		}
		return writes, nil
	}
	return im.transact(ctx, compare, func() {
		for _, e := range batch {
			if e.outcome.writes() {
				e.inDoubt = e.outcome
			}
		}
	})
}

// sized is an entry whose key exists, and the size of that key in the server.
type sized struct {
	*entry
	bytes int
}

// findExisting decides the entries whose keys do not exist, and returns the others.
func (im *importer) findExisting(ctx context.Context, at op.Timestamp, batch []*entry) (existing []sized, err error) {
	// A transaction fetches the keys of one command together, and keeps them for its later commands.
	var commands [][]string
	for rest := batch; len(rest) > 0; {
		n := fitting(rest, func(e *entry) int { return elementCost + len(e.Key) }, commandBytesMax)
		exists := []string{"EXISTS"}
		for _, e := range rest[:n] {
			exists = append(exists, e.Key)
		}
		commands = append(commands, exists)
		rest = rest[n:]
	}
	for _, e := range batch {
		commands = append(commands, []string{"MEMORY", "USAGE", e.Key})
	}
	replies, err := im.conn.Send(ctx, commands...)
	if err != nil {
		return nil, err
	}
	for i, size := range replies[len(replies)-len(batch):] {
		if size.Nil() {
			im.decide(batch[i], at.UnixMilli(), nil, false)
		} else {
			existing = append(existing, sized{batch[i], int(size.Int)})
		}
	}
	return existing, nil
}

// compare decides entries whose keys exist.
func (im *importer) compare(ctx context.Context, at op.Timestamp, entries []sized) error {
	var commands [][]string
	for _, e := range entries {
		commands = append(commands, []string{"KGET", e.Key, "META"}, []string{"PEXPIRETIME", e.Key}, []string{"TYPE", e.Key})
	}
	replies, err := im.conn.Send(ctx, commands...)
	if err != nil {
		return err
	}
	for i, e := range entries {
		s, err := parseStored(e.Key, at, &replies[3*i])
		if err != nil {
			return err
		}
		equal := false
		if s != nil && s.value != nil {
			s.expireAt = max(replies[3*i+1].Int, 0)
			s.kind = cmp.Or(s.kind, kvfile.Type(replies[3*i+2].Text)) // loadType cannot run inside a transaction.
			if equal, err = im.equal(ctx, e.entry, s); err != nil {
				return err
			}
		}
		im.decide(e.entry, at.UnixMilli(), s, equal)
	}
	return nil
}

// equal reports whether s has the type, value and expiry time of e. It sends requests only for a large collection.
func (im *importer) equal(ctx context.Context, e *entry, s *stored) (bool, error) {
	if err := s.loadType(ctx, im.conn); err != nil {
		return false, err
	}
	if s.kind != e.Type || s.expireAt != e.ExpireAt {
		return false, nil
	}
	var d digest
	err := s.eachElement(ctx, im.conn, func(element kvfile.Element) error {
		d.add(s.kind, element)
		return nil
	})
	return d == e.digest, err
}
