package router

import (
	"kahuna/internal/op"
)

// An in-place update of a large value, such as SETBIT or APPEND, takes few bytes of log but rewrites
// the whole value. A log entry has room for only a few such writes and rejects the rest with
// op.Again. Once that has happened to a task, the task changes how it batches:
//
//   - Adjacent updates of one key are coalesced into an op.Multi, which writes the value once.
//   - A batch holds twice as many operations as fitted into the last entry. Operations that are
//     still unsent at the deadline are then known to have changed nothing.

// coalescedMax limits the operations in one op.Multi.
const coalescedMax = 512

// coalesce merges o into the last operation of the batch if both update the same key in place, and
// reports whether it did. An operation on a collection does not rewrite its whole value, and it must
// be sent alone so that it can be rejected as op.Oversized.
func (b *batch) coalesce(o op.Op, size int) bool {
	last := len(b.ops) - 1
	if last < 0 || b.bytes+size > BatchBytesMax || !op.Is(o, op.InPlace) || op.Is(o, op.Paged) {
		return false
	}
	if b.coalesced == nil {
		b.coalesced = map[int]*op.Multi{}
	}
	m := b.coalesced[last]
	if m == nil {
		if !op.Is(b.ops[last], op.InPlace) {
			return false
		}
		m = &op.Multi{Ops: []op.Op{b.ops[last]}}
	}
	if len(m.Ops) == coalescedMax || !m.Ops[0].Target().Equal(o.Target()) {
		return false
	}
	m.Ops = append(m.Ops, o)
	b.coalesced[last], b.ops[last] = m, m
	return true
}

// expand returns one result for each operation that was added to the batch.
func (b *batch) expand(results []op.Result) []op.Result {
	if len(b.coalesced) == 0 {
		return results
	}
	all := make([]op.Result, 0, len(b.index))
	for k, res := range results {
		m := b.coalesced[k]
		switch {
		case m == nil:
			all = append(all, res)
		case res.Done:
			all = append(all, res.Sub...)
		default: // None of them was applied.
			for range m.Ops {
				all = append(all, res)
			}
		}
	}
	return all
}

// adjustBatchLimit lowers the batch size if a log entry had no room for all operations.
func (t *task) adjustBatchLimit(results []op.Result) {
	for k := range results {
		if results[k].Status == op.Again {
			if k > 0 && !results[k].Contention().Locked {
				t.batchLimit = 2 * k
			}
			return
		}
	}
}
