package commit

import (
	"context"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/clock/backoff"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// record addresses the record of a transaction and the intents that depend on it. A commit ends
// through it, and so does the recovery of abandoned transactions.
type record struct {
	d       *Driver
	id      op.TxnID
	primary op.Name
	names   []op.Name // the names with intents, or op.UnlistedIntents
	// decision, unless it is nil, is sent with each resolution, whose log entry it can share.
	decision *op.DecideTxn
}

// The values of op.PushTxn.Abort: when a push aborts an undecided transaction.
const (
	ifOverdue = false
	always    = true
)

// push returns the state in the record. It first aborts a transaction that has no record.
func (r record) push(ctx context.Context, abort bool) (*op.TxnState, error) {
	out := r.d.do(ctx, &op.PushTxn{Txn: r.id, Primary: r.primary, Abort: abort})
	return out.Txn, out.Err
}

// deletionInterval is the period at which nodes delete records. No client waits for that, so the deletions of many
// commits share a log entry and a sync.
const deletionInterval = 100 * time.Millisecond

// deleteRecords deletes the records at the anchors when the current period ends. All intents must have been resolved.
func (r record) deleteRecords(ctx context.Context, anchors []op.Name) {
	if len(anchors) == 0 || !clock.Pause(ctx, deletionInterval-time.Duration(time.Now().UnixNano())%deletionInterval) {
		return
	}
	ops := make([]op.Op, len(anchors))
	for i, anchor := range anchors {
		ops[i] = &op.DeleteRecord{Txn: r.id, Primary: anchor}
	}
	r.d.router.Do(ctx, ops)
}

// aborted stands for the commit timestamp of a transaction that has none.
const aborted op.Timestamp = 0

// resolve resolves all intents at a commit timestamp. It retries until ctx ends, and reports whether it finished.
func (r record) resolve(ctx context.Context, at op.Timestamp) bool {
	if op.Unlisted(r.names) {
		return r.resolveUnlisted(ctx, at)
	}
	return r.resolveNames(ctx, r.names, at)
}

// resolveNames is resolve for a list of names.
func (r record) resolveNames(ctx context.Context, names []op.Name, at op.Timestamp) bool {
	weight := func(n op.Name) int { return max(nameWeight(n), namesChunkBytes/router.ResolveNamesMax) }
	for part := range chunk.ByWeight(names, namesChunkBytes, weight) {
		if !r.resolveChunk(ctx, part, at) {
			return false
		}
	}
	return true
}

// resolveUnlisted searches the whole key space for the intents of the transaction and resolves them.
// It advances by position, so splits and merges cannot hide an intent.
func (r record) resolveUnlisted(ctx context.Context, at op.Timestamp) bool {
	for from := (op.Position{}); ; {
		to := r.d.router.State().Parts(from, op.Position{})[0].To
		out := r.d.do(ctx, &op.FindIntents{Txn: r.id, From: from, To: to})
		switch {
		case out.Err != nil || !out.Done:
			if !clock.Pause(ctx, time.Second) {
				return false
			}
		case len(out.Txn.Names) > 0:
			if !r.resolveNames(ctx, out.Txn.Names, at) {
				return false
			}
		case fsm.IsEnd(to):
			return true
		default:
			from = to
		}
	}
}

// resolvePause is the initial backoff after a resolution that made no progress.
const resolvePause = 20 * time.Millisecond

// resolveChunk is resolve for names that fit into one operation. It sends a Resolve again if that
// has failed or exceeded one log entry, or if its partition was split.
func (r record) resolveChunk(ctx context.Context, names []op.Name, at op.Timestamp) bool {
	for pauses := backoff.New(resolvePause, time.Second); len(names) > 0; {
		parts := chunk.ByID(names, r.d.router.Partition)
		ops := make([]op.Op, len(parts), len(parts)+1)
		for i, part := range parts {
			ops[i] = &op.Resolve{Txn: r.id, Names: part, Committed: at != aborted, At: at}
		}
		if r.decision != nil {
			ops = append(ops, r.decision)
		}
		names = nil
		progress := false
		for i, out := range r.d.router.Do(ctx, ops)[:len(parts)] {
			if out.Err != nil || !out.Done {
				names = append(names, parts[i]...)
			}
			progress = progress || out.Err == nil && out.Count() > 0
		}
		switch {
		case progress:
			pauses.Reset()
		case len(names) > 0 && !pauses.Pause(ctx):
			return false
		}
	}
	return true
}
