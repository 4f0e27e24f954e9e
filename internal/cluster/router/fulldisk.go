package router

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A full disk refuses most writes, but must not refuse the renewal of a lock, whose time keeps running.
// Two kinds of renewals are not recognizable as urgent at first:
//
//   - A LockAcquire of an owner that already holds the lock. It runs as a LockRenew instead, which cannot
//     add a hold. The lock is read first, so that the attempts of other owners write nothing to the log.
//   - An urgent operation in a batch that a remote leader has refused as a whole. It is sent again
//     without the others.

// errLeaderDiskFull is the outcome of the operations that a leader has refused with ErrDiskLow.
var errLeaderDiskFull = fmt.Errorf("%w: the disk of the partition's leader is nearly full; free space there and retry"+Unchanged, ErrTryAgain)

// Reacquire runs a LockAcquire that a full disk has refused, if its owner already holds the lock. Otherwise
// the outcome's error is refusal.
func (r *Router) Reacquire(ctx context.Context, o *op.LockAcquire, refusal error) op.Outcome {
	q := request{r: r, at: mvcc.Latest, ops: []op.Op{o}, out: []op.Outcome{{Err: refusal}}}
	if todo := q.admitRenewals(ctx, []int{0}); len(todo) > 0 {
		q.pass(ctx, todo)
		q.restoreRefusals()
	}
	return q.out[0]
}

// checkDisk fails the operations that this node's disk refuses.
func (q *request) checkDisk(ctx context.Context) {
	var refused []int
	for i, o := range q.ops {
		q.out[i].Err = q.r.checkDisk(o)
		if q.out[i].Err != nil {
			refused = append(refused, i)
		}
	}
	for _, i := range q.admitRenewals(ctx, refused) {
		q.out[i].Err = nil
	}
}

// resendRenewals runs the renewals again that the leader's disk has refused in a pass. It does so only if
// no later operation of the request can have run.
func (q *request) resendRenewals(ctx context.Context, pass []int) {
	if q.how != inOrder && len(q.ops) > 1 {
		return
	}
	var refused []int
	for _, i := range pass {
		if q.out[i].Err == errLeaderDiskFull {
			refused = append(refused, i)
		}
	}
	if todo := q.admitRenewals(ctx, refused); len(todo) > 0 {
		q.pass(ctx, todo)
	}
}

// admitRenewals returns, in order, those of the refused operations that renew or release. It replaces
// each LockAcquire among them with a LockRenew.
func (q *request) admitRenewals(ctx context.Context, refused []int) (admitted []int) {
	var acquires []int
	var reads []op.Op
	for _, i := range refused {
		if o, ok := q.ops[i].(*op.LockAcquire); ok && o.Lease == 0 {
			acquires = append(acquires, i)
			reads = append(reads, &op.LockInfo{Name: o.Name})
		} else if op.IsUrgent(q.ops[i]) {
			admitted = append(admitted, i)
		}
	}
	if len(reads) == 0 {
		return admitted
	}
	if q.refusals == nil {
		q.ops, q.refusals = slices.Clone(q.ops), map[int]error{}
	}
	for k, lock := range q.r.Do(WithMeter(ctx, nil), reads) {
		i := acquires[k]
		if o := q.ops[i].(*op.LockAcquire); mayHold(&lock, o.Owner) {
			q.ops[i], q.refusals[i] = new(op.LockRenew(*o)), q.out[i].Err
			admitted = append(admitted, i)
		}
	}
	slices.Sort(admitted)
	return admitted
}

// mayHold reports whether the outcome of a LockInfo lists an owner, or has too many holders to list.
func mayHold(info *op.Outcome, owner []byte) bool {
	return info.Status == op.TooLarge ||
		info.Lock != nil && slices.ContainsFunc(info.Lock.Holds, func(h op.Hold) bool { return bytes.Equal(h.Owner, owner) })
}

// restoreRefusals fails each LockAcquire whose LockRenew has found no hold. The result would tell the
// client that another owner has the lock, although it may be free.
func (q *request) restoreRefusals() {
	for i, refusal := range q.refusals {
		if out := &q.out[i]; out.Err == nil && out.Status == op.OK && !out.Done {
			*out = op.Outcome{Err: refusal}
		}
	}
}
