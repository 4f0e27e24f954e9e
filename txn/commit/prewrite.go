package commit

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/op"
)

// Buffered is a transaction that has run on a snapshot and kept its writes.
type Buffered struct {
	Txn
	Primary op.Name // the name of the first write, if the commit is parallel
	Writes  []op.Write
	// Steps is the number of timestamps if each write holds the versions of several steps, and otherwise 0.
	Steps int
	Since op.Timestamp // a newer version of a written name is a conflict
	Reads ReadSet      // to be validated
	// OnlyRead has those names of Reads.Versions that are not written. A parallel commit puts read intents on them.
	OnlyRead []op.Name
	// Holds are op.LockHeld conditions that must be true at the commit. None is on a written lock.
	Holds []op.Op
	// Parallel selects a parallel commit. It requires CanBeParallel.
	Parallel bool
}

func (b *Buffered) weight(w op.Write) int { return writeWeight(&w, b.Primary) }

// bytes returns the weight of the writes and the reads.
func (b *Buffered) bytes() int {
	return chunk.Weight(b.Writes, b.weight) + chunk.Weight(b.Reads.Versions, readWeight)
}

// extraTime returns what the size of the transaction adds to its deadline.
func (b *Buffered) extraTime() time.Duration {
	values := chunk.Weight(b.Writes, func(w op.Write) int { return len(w.Value) })
	return time.Duration(b.bytes()/writesChunkBytes)*chunkTime + transferTime(values)
}

// CanBeParallel reports whether the transaction is small and intents can protect all its reads. It then
// needs no validation at the commit timestamp.
func (b *Buffered) CanBeParallel() bool {
	readIntents := chunk.Weight(b.OnlyRead, func(n op.Name) int { return b.weight(op.Write{Name: n}) })
	return len(b.Reads.Ranges) == 0 && len(b.Holds) == 0 && chunk.Weight(b.Writes, b.weight)+readIntents <= writesChunkBytes
}

// Prewrite makes one attempt to commit buffered writes.
func (d *Driver) Prewrite(ctx context.Context, b *Buffered) (Result, error) {
	extra := b.extraTime()
	p := prewrite{d.newAttempt(ctx, b.Txn, b.Primary, extra), b}
	p.buffered = true
	p.commitWait = extra // The client's next commands would have to resolve the intents of a large transaction.
	if b.Parallel {
		return p.run(p.parallel)
	}
	return p.run(func() ([]op.Op, error) { return p.twoPhase(b.Timeout + extra) })
}

// prewrite is an attempt that turns buffered writes into op.Prewrite operations.
type prewrite struct {
	*attempt
	b *Buffered
}

// parallel returns all prewrites as the commit point.
func (p *prewrite) parallel() ([]op.Op, error) {
	state := p.d.router.State() // One range map keeps the anchors distinct.
	partition := func(n op.Name) uint32 { return state.Find(n.Key).ID }
	writes, readIntents := slices.Clip(p.b.Writes), map[uint32]uint32{}
	for _, n := range p.b.OnlyRead {
		writes = append(writes, op.ReadIntent(n))
		readIntents[partition(n)]++
	}
	reads := map[uint32][]op.ReadVersion{}
	for _, r := range p.b.Reads.Versions {
		id := partition(r.Name)
		reads[id] = append(reads[id], r)
	}
	parts := chunk.ByID(writes, func(w op.Write) uint32 { return partition(w.Name) })
	anchors := make([]op.Name, len(parts))
	for i := range parts {
		anchors[i] = parts[i][0].Name
	}
	ops := make([]op.Op, len(parts))
	for i, part := range p.parallelParts(anchors, p.b.Reads.Expiry, max(p.b.Steps, 1)) {
		id := partition(anchors[i])
		ops[i] = p.complete(op.Prewrite{Writes: parts[i], Reads: reads[id], ReadIntents: readIntents[id], Part: &part})
	}
	return ops, nil
}

// twoPhase writes the record and the intents, allocates the commit timestamp, and validates the reads there. A
// validation that exceeds the timeout is a conflict, because the partition would reject the commit point.
func (p *prewrite) twoPhase(timeout time.Duration) ([]op.Op, error) {
	record := p.begin(intentTargets(&op.Prewrite{Writes: p.b.Writes}))
	all := slices.Collect(chunk.ByWeight(p.b.Writes, writesChunkBytes, p.b.weight))
	// A record that is extended goes first, because the transfer of a chunk may outlast its first deadline.
	if p.extension != 0 || chunk.Weight(record.Names, nameWeight) > recordInlineBytes {
		all = slices.Insert(all, 0, nil)
	}
	for _, writes := range all {
		if err := p.prepareChunk(writes, record); err != nil {
			return nil, err
		}
		record = nil
	}
	point, err := p.commitRecord(max(p.b.Steps, 1))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	err = p.d.Validate(ctx, p.id, &p.b.Reads, point.At, false)
	if err == nil {
		err = p.d.checkHolds(ctx, p.b.Holds)
	}
	if ctx.Err() != nil && p.ctx.Err() == nil {
		return nil, ErrConflict
	}
	return []op.Op{point}, err
}

// prepareChunk sends one operation per partition. If record is not nil, it becomes the operation
// for the primary partition. If a partition has split meanwhile, its operation is divided and sent
// again.
func (p *prewrite) prepareChunk(writes []op.Write, record *op.Prewrite) error {
	for sent := 1; len(writes) > 0 || record != nil; sent++ {
		parts := p.divide(writes, record)
		ops := make([]op.Op, len(parts))
		for i := range parts {
			ops[i] = p.complete(parts[i])
		}
		out := p.prepare(ops)
		writes, record = nil, nil
		for i := range out {
			if !parted(out[i]) || sent == splitAttempts {
				if err := partError(&out[i]); err != nil {
					return err
				}
				continue
			}
			writes = append(writes, parts[i].Writes...)
			if parts[i].AtPrimary {
				record, parts[i].Writes = &parts[i], nil
			}
		}
	}
	return nil
}

func (p *prewrite) divide(writes []op.Write, record *op.Prewrite) (ops []op.Prewrite) {
	partition := p.d.router.Partition
	for _, part := range chunk.ByID(writes, func(w op.Write) uint32 { return partition(w.Name) }) {
		var o op.Prewrite
		if record != nil && partition(part[0].Name) == partition(p.primary) {
			o, record = *record, nil
		}
		o.Writes = part
		ops = append(ops, o)
	}
	if record != nil {
		ops = slices.Insert(ops, 0, *record)
	}
	return ops
}

// complete adds what all prewrites of the transaction have in common.
func (p *prewrite) complete(o op.Prewrite) op.Op {
	o.Txn, o.Primary, o.Pipelined = p.id, p.primary, p.b.Steps > 0
	if p.b.Since != p.id {
		return &op.PrewriteSince{Prewrite: o, Snapshot: p.b.Since}
	}
	return &o
}
