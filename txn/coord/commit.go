package coord

import (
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
	if t.writes == 0 {
		return t.snap, nil
	}
	swept, err := t.deleteExpired(ctx, false)
	if err != nil {
		return 0, err
	}
	var writes []op.Write
	var reads []op.ReadVersion
	for _, n := range t.order {
		if n.written {
			writes = append(writes, n.write())
		}
		// A prewrite detects newer versions, but not that a tombstone was collected. Revisions then
		// restart, and the client was given a wrong one. So validate tombstones that are
		// overwritten too. If the prewrite must accept the tombstones of expired names, it misses
		// versions between the snapshot and these, so validate all names.
		if deleted := n.seen.TS > 0 && !n.seen.Live; !n.isPage() && (!n.written || deleted || swept > 0) {
			reads = append(reads, n.seen)
		}
	}
	p := &commit{t: t, ctx: ctx, primary: writes[0].Name, writes: writes, reads: reads, since: max(t.snap, swept)}
	if t.primary != nil {
		p.primary = *t.primary
	}
	bytes := totalWeight(writes, p.weight) + totalWeight(reads, readWeight)
	p.extra = time.Duration(bytes/writesChunkBytes) * chunkTime
	p.extra += transferTime(totalWeight(writes, func(w op.Write) int { return len(w.Value) }))
	if err := t.confirmLocks(ctx); err != nil {
		return 0, err
	}
	at, err := p.prepare()
	if err != nil {
		p.abort()
		return 0, err
	}
	return at, p.commitRecord(at)
}

// commit is one two-phase commit in progress.
type commit struct {
	t       *tx
	ctx     context.Context
	primary op.Name
	writes  []op.Write
	reads   []op.ReadVersion
	since   op.Timestamp  // a newer version of a written name fails the prewrite
	extra   time.Duration // added to Options.Deadline for a large transaction
}

func (p *commit) weight(w op.Write) int { return writeWeight(&w, p.primary) }

// prepare writes the intents, allocates the commit timestamp and validates the reads. After an
// error the caller must abort, to remove the intents.
func (p *commit) prepare() (at op.Timestamp, err error) {
	if err := p.prewrite(); err != nil {
		return 0, err
	}
	if at, err = p.t.c.router.Now(p.ctx, 1); err != nil {
		return 0, err
	}
	if p.t.expired(at) {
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
	record := &op.Prewrite{AtPrimary: true, Deadline: deadline, Names: p.recordNames()}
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

// recordNames returns the names that the record lists.
func (p *commit) recordNames() []op.Name {
	names := p.names()
	if totalWeight(names, nameWeight) > namesChunkBytes {
		return op.UnlistedIntents()
	}
	return names
}

// prewriteChunk sends one operation per partition. If record is not nil, it becomes the operation
// for the primary partition. If a partition has split meanwhile, its operation is divided and sent
// again.
func (p *commit) prewriteChunk(writes []op.Write, record *op.Prewrite) error {
	for attempt := 1; len(writes) > 0 || record != nil; attempt++ {
		ops := p.prewriteOps(writes, record)
		out := p.t.c.router.Try(p.ctx, ops)
		writes, record = nil, nil
		for i := range out {
			if !parted(out[i]) || attempt == splitAttempts {
				if err := phaseError(out[i : i+1]); err != nil {
					return err
				}
				continue
			}
			o := prewriteOf(ops[i])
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

func prewriteOf(o op.Op) *op.Prewrite {
	if since, ok := o.(*op.PrewriteSince); ok {
		return &since.Prewrite
	}
	return o.(*op.Prewrite)
}

func (p *commit) prewriteOps(writes []op.Write, record *op.Prewrite) (ops []op.Op) {
	partition := p.t.c.router.Partition
	for _, part := range group(writes, func(w op.Write) uint32 { return partition(w.Name) }) {
		var o op.Prewrite
		if record != nil && partition(part[0].Name) == partition(p.primary) {
			o, record = *record, nil
		}
		o.Writes = part
		ops = append(ops, p.prewriteOp(o))
	}
	if record != nil {
		ops = slices.Insert(ops, 0, p.prewriteOp(*record))
	}
	return ops
}

func (p *commit) prewriteOp(o op.Prewrite) op.Op {
	o.Txn, o.Primary = p.t.start, p.primary
	if p.since != p.t.start {
		return &op.PrewriteSince{Prewrite: o, Snapshot: p.since}
	}
	return &o
}

// deadline returns the last timestamp at which the transaction may commit. It counts from the
// beginning of the attempt, which follows any wait for a turn, or from now if much of that time has
// passed. For an interactive transaction it never exceeds lastDeadline, on which Status and the
// deletion of old records rely.
func (p *commit) deadline() (op.Timestamp, error) {
	from, timeout := p.t.beganAt, p.t.c.o.Deadline
	if p.t.primary != nil || time.Since(p.t.began) > timeout/4 {
		now, err := p.t.c.router.Now(p.ctx, 1)
		if err != nil {
			return 0, err
		}
		from = now
	}
	deadline := from.Add((timeout + p.extra).Milliseconds())
	if p.t.primary != nil {
		deadline = min(deadline, p.t.c.lastDeadline(p.t.start))
	}
	return deadline, nil
}

// phaseError returns the error of a phase that must be Done in every partition. An uncertain phase
// does not make the transaction uncertain: nothing takes effect without a CommitRecord.
func phaseError(out []op.Outcome) error {
	for i := range out {
		switch {
		case errors.Is(out[i].Err, router.ErrParted):
			return ErrConflict // the retry uses the new partitions
		case errors.Is(out[i].Err, router.ErrUncertain):
			return errNotPrepared
		case out[i].Err != nil:
			return out[i].Err
		case out[i].Status == op.TooLarge:
			return errEntryTooLarge
		case !out[i].Done:
			return ErrConflict
		}
	}
	return nil
}

func (p *commit) names() []op.Name {
	names := make([]op.Name, len(p.writes))
	for i := range p.writes {
		names[i] = p.writes[i].Name
	}
	return names
}

// validate checks at the commit timestamp that the reads are unchanged.
func (p *commit) validate(at op.Timestamp) error {
	if len(p.reads) == 0 && len(p.t.scans) == 0 {
		return nil
	}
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
	for _, s := range t.scans {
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

// commitRecord commits the transaction record. This is the commit point.
func (p *commit) commitRecord(at op.Timestamp) error {
	out := p.t.c.router.Do(p.ctx, []op.Op{&op.CommitRecord{Txn: p.t.start, Primary: p.primary, At: at}})[0]
	switch {
	case errors.Is(out.Err, router.ErrUncertain), out.Err == nil && !out.Done && out.Status != op.Aborted:
		return p.recover()
	case out.Err != nil:
		p.abort()
		return out.Err
	case out.Status == op.Aborted:
		p.background(func(ctx context.Context) { p.resolve(ctx, false, 0) })
		return ErrConflict
	}
	p.resolveCommitted(at)
	return nil
}

// resolveCommitted resolves the intents in the background. For a large transaction it waits for
// that, up to p.extra, because the client's next commands would have to resolve them too.
func (p *commit) resolveCommitted(at op.Timestamp) {
	if p.extra == 0 {
		p.background(func(ctx context.Context) { p.resolve(ctx, true, at) })
		return
	}
	wait, resolved := context.WithTimeout(p.ctx, p.extra)
	defer resolved()
	if p.t.c.start(func(ctx context.Context) { defer resolved(); p.resolve(ctx, true, at) }) {
		<-wait.Done()
	}
}

// recover determines the outcome of an uncertain CommitRecord by trying to abort the transaction.
func (p *commit) recover() error {
	out := p.t.c.router.Do(p.t.c.ctx, []op.Op{&op.PushTxn{Txn: p.t.start, Primary: p.primary, Abort: true}})[0]
	if out.Err != nil {
		return errCommitInDoubt
	}
	if out.Txn.Status == op.TxnCommitted {
		at := out.Txn.At
		p.background(func(ctx context.Context) { p.resolve(ctx, true, at) })
		return nil
	}
	if out.Txn.Deadline == 0 {
		// The record existed when the commit was sent, and the push has just recreated it. Another
		// node has finished the transaction and deleted the record in between.
		return errOutcomeLost
	}
	p.background(func(ctx context.Context) { p.resolve(ctx, false, 0) })
	return errAborted
}

// abort aborts the transaction in the background, so that others need not wait for its deadline.
func (p *commit) abort() {
	p.background(func(ctx context.Context) {
		out := p.t.c.router.Do(ctx, []op.Op{&op.PushTxn{Txn: p.t.start, Primary: p.primary, Abort: true}})[0]
		if out.Err == nil && out.Txn.Status == op.TxnAborted {
			p.resolve(ctx, false, 0)
		}
	})
}

// resolve resolves all intents, then deletes the record.
func (p *commit) resolve(ctx context.Context, committed bool, at op.Timestamp) {
	p.t.c.resolve(ctx, p.t.start, p.primary, p.names(), committed, at)
}

func (p *commit) background(f func(ctx context.Context)) { p.t.c.background(f) }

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
