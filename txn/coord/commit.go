package coord

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn"
)

// commit drives one attempt to commit a transaction with intents. Every such attempt has the same phases:
//
//  1. begin, if the attempt needs a pending record, and prepare. Both are optional. They write intents,
//     and nothing takes effect yet.
//  2. decide sends the commit point. The transaction is committed if all its operations are applied.
//  3. end resolves the intents in the background, and then deletes the records.
//
// The commit point is one of:
//
//   - All parts at once, each with an op.Part. This is a parallel commit. Each part writes a record and
//     proposes a timestamp of its log entry, and the highest is the commit timestamp C (txn.Decision). C is
//     therefore unique, above every read that a partition served without the intents, and allocated
//     between the request and the reply.
//   - The primary's part as an op.CommitMulti, which writes no intents. C is the timestamp of its entry.
//   - An op.CommitRecord of the pending record, with a C that was allocated after all intents.
//
// In each case the record at the primary key decides the outcome. An operation that meets an intent
// writes its conclusion there before it acts. A coordinator that misses a response to the commit point
// must therefore abort through that record too, and may lose the race. That is the only uncertain
// moment: every other error means that nothing was changed.
//
// tests/model has a model of the protocol.
type commit struct {
	txnRecord // its names are the intents that are known to exist
	ctx       context.Context
	deadline  op.Timestamp // the last timestamp of the commit point
	// send is Router.Try, or Router.Do for a transaction that may wait for the intents of others.
	send func(context.Context, []op.Op) []op.Outcome
	// commitWait and abortWait are how long end waits for the resolution.
	commitWait, abortWait time.Duration

	pending  bool      // there may be a pending record, which an abort must change first
	anchors  []op.Name // the keys that may have a record that end must delete
	doubtful []op.Name // the names of the operations whose outcome is unknown
}

func (c *Coordinator) newCommit(ctx context.Context, id op.TxnID, primary op.Name, deadline op.Timestamp) *commit {
	return &commit{txnRecord: txnRecord{c: c, id: id, primary: primary}, ctx: ctx, deadline: deadline, send: c.router.Try}
}

// lastTimestamp returns the deadline for a commit point that writes the first record. An aborted record that
// bars it is deleted after gc.MinRecordRetention.
func (m *commit) lastTimestamp() op.Timestamp {
	return min(m.deadline, m.id.Add(gc.MinRecordRetention.Milliseconds()))
}

// begin returns the operation that writes the pending record. The caller must prepare it with or before
// the first intent, and may add the writes in the primary's partition.
func (m *commit) begin(names []op.Name) *op.Prewrite {
	m.pending, m.anchors = true, []op.Name{m.primary}
	if totalWeight(names, nameWeight) > namesChunkBytes {
		names = op.UnlistedIntents()
	}
	return &op.Prewrite{Txn: m.id, Primary: m.primary, AtPrimary: true, Deadline: m.deadline, Names: names}
}

// prepare sends operations that write intents, and notes what they may have written.
func (m *commit) prepare(ops []op.Op) []op.Outcome {
	out := m.send(m.ctx, ops)
	for i, o := range ops {
		switch {
		case applied(out[i]) && out[i].Txn != nil:
			m.names = append(m.names, out[i].Txn.Names...)
		case applied(out[i]):
			m.names = append(m.names, intentTargets(o)...)
		case inDoubt(out[i]):
			m.doubtful = append(m.doubtful, intentTargets(o)...)
		}
	}
	return out
}

// parallel returns the op.Part of each part of a parallel commit. The first anchor is the primary key.
func (m *commit) parallel(anchors []op.Name, expiry op.Timestamp, commands int) []op.Part {
	parts := slices.Repeat([]op.Part{{Deadline: m.lastTimestamp(), Expiry: expiry, Commands: uint32(commands)}}, len(anchors))
	parts[0].Anchors = anchors
	return parts
}

// decide sends the commit point, and returns its outcomes and the commit timestamp. at is 0 if there is an error.
func (m *commit) decide(ops ...op.Op) (out []op.Outcome, at op.Timestamp, err error) {
	out = m.prepare(ops)
	var records []*op.TxnState
	for i, o := range ops {
		if !refused(out[i]) && !m.pending {
			m.anchors = append(m.anchors, o.Target())
		}
		records = append(records, out[i].Txn)
	}
	switch {
	case slices.ContainsFunc(out, refused):
		return out, 0, phaseError(out)
	case slices.ContainsFunc(out, inDoubt):
		at, err = m.recover()
		return out, at, err
	case records[0] == nil: // not a parallel commit
		return out, out[0].TS, nil
	}
	decision := txn.Decision(m.id, records)
	if decision.At == 0 {
		return out, 0, ErrConflict
	}
	m.decision = decision
	return out, decision.At, nil
}

// recover determines the outcome of a commit point that may have been applied, by trying to abort the
// transaction.
func (m *commit) recover() (op.Timestamp, error) {
	state, err := m.push(m.c.ctx, always)
	switch {
	case err != nil:
		return 0, errCommitInDoubt
	case state.Status == op.TxnCommitted && len(state.Anchors) > 0:
		m.names = state.Names // The decision lists the intents of the parts that did not respond.
		return state.At, nil
	case state.Status == op.TxnCommitted:
		return state.At, nil
	case state.Deadline != 0:
		m.pending = false
		return 0, errAborted
	}
	// The push has found no record. The commit point has not been applied, unless another node has finished
	// the transaction and deleted the record.
	now, err := m.c.router.Now(m.c.ctx, 1)
	if m.pending || err != nil || now > m.lastTimestamp().Add(gc.RecordGrace.Milliseconds()) {
		return 0, errOutcomeLost
	}
	m.anchors = m.anchors[1:] // The aborted record must stay, because the commit point may still be in flight.
	return 0, errAborted
}

// end takes the result of the attempt and cleans up after it. The returned channel is closed when the
// intents are resolved. Others finish a transaction whose outcome is uncertain.
func (m *commit) end(at op.Timestamp, err error) (resolved <-chan struct{}) {
	outcome, wait := committedAt(at), m.commitWait
	if err != nil {
		outcome, wait = aborted, m.abortWait
	}
	done := make(chan struct{})
	if errors.Is(err, router.ErrUncertain) || !m.c.background(func(ctx context.Context) { m.finish(ctx, outcome, done) }) {
		close(done)
	}
	if wait > 0 {
		ctx, cancel := context.WithTimeout(m.ctx, wait)
		defer cancel()
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	return done
}

// finish is the background work of end. It closes resolved before it turns to the doubtful names, whose
// partition may be unavailable.
func (m *commit) finish(ctx context.Context, outcome Status, resolved chan<- struct{}) {
	ok := true
	if m.pending && outcome == aborted {
		state, err := m.push(ctx, always)
		ok = err == nil && state.Status == op.TxnAborted
	}
	ok = ok && m.resolve(ctx, outcome)
	close(resolved)
	if ok && (outcome != aborted || m.resolveNames(ctx, m.doubtful, aborted)) {
		m.deleteRecords(ctx, m.anchors)
	}
}

func applied(out op.Outcome) bool { return out.Err == nil && out.Done }

// inDoubt reports whether an operation may or may not have been applied.
func inDoubt(out op.Outcome) bool {
	return errors.Is(out.Err, router.ErrUncertain) || out.Err == nil && out.Status == op.Unknown
}

// refused reports whether an operation has not been applied and never will be.
func refused(out op.Outcome) bool { return !applied(out) && !inDoubt(out) }

// parted reports whether an operation was refused because its partition has split.
func parted(out op.Outcome) bool { return errors.Is(out.Err, router.ErrParted) }

// intentTargets returns the names on which an operation writes intents, as far as the operation shows them.
func intentTargets(o op.Op) (names []op.Name) {
	if p, ok := o.(*op.Prepare); ok {
		for _, sub := range p.Ops {
			names = append(names, sub.Target())
		}
		for _, w := range p.Watches {
			names = append(names, w.Name)
		}
	}
	writes, _ := op.WritesOf(o)
	for i := range writes {
		names = append(names, writes[i].Name)
	}
	return names
}

// errPreconditionFailed ends an attempt whose watch or op.Precondition has failed.
var errPreconditionFailed = errors.New("coord: a watch or a precondition has failed")

// phaseError returns the error of a phase that must be applied in every partition.
func phaseError(out []op.Outcome) (err error) {
	for i := range out {
		err = errors.Join(err, partError(&out[i]))
	}
	if slices.ContainsFunc(out, refused) {
		return cmp.Or(err, errPreconditionFailed)
	}
	return err
}

// partError returns the error of one partition's part of a phase. An uncertain part does not make the
// transaction uncertain: nothing takes effect before the commit point.
func partError(out *op.Outcome) error {
	switch {
	case parted(*out):
		return ErrConflict // the retry uses the new partitions
	case inDoubt(*out):
		return errNotPrepared
	case out.Err != nil:
		return out.Err
	case out.Status == op.TooLarge:
		return errEntryTooLarge
	case out.Status != op.OK:
		return ErrConflict
	}
	return nil
}
