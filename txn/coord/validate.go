package coord

import (
	"context"
	"slices"

	"kahuna/internal/op"
)

// validateAt checks that the given reads and all scanned ranges are unchanged at a timestamp, and that nothing
// that the transaction has read expires by then. wait is as in Router.ReadAt.
func (t *tx) validateAt(ctx context.Context, reads []op.ReadVersion, at op.Timestamp, wait bool) error {
	if t.set.expiresBy(at) {
		return ErrConflict
	}
	for attempt := 1; ; attempt++ {
		ops := t.validationOps(reads, at)
		if len(ops) == 0 {
			return nil
		}
		out := t.c.router.ReadAt(ctx, at, ops, wait)
		if !slices.ContainsFunc(out, parted) || attempt == splitAttempts {
			return phaseError(out)
		}
	}
}

// validationOps returns the operations that validate the given reads and all scanned ranges.
func (t *tx) validationOps(reads []op.ReadVersion, at op.Timestamp) (ops []op.Op) {
	for _, part := range byPartition(reads, func(s op.ReadVersion) uint32 { return t.c.router.Partition(s.Name) }) {
		for seen := range chunks(part, namesChunkBytes, readWeight) {
			ops = append(ops, &op.ValidateReads{Txn: t.start, Reads: seen, At: at})
		}
	}
	for _, s := range t.set.scans {
		for _, cut := range t.splitRange(s) {
			o := op.ValidateReads{Txn: t.start, Scans: []op.ScannedRange{cut}, At: at}
			if t.snap != t.start {
				ops = append(ops, &op.ValidateReadsSince{ValidateReads: o, Snapshot: t.snap})
			} else {
				ops = append(ops, &o)
			}
		}
	}
	return ops
}

// versionChecks returns the reads whose results checkVersion compares with the versions seen.
func versionChecks(seen []op.ReadVersion) []op.Op {
	ops := make([]op.Op, len(seen))
	for i := range seen {
		ops[i] = &op.Version{Name: seen[i].Name}
	}
	return ops
}

// checkVersion returns ErrConflict unless the result of an op.Version is the version seen.
func checkVersion(seen op.ReadVersion, r *op.Result) error {
	if r.Status != op.OK || r.TS != seen.TS || r.Found != seen.Live {
		return ErrConflict
	}
	return nil
}

// splitRange splits a range at partition boundaries.
func (t *tx) splitRange(s op.ScannedRange) (parts []op.ScannedRange) {
	for _, part := range t.c.router.State().Parts(s.From, s.To) {
		s.From, s.To = part.From, part.To
		parts = append(parts, s)
	}
	return parts
}
