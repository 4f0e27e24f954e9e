// Package staging decides a parallel commit in place of its coordinator. A transaction whose record is staging has
// committed if the records of all its parts exist. See docs/internals/transactions.md.
package staging

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"kahuna/internal/op"
	"kahuna/txn/participant"
)

// ErrRejected reports that a partition has not served a request for a record. The caller may try again.
var ErrRejected = errors.New("a request for a transaction record was rejected")

// RecordAccess reads and writes transaction records. *router.Router implements it.
type RecordAccess interface {
	Do(ctx context.Context, ops []op.Op) []op.Outcome
	ReadAt(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool) []op.Outcome
	Now(ctx context.Context, n int) (op.Timestamp, error)
}

// ReadParts returns the records of a parallel commit at some anchors, with nil for a missing one. It
// reads them at a fresh timestamp, so a part that is applied later has a higher one. If that
// timestamp is after the deadline, a missing part can therefore never be applied.
func ReadParts(ctx context.Context, r RecordAccess, id op.TxnID, anchors []op.Name) (parts []*op.TxnState, at op.Timestamp, err error) {
	at, err = r.Now(ctx, 1)
	if err != nil {
		return nil, 0, err
	}
	reads := make([]op.Op, len(anchors))
	for i, anchor := range anchors {
		reads[i] = &op.TxnRead{Txn: id, Primary: anchor}
	}
	parts = make([]*op.TxnState, len(anchors))
	for i, out := range r.ReadAt(ctx, at, reads, true) {
		parts[i], err = recordOf(&out)
		if err != nil {
			return nil, 0, err
		}
	}
	return parts, at, nil
}

// recordOf returns the record in the outcome of a TxnRead or DecideTxn, or nil if there is none.
func recordOf(out *op.Outcome) (*op.TxnState, error) {
	switch {
	case out.Err != nil:
		return nil, out.Err
	case out.Status != op.OK:
		return nil, fmt.Errorf("%w with status %d", ErrRejected, out.Status)
	case !out.Found:
		return nil, nil
	}
	return out.Txn, nil
}

// Recover decides a parallel commit if all its parts have been applied or its deadline has passed.
// It returns the primary's record, which alone is reliable, because the coordinator may have aborted the
// transaction meanwhile. The record is nil if the transaction has been finished.
func Recover(ctx context.Context, r RecordAccess, id op.TxnID, primary *op.TxnState) (*op.TxnState, error) {
	others, now, err := ReadParts(ctx, r, id, primary.Anchors[1:])
	if err != nil {
		return nil, err
	}
	applied := slices.DeleteFunc(append([]*op.TxnState{primary}, others...), func(p *op.TxnState) bool { return p == nil })
	var o op.Op = participant.Decision(id, applied)
	if len(applied) < len(primary.Anchors) && now <= primary.Deadline {
		// The part may still come. Or the coordinator has deleted its record, which the primary's shows.
		o = &op.TxnRead{Txn: id, Primary: primary.Anchors[0]}
	}
	return recordOf(&r.Do(ctx, []op.Op{o})[0])
}
