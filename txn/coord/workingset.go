package coord

import (
	"context"
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

func keyOf(id op.Name) string { return string(storage.AppendCurrent(nil, id)) }

// touch returns a name's entry in the working set, and reads it from the snapshot on first use.
func (t *tx) touch(ctx context.Context, id op.Name) (*name, error) {
	key := keyOf(id)
	if n := t.names[key]; n != nil {
		return n, nil
	}
	if err := t.touchAll(ctx, []op.Name{id}); err != nil {
		return nil, err
	}
	return t.names[key], nil
}

// targets returns the names that the operations target, where these are known in advance.
func targets(ops []op.Op) (ids []op.Name) {
	for _, o := range ops {
		if id := o.Target(); len(id.Key) > 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// readBatchSize is how many names are read between checks of the memory limit. Each may have a
// value of the maximum size.
const readBatchSize = 128

// touchAll reads the names that are not in the working set yet.
func (t *tx) touchAll(ctx context.Context, ids []op.Name) error {
	for fresh := range slices.Chunk(t.unread(ids), readBatchSize) {
		if err := t.readNames(ctx, fresh); err != nil {
			return err
		}
	}
	return nil
}

// readNames reads names into the working set with one request.
func (t *tx) readNames(ctx context.Context, fresh []op.Name) error {
	if t.leader != nil {
		return t.readAtLeader(ctx, fresh)
	}
	at, err := t.lockNames(ctx, fresh)
	if err != nil {
		return err
	}
	ops := make([]op.Op, len(fresh))
	for i, id := range fresh {
		ops[i] = &op.Version{Name: id, Full: true}
	}
	out := t.c.router.ReadAt(ctx, at, ops, true)
	newer := false
	for i := range out {
		switch {
		case out[i].Err != nil:
			return out[i].Err
		case out[i].Status == op.Collected:
			return ErrConflict // a newer version has replaced a NOREV one
		}
		newer = newer || changedSince(&out[i], t.snap)
	}
	if newer {
		if err := t.advanceSnapshot(ctx, at); err != nil {
			return err
		}
	}
	for i := range out {
		t.add(fresh[i], &out[i])
	}
	return t.checkLimits()
}

// unread returns the distinct names that are not in the working set.
func (t *tx) unread(ids []op.Name) (fresh []op.Name) {
	var seen map[string]bool
	for _, id := range ids {
		key := keyOf(id)
		if t.names[key] != nil || seen[key] {
			continue
		}
		if fresh = append(fresh, id); len(ids) > 1 {
			if seen == nil {
				seen = map[string]bool{}
			}
			seen[key] = true
		}
	}
	return fresh
}

func (t *tx) add(id op.Name, out *op.Outcome) {
	n := &name{id: id, seen: op.ReadVersion{Name: id, TS: out.TS, Live: out.Found}, record: mvcc.Record{Rev: out.Rev}}
	if out.Found {
		n.record = mvcc.Record{TS: out.TS, Rev: out.Rev, Type: mvcc.Type(out.Int), NoRev: out.Done, ExpireAt: out.ExpireAt, Value: out.Value,
			Lease: op.LeaseID(out.Last)}
	}
	if !out.Found && out.ExpireAt != 0 { // see expired.go
		n.expired, n.record.Rev = true, out.Rev+1
	}
	t.addName(n)
}

func (t *tx) addName(n *name) {
	t.names[keyOf(n.id)] = n
	t.order = append(t.order, n)
	t.bytes += nameBytes + 2*(len(n.id.Key)+len(n.id.Sub))
	t.cache.add(n)
}

// undoEntry is the pending write of a name before the current step changed it.
type undoEntry struct {
	n       *name
	written bool
	next    mvcc.Record
	events  op.Events
}

// logUndo adds a name to the undo log before its first change in a step.
func (t *tx) logUndo(n *name) {
	if !n.undoable {
		t.undoLog, n.undoable = append(t.undoLog, undoEntry{n, n.written, n.next, n.events}), true
	}
}

// write sets the pending write of a name.
func (t *tx) write(n *name, r mvcc.Record) error {
	t.logUndo(n)
	if !n.written && !n.isPage() {
		t.writes++
	}
	t.bytes += len(r.Value) - len(n.next.Value)
	n.next, n.written = r, true
	return t.checkLimits()
}

func (t *tx) unwrite(n *name) {
	t.logUndo(n)
	t.bytes -= len(n.next.Value)
	t.writes--
	n.next, n.written = mvcc.Record{}, false
}

// readMark is the extent of a transaction's reads at the start of a step.
type readMark struct {
	names, scans, bytes int
	earliestExpiry      op.Timestamp
}

// step starts a step that undo can revert.
func (t *tx) step() {
	for _, was := range t.undoLog {
		was.n.undoable = false
	}
	clear(t.undoLog)
	t.undoLog = t.undoLog[:0]
	t.stepStart = readMark{len(t.order), len(t.scans), t.bytes, t.earliestExpiry}
}

// undo reverts the writes of the current step. Its reads are still validated at commit, because its
// error may reveal them. With unread they are dropped too, for a step that exceeded the memory
// limit and so revealed nothing.
func (t *tx) undo(unread bool) {
	for i := len(t.undoLog) - 1; i >= 0; i-- {
		was := &t.undoLog[i]
		t.bytes += len(was.next.Value) + len(was.events) - len(was.n.next.Value) - len(was.n.events)
		switch {
		case was.n.isPage():
		case was.n.written && !was.written:
			t.writes--
		case was.written && !was.n.written:
			t.writes++
		}
		was.n.next, was.n.written, was.n.events = was.next, was.written, was.events
	}
	if unread {
		t.dropStepReads()
	}
	t.step()
	t.err = nil
}

// dropStepReads removes the reads of the current step from the working set.
func (t *tx) dropStepReads() {
	k := t.stepStart
	for _, n := range t.order[k.names:] {
		delete(t.names, keyOf(n.id))
	}
	clear(t.order[k.names:])
	t.pages.clear() // a key that is read again may have other pages
	t.order, t.scans, t.bytes, t.earliestExpiry = t.order[:k.names], t.scans[:k.scans], k.bytes, k.earliestExpiry
}

// checkLimits returns an error if the transaction exceeds its size limits.
func (t *tx) checkLimits() error {
	t.cache.trim(t.c.o.WorkingBytesMax - t.bytes)
	switch o := &t.c.o; {
	case t.writes > o.NamesMax:
		return fmt.Errorf("%w: the transaction is too large (it writes more than %d keys); split it", errTooLarge, o.NamesMax)
	case t.bytes > o.WorkingBytesMax:
		return fmt.Errorf("%w: the transaction is too large (its keys and new values need more than %d bytes; see transaction-bytes-max)",
			errTooLarge, o.WorkingBytesMax)
	}
	return nil
}
