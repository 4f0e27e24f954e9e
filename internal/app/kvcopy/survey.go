package kvcopy

import (
	"context"
	"fmt"
	"slices"

	"kahuna/internal/base/text"
	"kahuna/internal/op"
)

// survey compares all keys without a transaction, so it works for a user who may only read.
func (im *importer) survey(ctx context.Context) error {
	if im.Replace != "" {
		return im.surveyTree(ctx)
	}
	var batch []*entry
	compared := 0
	return eachEntry(im.file, func(e *entry) error {
		batch = append(batch, e)
		compared++
		if len(batch) < batchKeysMax && compared < im.file.Keys && !e.large() {
			return nil
		}
		defer im.Progress("compared", compared, im.file.Keys)
		full := batch
		batch = nil
		return im.surveyBatch(ctx, full)
	})
}

// surveyTree is survey for the keys of the file and the further keys under the prefix of Replace.
func (im *importer) surveyTree(ctx context.Context) error {
	t := &tree{prefix: im.Replace, keys: map[string]*entry{}}
	err := eachEntry(im.file, func(e *entry) error {
		t.add(e)
		return nil
	})
	if err != nil {
		return err
	}
	t.own = t.ownPrefix()
	im.tree = t
	if err := im.matchListing(ctx); err != nil {
		return err
	}
	compared := 0
	for batch := range slices.Chunk(t.entries, batchKeysMax) {
		if err := im.surveyBatch(ctx, batch); err != nil {
			return err
		}
		compared += len(batch)
		im.Progress("compared", compared, len(t.entries))
	}
	return nil
}

func (im *importer) surveyBatch(ctx context.Context, batch []*entry) error {
	replies, err := im.conn.Read(ctx, slices.Concat([][]string{{"TIMESTAMP"}}, im.assertions())...)
	if err != nil {
		return err
	}
	unmatched := filter(batch, func(e *entry) bool { return e.compared == 0 })
	if err := im.compare(ctx, op.Timestamp(replies[0].Int), unmatched); err != nil {
		return err
	}
	writing := filter(batch, func(e *entry) bool { return e.outcome.writes() })
	if err := im.checkPermission(ctx, writing); err != nil {
		return err
	}
	im.drifted = append(im.drifted, driftedKeys(writing)...)
	for _, e := range writing {
		im.differing, im.cost = append(im.differing, e.position), im.cost+e.cost
	}
	im.changes = append(im.changes, writing...)
	if im.checkFit() != nil {
		im.changes = nil
	}
	switch {
	case im.DryRun:
		return im.finish(batch...)
	case im.tree == nil:
		return im.finish(slices.DeleteFunc(batch, func(e *entry) bool { return e.outcome.writes() })...)
	}
	return nil
}

// checkFit returns an error if the differences cannot fit into a transaction.
func (im *importer) checkFit() error {
	if im.cost <= im.costMax && len(im.differing) <= op.TxnNamesMax {
		return nil
	}
	return fmt.Errorf("the change has %s and about %d bytes, and a transaction holds %d keys and %d bytes (transaction-bytes-max)",
		text.Count(len(im.differing), "key"), im.cost, op.TxnNamesMax, im.costMax)
}
