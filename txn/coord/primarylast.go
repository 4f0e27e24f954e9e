package coord

import (
	"context"
	"errors"
	"slices"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// needsPrimaryLast reports whether a parallel commit would leave an intent on the lease or lock of a
// precondition, which any number of transactions may check at once.
func (d *direct) needsPrimaryLast() bool {
	isPrecondition := func(o op.Op) bool { return op.Is(o, op.Precondition) }
	return slices.ContainsFunc(d.parts[0].multi.Ops, isPrecondition)
}

// primaryLast is parallel for transactions that share a name in the primary partition. It leaves no
// intents there, so they do not exclude each other, but it takes a second round of log entries:
//
//  1. Prepare all parts except the primary's.
//  2. Apply the primary's part and write the committed record in one entry. This is the commit
//     point, and the entry's timestamp is the commit timestamp.
//  3. Resolve the intents and delete the record in the background.
//
// An operation that meets an intent without a record waits, then writes an aborted record, which makes
// step 2 fail.
func (d *direct) primaryLast(results []op.Result) (done bool, err error) {
	done, err = d.prepare(d.parts[1:], results)
	if done {
		done, err = d.commitPrimary(results)
	}
	if !done && !errors.Is(err, router.ErrUncertain) {
		d.abort(err)
	}
	return done, err
}

// prepare runs parts that write no record. If held is false without an error, a watch or a
// precondition has failed.
func (d *direct) prepare(parts []part, results []op.Result) (held bool, err error) {
	ops := make([]op.Op, len(parts))
	for i := range parts {
		ops[i] = &op.Prepare{Multi: parts[i].multi, Txn: d.record.id, Primary: d.record.primary}
	}
	held = true
	for i, out := range d.send(d.ctx, ops) {
		if out.Txn != nil {
			parts[i].intents = out.Txn.Names
			d.record.names = append(d.record.names, out.Txn.Names...)
		}
		held = held && out.Done
		err = errors.Join(err, partError(&out))
		d.earliestExpiry = op.EarlierExpiry(d.earliestExpiry, out.ExpireAt)
		parts[i].put(results, out.Sub)
	}
	return held && err == nil, err
}

func (d *direct) commitPrimary(results []op.Result) (held bool, err error) {
	primary := &d.parts[0]
	out := d.send(d.ctx, []op.Op{&op.CommitMulti{Multi: primary.multi, Txn: d.record.id, Primary: d.record.primary,
		Deadline: d.deadline, EarliestExpiry: d.earliestExpiry, Names: d.record.names}})[0]
	if errors.Is(out.Err, router.ErrUncertain) {
		return false, d.recover()
	}
	primary.put(results, out.Sub)
	if err := partError(&out); err != nil || !out.Done {
		return false, err
	}
	d.record.finishAsync(committedAt(out.TS))
	return true, nil
}

// abort removes the intents of a transaction whose primary part cannot be applied any more. An intent
// that is written later is removed by the operation that meets it. If the transaction was too large,
// abort waits, because the snapshot transaction that follows would meet the intents.
func (d *direct) abort(cause error) {
	d.record.names = nil
	for _, p := range d.parts[1:] {
		d.record.names = append(d.record.names, p.names()...)
	}
	if !errors.Is(cause, errTooLarge) {
		d.c.background(func(ctx context.Context) { d.record.resolve(ctx, aborted) })
		return
	}
	ctx, cancel := context.WithTimeout(d.ctx, resolveTimeout)
	defer cancel()
	d.record.resolve(ctx, aborted)
}

// recover determines the outcome of an uncertain primary part by trying to abort the transaction.
// The aborted record must stay, because the primary part may still be in flight.
func (d *direct) recover() error {
	state, err := d.record.push(d.c.ctx, always)
	if err != nil {
		return errCommitInDoubt
	}
	if state.Status == op.TxnCommitted {
		d.record.finishAsync(committedAt(state.At))
		return errRepliesLost
	}
	// Other nodes delete a committed record only after its deadline. Until then, "aborted" is
	// reliable.
	now, err := d.c.router.Now(d.c.ctx, 1)
	if err != nil || now > d.deadline {
		return errOutcomeLost
	}
	return errAborted
}
