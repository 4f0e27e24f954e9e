package commit

import (
	"context"
	"slices"

	"kahuna/internal/op"
)

// FitsEntry reports whether Entry can commit a transaction: it is no larger than one chunk, has read no range, and lies
// in the partition of its record.
func (d *Driver) FitsEntry(b *Buffered) bool {
	id := d.router.Partition(b.Primary)
	readsElsewhere := slices.ContainsFunc(b.Reads.Versions, func(r op.ReadVersion) bool { return d.router.Partition(r.Name) != id })
	holdsElsewhere := slices.ContainsFunc(b.Holds, func(o op.Op) bool { return d.router.Partition(o.Target()) != id })
	inOnePartition := !readsElsewhere && !holdsElsewhere && len(b.Reads.Ranges) == 0
	return inOnePartition && b.bytes() <= writesChunkBytes
}

// Entry makes one attempt to commit buffered writes as an op.CommitMulti without other parts. b.Reads must include the
// written keys, and b.Holds must have no owners.
//
// The entry checks the reads, as its watches, and the holds at the commit timestamp. It needs no intents, so a refusal
// leaves nothing behind, not even a record, and the caller may still call Prewrite. A commit leaves a record without
// names, which is the form that is retained for TXNSTATUS.
func (d *Driver) Entry(ctx context.Context, b *Buffered) (op.Timestamp, error) {
	ops := slices.Clone(b.Holds)
	for _, w := range b.Writes {
		if w.KeepRev {
			w.Value = nil
		}
		ops = append(ops, &op.BufferedWrite{Write: w})
	}
	a := d.newAttempt(ctx, b.Txn, b.Primary, b.extraTime())
	_, at, err := a.decide([]op.Op{&op.CommitMulti{Ops: ops, Watches: b.Reads.Versions,
		Txn: b.ID, Primary: b.Primary, Deadline: a.lastTimestamp(), EarliestExpiry: b.Reads.Expiry}})
	return at, err
}
