package coord

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

// commit applies all of the transaction's writes at one timestamp, which it returns, or none of
// them. A transaction without writes commits at its snapshot timestamp.
func (t *tx) commit(ctx context.Context) (op.Timestamp, error) {
	if t.set.writes == 0 {
		return t.snap, nil
	}
	swept, err := t.deleteExpired(ctx)
	if err != nil {
		return 0, err
	}
	if err := t.locks.confirm(ctx); err != nil {
		return 0, err
	}
	p := newCommit(ctx, t, max(swept, t.set.pages.stagedAt))
	if p.canBeParallel() {
		return p.parallel()
	}
	at, err := p.prepare()
	if err != nil {
		p.record.abort()
		return 0, err
	}
	return at, p.record.commit(ctx, at, p.extra)
}

// commit is one two-phase commit in progress.
type commit struct {
	t      *tx
	ctx    context.Context
	record txnRecord
	writes []op.Write
	reads  []op.ReadVersion
	since  op.Timestamp  // a newer version of a written name fails the prewrite
	extra  time.Duration // added to Options.Deadline for a large transaction
}

// newCommit collects the writes and reads of t. If t has written versions before its commit, which are
// staged pages and the tombstones of expired names, then none is newer than early. Otherwise early is 0.
func newCommit(ctx context.Context, t *tx, early op.Timestamp) *commit {
	p := &commit{t: t, ctx: ctx, record: txnRecord{c: t.c, id: t.start}, since: max(t.snap, early)}
	intent := (*name).write
	if t.steps != nil {
		intents := t.steps.intents()
		intent = func(n *name) op.Write { return intents[n] }
	}
	for _, n := range t.set.order {
		if n.written {
			p.writes = append(p.writes, intent(n))
			p.record.names = append(p.record.names, n.id)
		}
		// A prewrite detects newer versions, but not that a tombstone was collected. Revisions then
		// restart, and the client was given a wrong one. So validate tombstones that are
		// overwritten too. If the prewrite must accept early versions, it misses others
		// between the snapshot and these, so validate all names.
		deleted := n.seen.TS > 0 && !n.seen.Live
		if !n.isPage() && (!n.written || deleted || early > 0) {
			p.reads = append(p.reads, n.seen)
		}
	}
	p.record.primary = p.writes[0].Name
	if t.interactive {
		p.record.primary = op.TxnPrimary(t.start)
	}
	bytes := totalWeight(p.writes, p.weight) + totalWeight(p.reads, readWeight)
	p.extra = time.Duration(bytes/writesChunkBytes) * chunkTime
	p.extra += transferTime(totalWeight(p.writes, func(w op.Write) int { return len(w.Value) }))
	return p
}

func (p *commit) weight(w op.Write) int { return writeWeight(&w, p.record.primary) }

// canBeParallel reports whether the transaction is small and has written all that it has read. Its
// intents then protect its reads, so it needs no validation at the commit timestamp.
func (p *commit) canBeParallel() bool {
	t := p.t
	onlyRead := func(n *name) bool { return !n.written && !n.isPage() }
	return t.c.o.Direct && !t.interactive && t.set.pages.stagedAt == 0 && len(t.set.scans) == 0 &&
		!slices.ContainsFunc(t.set.order, onlyRead) && totalWeight(p.writes, p.weight) <= writesChunkBytes
}

// parallel commits the transaction as a parallelCommit of its prewrites.
func (p *commit) parallel() (op.Timestamp, error) {
	deadline, err := p.deadline()
	if err != nil {
		return 0, err
	}
	state := p.t.c.router.State() // One range map keeps the anchors distinct.
	parts := group(p.writes, func(w op.Write) uint32 { return state.Find(w.Name.Key).ID })
	reads := map[uint32][]op.ReadVersion{}
	for _, r := range p.reads {
		id := state.Find(r.Name.Key).ID
		reads[id] = append(reads[id], r)
	}
	shared := op.Part{Deadline: deadline, Expiry: p.t.set.firstExpiry(), Commands: uint32(p.t.steps.timestamps())}
	for _, writes := range parts {
		shared.Anchors = append(shared.Anchors, writes[0].Name)
	}
	parallel := p.t.c.newParallelCommit(p.t.start, shared)
	ops := make([]op.Prewrite, len(parts))
	for i, writes := range parts {
		ops[i] = op.Prewrite{Writes: writes, Reads: reads[state.Find(writes[0].Name.Key).ID], Part: parallel.part(i)}
	}
	at, err := parallel.conclude(p.send(ops), func(i int) (names []op.Name) {
		for _, w := range parts[i] {
			names = append(names, w.Name)
		}
		return names
	})
	if at > 0 || errors.Is(err, router.ErrUncertain) {
		return at, err
	}
	parallel.abort(p.ctx, 0)
	return 0, cmp.Or(err, ErrConflict)
}

// prepare writes the intents, allocates the commit timestamp and validates the reads. After an
// error the caller must abort, to remove the intents.
func (p *commit) prepare() (op.Timestamp, error) {
	if err := p.prewrite(); err != nil {
		return 0, err
	}
	count := p.t.steps.timestamps()
	first, err := p.t.c.router.Now(p.ctx, count)
	if err != nil {
		return 0, err
	}
	at := first + op.Timestamp(count) - 1
	if p.t.set.expiresBy(at) {
		return 0, ErrConflict
	}
	return at, p.validate(at)
}

// prewrite writes the record and the intents. The record goes with or before the first chunk.
func (p *commit) prewrite() error {
	deadline, err := p.deadline()
	if err != nil {
		return err
	}
	record := &op.Prewrite{AtPrimary: true, Deadline: deadline, Names: p.record.names}
	if totalWeight(record.Names, nameWeight) > namesChunkBytes {
		record.Names = op.UnlistedIntents()
	}
	p.t.prewritten = true
	if totalWeight(record.Names, nameWeight) > recordInlineBytes {
		if err := p.prewriteChunk(nil, record); err != nil {
			return err
		}
		record = nil
	}
	for writes := range chunks(p.writes, writesChunkBytes, p.weight) {
		if err := p.prewriteChunk(writes, record); err != nil {
			return err
		}
		record = nil
	}
	return nil
}

// prewriteChunk sends one operation per partition. If record is not nil, it becomes the operation
// for the primary partition. If a partition has split meanwhile, its operation is divided and sent
// again.
func (p *commit) prewriteChunk(writes []op.Write, record *op.Prewrite) error {
	for attempt := 1; len(writes) > 0 || record != nil; attempt++ {
		parts := p.divide(writes, record)
		out := p.send(parts)
		writes, record = nil, nil
		for i := range out {
			if !parted(out[i]) || attempt == splitAttempts {
				if err := phaseError(out[i : i+1]); err != nil {
					return err
				}
				continue
			}
			o := &parts[i]
			writes = append(writes, o.Writes...)
			if o.AtPrimary {
				record = &op.Prewrite{AtPrimary: true, Deadline: o.Deadline, Names: o.Names}
			}
		}
	}
	return nil
}

// parted reports whether an operation was refused because its partition has split.
func parted(out op.Outcome) bool { return errors.Is(out.Err, router.ErrParted) }

func (p *commit) divide(writes []op.Write, record *op.Prewrite) (ops []op.Prewrite) {
	partition := p.t.c.router.Partition
	for _, part := range group(writes, func(w op.Write) uint32 { return partition(w.Name) }) {
		var o op.Prewrite
		if record != nil && partition(part[0].Name) == partition(p.record.primary) {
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

// send completes prewrites with what they have in common, and sends them.
func (p *commit) send(parts []op.Prewrite) []op.Outcome {
	ops := make([]op.Op, len(parts))
	for i, o := range parts {
		o.Txn, o.Primary, o.Pipelined = p.t.start, p.record.primary, p.t.steps != nil
		ops[i] = &o
		if p.since != p.t.start {
			ops[i] = &op.PrewriteSince{Prewrite: o, Snapshot: p.since}
		}
	}
	return p.t.c.router.Try(p.ctx, ops)
}

// deadline returns the last timestamp at which the transaction may commit. It counts from the
// beginning of the attempt, which follows any wait for latches, or from now if much of that time has
// passed. For an interactive transaction it never exceeds lastDeadline, on which Status and the
// deletion of old records rely.
func (p *commit) deadline() (op.Timestamp, error) {
	from, timeout := p.t.beganAt, p.t.c.o.Deadline
	if p.t.interactive || time.Since(p.t.began) > timeout/4 {
		now, err := p.t.c.router.Now(p.ctx, 1)
		if err != nil {
			return 0, err
		}
		from = now
	}
	deadline := from.Add((timeout + p.extra).Milliseconds())
	if p.t.interactive {
		deadline = min(deadline, p.t.c.lastDeadline(p.t.start))
	}
	return deadline, nil
}

// partError returns the error of one partition's part of a phase. An uncertain part does not make the
// transaction uncertain: nothing takes effect before the commit point.
func partError(out *op.Outcome) error {
	switch {
	case parted(*out):
		return ErrConflict // the retry uses the new partitions
	case errors.Is(out.Err, router.ErrUncertain):
		return errNotPrepared
	case out.Err != nil:
		return out.Err
	case out.Status == op.TooLarge:
		return errEntryTooLarge
	case out.Status != op.OK:
		return ErrConflict
	}
	return nil
}

// phaseError returns the error of a phase that must be Done in every partition.
func phaseError(out []op.Outcome) error {
	for i := range out {
		if !out[i].Done || out[i].Err != nil {
			return cmp.Or(partError(&out[i]), ErrConflict)
		}
	}
	return nil
}

// validate checks at the commit timestamp that the reads are unchanged.
func (p *commit) validate(at op.Timestamp) error {
	ctx, cancel := context.WithTimeout(p.ctx, p.t.c.o.Deadline+p.extra) // a later commit would be rejected
	defer cancel()
	err := p.t.validateAt(ctx, p.reads, at, false)
	if ctx.Err() != nil && p.ctx.Err() == nil {
		return ErrConflict
	}
	return err
}

// validateAt checks that the given reads and all scanned ranges are unchanged at a timestamp. wait is
// as in Router.ReadAt.
func (t *tx) validateAt(ctx context.Context, reads []op.ReadVersion, at op.Timestamp, wait bool) error {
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
	for _, part := range group(reads, func(s op.ReadVersion) uint32 { return t.c.router.Partition(s.Name) }) {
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

// splitRange splits a range at partition boundaries.
func (t *tx) splitRange(s op.ScannedRange) (parts []op.ScannedRange) {
	for _, part := range t.c.router.State().Parts(s.From, s.To) {
		s.From, s.To = part.From, part.To
		parts = append(parts, s)
	}
	return parts
}

// group groups elements by partition. It keeps their order, and orders groups by their first
// element.
func group[T any](all []T, of func(T) uint32) (groups [][]T) {
	at := map[uint32]int{}
	for _, v := range all {
		id := of(v)
		i, ok := at[id]
		if !ok {
			i = len(groups)
			at[id] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], v)
	}
	return groups
}
