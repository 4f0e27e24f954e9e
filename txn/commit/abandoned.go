package commit

import (
	"context"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/op"
	"kahuna/txn/staging"
)

// FinishAbandoned finishes transactions whose coordinators appear to be gone.
func (d *Driver) FinishAbandoned(abandoned []gc.Transaction) {
	taskgroup.Each(mergeIntents(abandoned), finishConcurrency, d.finish)
}

// finishConcurrency is how many transactions are finished concurrently. One that needs a partition
// without a quorum takes the whole resolveTimeout, and must not hold up the others.
const finishConcurrency = 64

// mergeIntents combines the entries that were found through intents of the same transaction, so
// that a large one is finished once and not once per intent.
func mergeIntents(abandoned []gc.Transaction) (merged []gc.Transaction) {
	at := map[op.TxnID]int{}
	for _, t := range abandoned {
		if t.State.Status == 0 {
			if i, ok := at[t.ID]; ok {
				merged[i].State.Names = append(merged[i].State.Names, t.State.Names...)
				continue
			}
			at[t.ID] = len(merged)
		}
		merged = append(merged, t)
	}
	return merged
}

// finish resolves a transaction according to its record, or aborts it if it has none.
func (d *Driver) finish(t gc.Transaction) {
	ctx, cancel := context.WithTimeout(d.running.Context(), resolveTimeout)
	defer cancel()
	if t.State.Status == op.TxnPrepared {
		d.deletePart(ctx, t)
		return
	}
	r := record{d: d, id: t.ID, primary: t.Primary}
	state, err := r.push(ctx, ifOverdue)
	if err == nil && state.Status == op.TxnStaging {
		state, err = staging.Recover(ctx, d.router, t.ID, state)
	}
	if err != nil || state == nil || !state.Status.Final() {
		return
	}
	r.names = state.Names
	at := state.At
	if state.Status == op.TxnAborted {
		at = aborted
	}
	if t.State.Status != 0 {
		anchors := state.Anchors
		if len(anchors) == 0 {
			anchors = []op.Name{t.Primary}
		}
		if r.resolve(ctx, at) {
			r.deleteRecords(ctx, anchors)
		}
		return
	}
	// The record stays until it is abandoned itself. Until then it rejects prewrites that are
	// still in flight, and the coordinator can learn the outcome from it.
	if at == aborted {
		r.resolveNames(ctx, t.State.Names, aborted) // An aborted record need not list them.
	}
	r.resolve(ctx, at)
}

// deletePart deletes the abandoned record of a part, unless the primary's record still depends on it.
func (d *Driver) deletePart(ctx context.Context, t gc.Transaction) {
	records, _, err := staging.ReadParts(ctx, d.router, t.ID, t.State.Anchors)
	if err == nil && (records[0] == nil || records[0].Status.Final()) {
		d.do(ctx, &op.DeleteRecord{Txn: t.ID, Primary: t.Primary})
	}
}
