package fsm

import (
	"errors"

	"kahuna/internal/op"
	"kahuna/internal/state/leases"
	"kahuna/mvcc"
)

// endLease applies a LeaseEnd: all of it if that releases every name of the lease, and otherwise only its seal.
//
// The leader has listed the names before the entry had its place in the log, so the list may be out of date. It is complete
// if as many of its attachments exist as the lease's counter shows. But the counter omits an attachment that is still an
// intent, and the transaction of that intent may commit without reading the lease again. The partition must therefore have
// no intents. tests/model/leaseend.pml verifies these conditions.
func (a *applier) endLease(b *entryBatch, o *op.LeaseEnd, ts op.Timestamp) (op.Result, error) {
	if len(o.Ops) == 0 || o.Ops[0].Kind() != op.KindLeaseSeal {
		return op.Result{Status: op.Unsupported}, nil
	}
	seal := o.Ops[0].(*op.LeaseSeal)
	withoutIntents := a.next.Intents == 0 && !a.next.Uncounted
	if withoutIntents && ownsAll(&a.next, &o.Multi) {
		res, err := a.releaseAll(b, seal.ID, &o.Multi, ts)
		if err == nil && res.Done {
			return res, nil
		}
		if err != nil && !errors.Is(err, mvcc.ErrNoRoom) {
			return op.Result{}, err
		}
	}
	return a.executeRule(b, seal, ts)
}

// releaseAll runs the operations of a LeaseEnd. It writes nothing unless the result is Done.
func (a *applier) releaseAll(b *entryBatch, id op.LeaseID, o *op.Multi, ts op.Timestamp) (op.Result, error) {
	all, err := a.runAll(b, o, ts, nil)
	if err != nil || !all.Done || !all.Sub[0].Done {
		return op.Result{}, err
	}
	listed, err := leases.Attachments(&a.work, id)
	if err != nil || listed != op.CountDone(op.KindLeaseDetach, o.Ops, all.Sub) {
		return op.Result{}, err
	}
	res := op.Result{Found: true, Done: true, TS: ts + op.Timestamp(op.Timestamps(o)) - 1}
	res.SetCount(op.CountDone(op.KindLeaseRelease, o.Ops, all.Sub))
	return res, a.work.Flush(b.writer)
}
