package coord

import (
	"context"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// abandonedInterval is the time between searches for abandoned transactions.
const abandonedInterval = 5 * time.Second

// finishAbandoned periodically finishes transactions whose coordinators died, until the Coordinator
// is closed.
func (c *Coordinator) finishAbandoned() {
	for clock.Pause(c.ctx, abandonedInterval) {
		ctx, cancel := context.WithTimeout(c.ctx, resolveTimeout)
		abandoned, err := c.o.Abandoned(ctx)
		cancel()
		if err != nil {
			continue // the oracle is unavailable, or the store has failed and reports that itself
		}
		c.finishAll(abandoned)
	}
}

// finishConcurrency is how many transactions are finished concurrently. One that needs a partition
// without a quorum takes the whole resolveTimeout, and must not hold up the others.
const finishConcurrency = 64

func (c *Coordinator) finishAll(abandoned []gc.Transaction) {
	var running sync.WaitGroup
	slots := make(chan struct{}, finishConcurrency)
	for _, t := range mergeIntents(abandoned) {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			c.finish(t)
		})
	}
	running.Wait()
}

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
func (c *Coordinator) finish(t gc.Transaction) {
	ctx, cancel := context.WithTimeout(c.ctx, resolveTimeout)
	defer cancel()
	out := c.router.Do(ctx, []op.Op{&op.PushTxn{Txn: t.ID, Primary: t.Primary}})[0]
	if out.Err != nil || out.Txn.Status == op.TxnPending {
		return
	}
	names := out.Txn.Names // all of them; t may have been found through a single intent
	committed := out.Txn.Status == op.TxnCommitted
	if len(names) == 0 && t.State.Status == 0 {
		// There was no record, so the transaction is aborted. The new aborted record must stay to
		// reject prewrites that are still in flight. A later search finds it once none can be.
		c.resolveAll(ctx, t.ID, t.State.Names, committed, out.Txn.At)
		return
	}
	c.resolve(ctx, t.ID, t.Primary, names, committed, out.Txn.At)
}

// resolve resolves all intents of a transaction, then deletes its record. It retries until ctx
// ends.
func (c *Coordinator) resolve(ctx context.Context, id op.TxnID, primary op.Name, names []op.Name, committed bool, at op.Timestamp) {
	if c.resolveAll(ctx, id, names, committed, at) {
		c.router.Do(ctx, []op.Op{&op.DeleteRecord{Txn: id, Primary: primary}})
	}
}

// resolveAll resolves all intents of a transaction. It retries until ctx ends, and reports whether
// it finished.
func (c *Coordinator) resolveAll(ctx context.Context, id op.TxnID, names []op.Name, committed bool, at op.Timestamp) bool {
	if op.Unlisted(names) {
		return c.resolveUnlisted(ctx, id, committed, at)
	}
	for chunk := range chunks(names, namesChunkBytes, nameWeight) {
		if !c.resolveChunk(ctx, id, chunk, committed, at) {
			return false
		}
	}
	return true
}

// resolveUnlisted searches the whole key space for the intents of a transaction and resolves them.
// It advances by position, so splits and merges cannot hide an intent.
func (c *Coordinator) resolveUnlisted(ctx context.Context, id op.TxnID, committed bool, at op.Timestamp) bool {
	for from := (op.Position{}); ; {
		to := c.router.State().Parts(from, op.Position{})[0].To
		out := c.router.Do(ctx, []op.Op{&op.FindIntents{Txn: id, From: from, To: to}})[0]
		switch {
		case out.Err != nil || !out.Done:
			if !clock.Pause(ctx, time.Second) {
				return false
			}
		case len(out.Txn.Names) > 0:
			if !c.resolveChunk(ctx, id, out.Txn.Names, committed, at) {
				return false
			}
		case fsm.IsEnd(to):
			return true
		default:
			from = to
		}
	}
}

// resolveChunk is resolveAll for names that fit into one operation.
func (c *Coordinator) resolveChunk(ctx context.Context, id op.TxnID, names []op.Name, committed bool, at op.Timestamp) bool {
	for wait := resolvePause; len(names) > 0; {
		byPart := group(names, c.router.Partition)
		ops := make([]op.Op, len(byPart))
		for i, part := range byPart {
			ops[i] = &op.Resolve{Txn: id, Names: part, Committed: committed, At: at}
		}
		pending, progress := unresolved(ops, c.router.Do(ctx, ops))
		switch names = pending; {
		case progress:
			wait = resolvePause
		case len(names) > 0 && !clock.Pause(ctx, wait):
			return false
		default:
			wait = min(2*wait, time.Second)
		}
	}
	return true
}

// resolvePause is the initial backoff after a resolution that made no progress.
const resolvePause = 20 * time.Millisecond

// unresolved returns the names of the Resolve operations to send again, because they failed,
// exceeded one log entry, or their partition was split. progress reports whether any intent was
// resolved.
func unresolved(ops []op.Op, out []op.Outcome) (pending []op.Name, progress bool) {
	for i := range out {
		if out[i].Err != nil || !out[i].Done {
			pending = append(pending, ops[i].(*op.Resolve).Names...)
		}
		progress = progress || out[i].Err == nil && out[i].Int > 0
	}
	return pending, progress
}
