package commit

import (
	"context"
	"slices"

	"kahuna/internal/base/chunk"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// ReadSet is what a transaction has read from its snapshot.
type ReadSet struct {
	Snapshot op.Timestamp
	Versions []op.ReadVersion
	Ranges   []op.ScannedRange
	Expiry   op.Timestamp // the first timestamp at which something that was read expires, or 0
}

// Validate returns ErrConflict unless a transaction's reads hold at a timestamp. It also prevents later writes at or
// below that. wait is as in Router.ReadAt.
func (d *Driver) Validate(ctx context.Context, id op.TxnID, reads *ReadSet, at op.Timestamp, wait bool) error {
	if reads.Expiry != 0 && reads.Expiry <= at {
		return Conflict(Expired)
	}
	rest := *reads
	for versions := range chunk.ByWeight(reads.Versions, namesChunkBytes, readWeight) {
		if len(versions) == len(rest.Versions) { // The last chunk shares its request with the ranges.
			break
		}
		if err := d.validateChunk(ctx, id, &ReadSet{Versions: versions}, at, wait); err != nil {
			return err
		}
		rest.Versions = rest.Versions[len(versions):]
	}
	return d.validateChunk(ctx, id, &rest, at, wait)
}

// validateChunk is Validate in one request, which has the request timeout.
func (d *Driver) validateChunk(ctx context.Context, id op.TxnID, reads *ReadSet, at op.Timestamp, wait bool) error {
	for sent := 1; ; sent++ {
		ops := d.validationOps(id, reads, at)
		if len(ops) == 0 {
			return nil
		}
		out := d.router.ReadAt(ctx, at, ops, wait)
		if !slices.ContainsFunc(out, parted) || sent == splitAttempts {
			return PhaseError(out)
		}
	}
}

// checkHolds returns ErrConflict unless the tokens still hold their locks. A token never returns, so each has also held
// its lock at every timestamp since it was first checked (tests/model/holds.pml).
//
// The caller has intents, for which the transaction of an intent on a lock may be waiting. So a check does not wait: it
// passes an intent that keeps the hold, and conflicts with any other.
func (d *Driver) checkHolds(ctx context.Context, holds []op.Op) error {
	if len(holds) == 0 {
		return nil
	}
	for i, out := range d.router.Try(ctx, holds) {
		if err := partError(&out); err != nil {
			return err
		}
		if !out.Done {
			return Conflict(HoldEnded, holds[i].Target())
		}
	}
	return nil
}

// Assert runs an assertion on the current state, for a transaction without intents. The status is OK or op.NotHeld.
func (d *Driver) Assert(ctx context.Context, o *op.LockHeld) (op.Result, error) {
	out := d.router.Do(router.WithMeter(ctx, nil), []op.Op{o})[0]
	switch {
	case inDoubt(out):
		return op.Result{}, errNotAsserted
	case out.Err == nil && out.Status == op.NotHeld:
		return out.Result, nil
	}
	return out.Result, partError(&out)
}

func (d *Driver) validationOps(id op.TxnID, reads *ReadSet, at op.Timestamp) (ops []op.Op) {
	for _, part := range chunk.ByID(reads.Versions, func(s op.ReadVersion) uint32 { return d.router.Partition(s.Name) }) {
		ops = append(ops, &op.ValidateReads{Txn: id, Reads: part, At: at})
	}
	for _, s := range reads.Ranges {
		for _, cut := range SplitRange(d.router.State(), s) {
			o := op.ValidateReads{Txn: id, Scans: []op.ScannedRange{cut}, At: at}
			if reads.Snapshot != id {
				ops = append(ops, &op.ValidateReadsSince{ValidateReads: o, Snapshot: reads.Snapshot})
			} else {
				ops = append(ops, &o)
			}
		}
	}
	return ops
}

// SplitRange splits a range at partition boundaries.
func SplitRange(state *placement.State, s op.ScannedRange) (parts []op.ScannedRange) {
	for _, part := range state.Parts(s.From, s.To) {
		s.From, s.To = part.From, part.To
		parts = append(parts, s)
	}
	return parts
}
