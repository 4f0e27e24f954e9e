package commit

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/base/clock"
	"kahuna/internal/base/yield"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/participant"
)

// attempt is the state of one attempt to commit.
type attempt struct {
	record   // its names are the intents that are known to exist
	ctx      context.Context
	deadline op.Timestamp // the last timestamp of the commit point
	// recordDeadline is the first deadline of a pending record. It equals deadline unless extension is set, which is
	// how far ahead extendRecord keeps the deadline of the record.
	recordDeadline op.Timestamp
	extension      time.Duration
	// send is Router.Try, or Router.Do for a transaction that may wait for the intents of others.
	send func(context.Context, []op.Op) []op.Outcome
	// commitWait and abortWait are how long end waits for the resolution.
	commitWait, abortWait time.Duration
	// buffered is set for a Buffered transaction. Any other that is too large runs again as one.
	buffered bool

	pending  bool      // there may be a pending record, which an abort must change first
	anchors  []op.Name // the keys that may have a record that end must delete
	doubtful []op.Name // the names of the operations whose outcome is unknown
	// stopExtending is nil unless extendRecord has started.
	stopExtending func()
}

// If a coordinator fails, its intents block their keys until the deadline in the record. So a pending record never has more
// than recordExtraMax beyond Txn.Timeout. An attempt that needs more extends its record every extendInterval.
const (
	recordExtraMax = time.Second
	extendInterval = 500 * time.Millisecond
)

// newAttempt returns an attempt that may take extra time in addition to Txn.Timeout.
func (d *Driver) newAttempt(ctx context.Context, t Txn, primary op.Name, extra time.Duration) *attempt {
	deadline := op.EarlierExpiry(t.From.Add((t.Timeout + extra).Milliseconds()), t.Limit)
	a := &attempt{d: d, id: t.ID, primary: primary, ctx: ctx, deadline: deadline, recordDeadline: deadline, send: d.router.Try}
	if extra > recordExtraMax && d.router.Version().Get() >= op.V11 {
		a.extension = t.Timeout + recordExtraMax
		a.recordDeadline = min(deadline, t.From.Add(a.extension.Milliseconds()))
	}
	return a
}

// run runs all phases. prepare runs the first, and returns the commit point.
func (a *attempt) run(prepare func() ([]op.Op, error)) (res Result, err error) {
	point, err := prepare()
	if err == nil {
		res.Point, res.At, err = a.decide(point)
	}
	if a.stopExtending != nil {
		a.stopExtending()
	}
	res.Resolved = a.end(res.At, err)
	return res, err
}

// lastTimestamp returns the deadline for a commit point that writes the first record. An aborted record that
// bars it is deleted after gc.MinRecordRetention.
func (a *attempt) lastTimestamp() op.Timestamp {
	return min(a.deadline, a.id.Add(gc.MinRecordRetention.Milliseconds()))
}

// begin returns the operation that writes the pending record. The caller must prepare it with or before
// the first intent, and may add the writes in the primary's partition.
func (a *attempt) begin(names []op.Name) *op.Prewrite {
	a.pending, a.anchors = true, []op.Name{a.primary}
	if chunk.Weight(names, nameWeight) > namesChunkBytes {
		names = op.UnlistedIntents()
	}
	if a.extension != 0 {
		a.extendRecord()
	}
	return &op.Prewrite{Txn: a.id, Primary: a.primary, AtPrimary: true, Deadline: a.recordDeadline, Names: names}
}

// extendRecord extends the pending record in the background, up to the attempt's deadline. Each request of the attempt has a
// timeout, so an attempt that makes no progress ends, and its extensions with it.
//
// An extension does not wait for the previous one. On a slow link, that may be in the log behind a large chunk, and
// an operation that has met an intent would then put its abort before the next extension.
func (a *attempt) extendRecord() {
	d := a.d
	o := &op.ExtendTxn{Txn: a.id, Primary: a.primary, Milli: a.extension.Milliseconds(), Limit: a.deadline}
	ctx, stop := context.WithCancel(d.running.Context())
	a.stopExtending = stop
	d.running.Go(func() {
		for clock.Pause(ctx, extendInterval) {
			d.running.Go(func() { d.do(ctx, o) })
		}
	})
}

// prepare sends operations that write intents, and notes what they may have written.
func (a *attempt) prepare(ops []op.Op) []op.Outcome {
	out := a.send(a.ctx, ops)
	for i, o := range ops {
		switch {
		case applied(out[i]) && out[i].Txn != nil:
			a.names = append(a.names, out[i].Txn.Names...)
		case applied(out[i]):
			a.names = append(a.names, intentTargets(o)...)
		case inDoubt(out[i]):
			a.doubtful = append(a.doubtful, intentTargets(o)...)
		}
	}
	return out
}

// commitRecord returns the commit point after begin. It allocates count timestamps, and commits at the last.
func (a *attempt) commitRecord(count int) (*op.CommitRecord, error) {
	first, err := a.d.router.Now(a.ctx, count)
	return &op.CommitRecord{Txn: a.id, Primary: a.primary, At: first + op.Timestamp(count) - 1}, err
}

// parallelParts returns the op.Part of each part of a parallel commit. The first anchor is the primary key.
func (a *attempt) parallelParts(anchors []op.Name, expiry op.Timestamp, commands int) []op.Part {
	parts := slices.Repeat([]op.Part{{Deadline: a.lastTimestamp(), Expiry: expiry, Commands: uint32(commands)}}, len(anchors))
	parts[0].Anchors = anchors
	return parts
}

// decide sends the commit point, and returns its outcomes and the commit timestamp. at is 0 if there is an error.
//
// In a parallel commit, the commit point is one operation for each part. Each returns the record that it has written, and
// these records decide together. Any other commit point is a single operation, which returns no record and decides alone.
func (a *attempt) decide(ops []op.Op) (out []op.Outcome, at op.Timestamp, err error) {
	out = a.prepare(ops)
	var records []*op.TxnState
	for i, o := range ops {
		if !refused(out[i]) && !a.pending {
			a.anchors = append(a.anchors, o.Target())
		}
		records = append(records, out[i].Txn)
	}
	parallel := records[0] != nil
	switch {
	case slices.ContainsFunc(out, refused):
		return out, 0, PhaseError(out)
	case slices.ContainsFunc(out, inDoubt):
		at, err = a.recover()
		return out, at, err
	case !parallel:
		return out, out[0].TS, nil
	}
	decision := participant.Decision(a.id, records)
	if decision.At == 0 {
		return out, 0, ErrConflict
	}
	a.decision = decision
	return out, decision.At, nil
}

// recover determines the outcome of a commit point that may have been applied, by trying to abort the
// transaction.
func (a *attempt) recover() (op.Timestamp, error) {
	ctx := a.d.running.Context()
	state, err := a.push(ctx, always)
	switch {
	case err != nil:
		return 0, ErrInDoubt
	case state.Status == op.TxnCommitted && len(state.Anchors) > 0:
		a.names = state.Names // The decision lists the intents of the parts that did not respond.
		return state.At, nil
	case state.Status == op.TxnCommitted:
		return state.At, nil
	case state.Deadline != 0:
		a.pending = false
		return 0, ErrAborted
	}
	// The push has found no record. The commit point has not been applied, unless another node has finished
	// the transaction and deleted the record.
	now, err := a.d.router.Now(ctx, 1)
	if a.pending || err != nil || now > a.lastTimestamp().Add(gc.RecordAbandonDelay.Milliseconds()) {
		return 0, errOutcomeLost
	}
	a.anchors = a.anchors[1:] // The aborted record must stay, because the commit point may still be in flight.
	return 0, ErrAborted
}

// end takes the result of the attempt and cleans up after it. The returned channel is closed when the
// intents are resolved. Others finish a transaction whose outcome is uncertain.
func (a *attempt) end(at op.Timestamp, err error) (resolved <-chan struct{}) {
	wait := a.abortWait
	switch {
	case err == nil:
		wait = a.commitWait
	case errors.Is(err, router.ErrTooLarge) && !a.buffered: // The next attempt would meet the intents.
		wait = resolveTimeout
	}
	done := make(chan struct{})
	if errors.Is(err, router.ErrUncertain) || !a.d.running.Go(func() { a.finish(at, done) }) {
		close(done)
	}
	yield.Times(1) // The client's next command often touches the same names.
	if wait > 0 {
		ctx, cancel := context.WithTimeout(a.ctx, wait)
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
func (a *attempt) finish(at op.Timestamp, resolved chan<- struct{}) {
	ctx, cancel := context.WithTimeout(a.d.running.Context(), resolveTimeout)
	defer cancel()
	ok := true
	if a.pending && at == aborted {
		state, err := a.push(ctx, always)
		ok = err == nil && state.Status == op.TxnAborted
	}
	ok = ok && a.resolve(ctx, at)
	close(resolved)
	if ok && (at != aborted || a.resolveNames(ctx, a.doubtful, aborted)) {
		a.deleteRecords(ctx, a.anchors)
	}
}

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
