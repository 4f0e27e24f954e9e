package kvcopy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"kahuna/client"
	"kahuna/internal/app/kvfile"
	"kahuna/internal/op"
)

// replyBytesMax bounds the stored values that one pipeline reads.
const replyBytesMax = 4 << 20

// compare decides entries from what the server has, in a transaction or outside one. at precedes its reads.
func (im *importer) compare(ctx context.Context, at op.Timestamp, entries []*entry) error {
	for batch := range slices.Chunk(entries, batchKeysMax) {
		existing, err := im.findExisting(ctx, at, batch)
		for err == nil && len(existing) > 0 {
			n := fitting(existing, func(s sized) int { return s.bytes }, replyBytesMax)
			err = im.compareExisting(ctx, at, existing[:n])
			existing = existing[n:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sized is an entry whose key exists, and the size of that key in the server.
type sized struct {
	*entry
	bytes int
}

// findExisting decides the sequences and the entries whose keys do not exist, and returns the others.
func (im *importer) findExisting(ctx context.Context, at op.Timestamp, batch []*entry) (existing []sized, err error) {
	var p pipeline
	for _, e := range batch {
		if e.Type == kvfile.Sequence {
			p.add(e, []string{"SEQGET", e.Key})
		} else {
			p.add(e, []string{"MEMORY", "USAGE", e.Key})
		}
	}
	replies, err := im.read(ctx, p)
	for i := 0; err == nil && i < len(batch); i++ {
		switch e := batch[i]; {
		case e.Type == kvfile.Sequence:
			err = e.explain(im.decideSequence(e, &replies[i]))
		case replies[i].Nil():
			err = im.decideKey(ctx, e, at, nil)
		default:
			existing = append(existing, sized{e, int(replies[i].Int)})
		}
	}
	return existing, err
}

// compareExisting decides entries whose keys exist.
func (im *importer) compareExisting(ctx context.Context, at op.Timestamp, entries []sized) error {
	var p pipeline
	for _, e := range entries {
		p.add(e.entry, []string{"KGET", e.Key, "META"}, []string{"PEXPIRETIME", e.Key})
	}
	replies, err := im.read(ctx, p)
	if err != nil {
		return err
	}
	for i, e := range entries {
		s, err := parseStored(e.Key, at, &replies[2*i])
		if err != nil {
			return err
		}
		if s != nil {
			s.at = max(at, s.written) // The version is current at that time.
			s.expireAt = max(replies[2*i+1].Int, 0)
		}
		if s == nil || s.written != e.compared {
			e.busy = e.busy || im.inTransaction
			if err := im.decideKey(ctx, e.entry, at, s); err != nil {
				return e.explain(err)
			}
		}
	}
	return nil
}

// decideKey sets the outcome of e. existing is nil if the key does not exist.
func (im *importer) decideKey(ctx context.Context, e *entry, at op.Timestamp, existing *stored) error {
	now := at.UnixMilli()
	equal, err := im.equal(ctx, e, existing)
	if err != nil {
		return err
	}
	im.decide(e, now, existing, equal)
	if e.outcome == Deleted && !strings.HasPrefix(e.Key, im.tree.own) {
		return InvalidError{fmt.Errorf("--replace %.200q would delete this key, although all keys of the file lie under %.200q; "+
			"replace that prefix, or delete the other keys first with kahuna kv del", im.Replace, im.tree.own)}
	}
	asInBase := true
	if im.base != nil && e.outcome.writes() {
		base := im.base[e.Key]
		if base == nil || base.expired(now) {
			base = &entry{}
		}
		asInBase, err = im.equal(ctx, base, existing)
	}
	if err == nil && im.showsDiff(e) {
		e.diff, err = im.diffKey(ctx, e, existing)
	}
	if err != nil {
		return err
	}
	e.drifted, e.compared = !asInBase, 0
	if existing != nil {
		e.compared = existing.written
	}
	return nil
}

// showsDiff reports whether the import passes a diff for e to Done. That includes a key which it should write and cannot.
func (im *importer) showsDiff(e *entry) bool {
	refused := !im.IfMissing && (e.outcome == Kept || e.outcome == Leased)
	return im.Diff && (e.outcome.writes() || refused)
}

// decide sets the outcome of e. equal says whether existing has the same type, value and expiry time. now is the
// cluster time in Unix milliseconds.
func (im *importer) decide(e *entry, now int64, existing *stored, equal bool) {
	unwanted := im.Replace != "" && (e.Type == "" || e.expired(now))
	switch {
	case unwanted && existing != nil && !existing.leased:
		e.outcome = Deleted
	case e.Type == "":
		e.outcome = Unchanged
	case e.expired(now):
		e.outcome = Expired
	case existing == nil:
		e.outcome = Created
	case equal && !existing.leased:
		e.outcome = Unchanged
	case im.IfMissing:
		e.outcome = Kept
	case e.Type == kvfile.Stream && im.Replace == "": // A write would drop later entries, and undo acknowledgements.
		e.outcome = Kept
	case existing.leased: // A write would detach the key, which would then outlive its holder.
		e.outcome = Leased
	default:
		e.outcome = Changed
	}
}

// equal reports whether s, which is nil for no key, has the type, value and expiry time of e. It sends requests
// only for a large collection or a stream.
func (im *importer) equal(ctx context.Context, e *entry, s *stored) (bool, error) {
	switch {
	case s == nil:
		return e.Type == "", nil
	case s.kind != e.Type || s.expireAt != e.ExpireAt:
		return false, nil
	case s.value == nil && !e.large():
		return false, nil
	}
	var d digest
	err := s.eachElement(ctx, im.reader, func(element kvfile.Element) error {
		d.add(s.kind, element)
		return nil
	})
	return d == e.digest, err
}

// decideSequence sets the outcome of e from a reply to SEQGET.
func (im *importer) decideSequence(e *entry, reply *client.Reply) (err error) {
	var have *op.SeqState
	if !reply.Nil() {
		have = new(parseSequence(sequenceRow(reply)))
	}
	want := parseSequence(e.Element)
	e.sequenceWrites, err = sequenceCommands(e.Key, want, have)
	switch {
	case have == nil:
		e.outcome = Created
	case err == nil && len(e.sequenceWrites) == 0:
		e.outcome = Unchanged
	case im.IfMissing:
		e.outcome, err = Kept, nil
	default:
		e.outcome = Changed
	}
	if err != nil {
		return InvalidError{err}
	}
	// An advance alone reverts no setting.
	changesSettings := e.outcome.writes() && !sameSettings(have, &want)
	e.drifted = im.Base != nil && changesSettings && !sameSettings(have, im.baseSequences[e.Key])
	if im.showsDiff(e) {
		e.diff = diffSequence(e.Key, want, have)
	}
	return nil
}
