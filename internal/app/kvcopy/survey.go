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
		im.tree = &tree{prefix: im.Replace, keys: map[string]*entry{}, busy: map[*entry]bool{}}
	}
	var batch []*entry
	compared := 0
	err := eachEntry(im.file, func(e *entry) error {
		if im.tree != nil {
			im.tree.add(e)
		}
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
	if err != nil || im.tree == nil {
		return err
	}
	im.tree.own = im.tree.ownPrefix()
	known := len(im.tree.entries)
	if _, err := im.tree.refresh(ctx, im.conn.Read); err != nil {
		return err
	}
	for batch := range slices.Chunk(im.tree.entries[known:], batchKeysMax) {
		if err := im.surveyBatch(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

func (im *importer) surveyBatch(ctx context.Context, batch []*entry) error {
	replies, err := im.conn.Read(ctx, slices.Concat([][]string{{"TIMESTAMP"}}, im.assertions())...)
	if err != nil {
		return err
	}
	if err := im.compare(ctx, op.Timestamp(replies[0].Int), batch); err != nil {
		return err
	}
	writing := slices.DeleteFunc(slices.Clone(batch), func(e *entry) bool { return !e.outcome.writes() })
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

// checkFit returns an error if the differences cannot fit into a transaction. One that batches can replace may cost no
// more than a batch. Other clients wait for its keys during the commit, and for 2 s per MiB if its node fails.
func (im *importer) checkFit() error {
	var limit string
	switch {
	case im.cost > batchCostMax && !im.mustBeAtomic():
		limit = fmt.Sprintf("%d bytes without --replace or --base", batchCostMax)
	case im.cost > im.costMax || len(im.differing) > transactionKeysMax:
		limit = fmt.Sprintf("%d keys and %d bytes (transaction-bytes-max)", transactionKeysMax, im.costMax)
	default:
		return nil
	}
	return fmt.Errorf("the change has %s and about %d bytes, and a transaction holds %s", text.Count(len(im.differing), "key"), im.cost, limit)
}
