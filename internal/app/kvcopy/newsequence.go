package kvcopy

import (
	"context"
	"fmt"

	"kahuna/internal/app/kvfile"
	"kahuna/sequencer"
)

// createSequences creates the missing sequences that have a last value in the file, and leaves in their entries the command
// that sets it. After a restore, a new sequence skips values, which then count from the file's last value.
func (im *importer) createSequences(ctx context.Context, entries []*entry) error {
	var p pipeline
	for _, e := range entries {
		if e.Type == kvfile.Sequence && e.outcome == Created && len(e.sequenceWrites) > 1 {
			p.add(e, e.sequenceWrites[0], []string{"SEQGET", e.Key})
			e.sequenceWrites = e.sequenceWrites[1:]
		}
	}
	replies, err := p.send(ctx, im.conn)
	for i := 1; i < len(replies); i += 2 {
		e, created := p.entries[i], parseSequence(sequenceRow(&replies[i]))
		if created.Started {
			last := sequencer.SkipAsFar(parseSequence(e.Element), created).Last
			e.sequenceWrites = [][]string{{"SEQSET", e.Key, fmt.Sprint(last), "FORCE"}}
		}
	}
	return err
}
