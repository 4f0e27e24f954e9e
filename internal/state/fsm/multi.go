package fsm

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/txn/participant"
)

// multi runs operations atomically. Each written key gets one new version, at the last of their
// timestamps.
func (a *applier) multi(b *entryBatch, o *op.Multi, ts op.Timestamp) (op.Result, error) {
	res, err := a.runAll(b, o, ts, nil)
	if err != nil || !res.Done {
		return res, err
	}
	return res, a.work.Flush(b.writer)
}

// prepare runs this partition's part of a transaction and stores the writes as intents.
func (a *applier) prepare(b *entryBatch, o *op.Prepare, ts op.Timestamp) (op.Result, error) {
	res, err := a.runAll(b, &o.Multi, ts, o.Behind())
	if err != nil || !res.Done {
		return res, err
	}
	res.ExpireAt = a.work.EarliestExpiry()
	putIntents := func(w mvcc.Writer) (op.Result, error) { return res, a.work.PutIntents(w, o.Txn, o.Primary) }
	if o.Part == nil {
		res.Txn = &op.TxnState{Status: op.TxnPending, Names: a.work.Names()}
		return putIntents(b.writer)
	}
	part := participant.Part{Part: *o.Part, Txn: o.Txn, Primary: o.Primary, Anchor: o.Target(),
		At: ts + op.Timestamp(op.Timestamps(o)) - 1, Names: a.work.Names()}
	part.Expiry = op.EarlierExpiry(part.Expiry, res.ExpireAt)
	return part.Apply(b.writer, putIntents)
}

// commitMulti runs the primary partition's part of a transaction, which commits it.
func (a *applier) commitMulti(b *entryBatch, o *op.CommitMulti, ts op.Timestamp) (op.Result, error) {
	w := b.writer
	res, err := a.runAll(b, &o.Multi, ts, nil)
	if err != nil || !res.Done {
		return res, err
	}
	res.TS = ts + op.Timestamp(op.Timestamps(o)) - 1
	why, err := participant.CheckCommit(w, res.TS, o, a.work.Bytes())
	if err != nil || why != op.OK {
		return op.Result{Status: why}, err
	}
	if err := a.work.Flush(w); err != nil {
		return op.Result{}, err
	}
	participant.Commit(w.Batch, res.TS, o)
	return res, nil
}

// runAll checks the watches of a Multi and runs its operations, whose timestamps begin at ts. behind is
// nil unless they are the commands of a pipeline. The writes stay in a.work.
func (a *applier) runAll(b *entryBatch, o *op.Multi, ts op.Timestamp, behind []uint32) (op.Result, error) {
	a.work.ResetRange(b, ts, op.Timestamps(o))
	same, err := a.unchanged(o.Watches, nil)
	if err != nil || !same {
		return op.Result{}, err
	}
	res, resultBytes := op.Result{Done: true, Sub: make([]op.Result, len(o.Ops))}, 0
	for i, sub := range o.Ops {
		switch {
		case behind == nil:
		case i == len(behind): // the op.Pipeline
			res.Sub[i].TS = ts
			a.work.EndPipeline(ts + op.Timestamp(i))
			continue
		default:
			a.work.BeginCommand(ts + op.Timestamp(i))
		}
		r, err := a.run(sub)
		if errors.Is(err, mvcc.ErrCollected) {
			r, err = op.Result{Status: op.Collected}, nil
		}
		if err != nil {
			return op.Result{}, err
		}
		resultBytes += op.ResultSize(&r)
		if resultBytes > ResultBytesMax || a.work.Held() > heldBytesMax {
			return op.Result{}, mvcc.ErrNoRoom
		}
		if !r.Done && op.Is(sub, op.Precondition) {
			clear(res.Sub)
			res.Sub[i] = r
			return op.Result{Sub: res.Sub}, nil
		}
		if a.next.Version >= op.V3 && op.ChangesKey(sub, &r) {
			a.work.AddEvents(sub, op.ExtraEvent(sub, &r), uint64(i))
		}
		res.Sub[i] = r
		if behind != nil {
			a.work.EndCommand(behind[i])
		}
		a.work.Advance()
	}
	return res, b.checkResultRoom(resultBytes)
}
