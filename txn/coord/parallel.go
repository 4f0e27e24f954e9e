package coord

import (
	"context"
	"errors"
	"time"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn"
)

// parallelCommit commits a transaction with one round of log entries:
//
//  1. Send all parts at once. Each writes its intents and a record, and proposes a commit timestamp
//     above them. The primary's record is staging, and lists the anchors of the others.
//  2. If all were applied, the transaction is committed at the highest proposal C (txn.Decision), and
//     the client gets its reply.
//  3. In the background, resolve the intents and record the outcome. Then delete the records.
//
// Each proposal is a timestamp of the part's log entry. C is therefore unique, above every read that
// a partition served without the intents, and allocated between the request and the reply. No other
// writer can change what a part has read before the Resolve, whose timestamp is above C.
//
// An operation that meets an intent comes to the same decision from the records of the parts
// (router.RecoverStaging), and writes it to the primary's record before it acts. A coordinator that
// misses a response must therefore abort through that record, and may lose the race.
//
// tests/model has a model of the protocol.
type parallelCommit struct {
	record txnRecord // its names are the intents that are known to exist
	shared op.Part   // with the anchors of all parts

	// written has the anchors that may have a record that the coordinator must delete.
	written []op.Name
	// doubtful has the names of the parts whose outcome is unknown.
	doubtful []op.Name
}

// newParallelCommit returns the commit of parts with distinct anchors, of which the first is the primary key.
func (c *Coordinator) newParallelCommit(id op.TxnID, shared op.Part) *parallelCommit {
	// An aborted record that bars the primary's part is deleted at this time.
	shared.Deadline = min(shared.Deadline, id.Add(gc.MinRecordRetention.Milliseconds()))
	return &parallelCommit{record: txnRecord{c: c, id: id, primary: shared.Anchors[0]}, shared: shared}
}

// part returns the op.Part for the anchor with index i.
func (p *parallelCommit) part(i int) *op.Part {
	part := p.shared
	if i > 0 {
		part.Anchors = nil
	}
	return &part
}

// conclude takes the outcomes of the parts, in the order of their anchors, and returns the commit
// timestamp. targets returns the names that a part may have written.
//
// If at is 0, the caller must call abort, unless the error is router.ErrUncertain. There is no error
// if a watch or a precondition has failed.
func (p *parallelCommit) conclude(out []op.Outcome, targets func(part int) []op.Name) (at op.Timestamp, err error) {
	var applied []*op.TxnState
	refused := false
	for i := range out {
		err = errors.Join(err, partError(&out[i]))
		switch {
		case errors.Is(out[i].Err, router.ErrUncertain):
			p.doubtful = append(p.doubtful, targets(i)...)
		case out[i].Err == nil && out[i].Done:
			applied = append(applied, out[i].Txn)
			p.record.names = append(p.record.names, out[i].Txn.Names...)
		default:
			refused = true
			continue
		}
		p.written = append(p.written, p.shared.Anchors[i])
	}
	switch {
	case refused:
		return 0, err
	case len(applied) < len(out):
		return p.recover()
	}
	decision := txn.Decision(p.record.id, applied)
	if decision.At == 0 {
		return 0, ErrConflict
	}
	p.record.decision = decision
	p.finishAsync(committedAt(decision.At))
	return decision.At, nil
}

// recover tries to abort a transaction of which all parts may have been applied. Its results are those
// of conclude.
func (p *parallelCommit) recover() (op.Timestamp, error) {
	c := p.record.c
	state, err := p.record.push(c.ctx, always)
	switch {
	case err != nil:
		return 0, errCommitInDoubt
	case state.Status == op.TxnCommitted:
		p.record.names = state.Names
		p.finishAsync(committedAt(state.At))
		return state.At, nil
	case len(state.Anchors) > 0:
		return 0, errNotPrepared
	}
	// The primary had no record. Its part has not been applied, unless another node has finished the
	// transaction and deleted the record.
	now, err := c.router.Now(c.ctx, 1)
	if err != nil || now > p.shared.Deadline.Add(gc.RecordGrace.Milliseconds()) {
		return 0, errOutcomeLost
	}
	p.written = p.written[1:] // The aborted record must stay, because the part may still be in flight.
	return 0, errNotPrepared
}

// abort removes the intents and records of a transaction that cannot commit. It waits up to the given
// time for the intents that are known to exist. The partition of a doubtful part may be unavailable.
func (p *parallelCommit) abort(ctx context.Context, wait time.Duration) {
	if wait > 0 {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		if p.record.resolve(ctx, aborted) {
			p.record.names = nil
		}
	}
	p.record.names = append(p.record.names, p.doubtful...)
	p.finishAsync(aborted)
}

func (p *parallelCommit) finishAsync(end Status) {
	if len(p.written) > 0 {
		p.record.c.background(func(ctx context.Context) { p.record.finish(ctx, end, p.written...) })
	}
}
