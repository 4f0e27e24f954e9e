package coord

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/op"
)

// commit applies all of the transaction's writes at one timestamp, which it returns, or none of
// them. A transaction without writes commits at its snapshot timestamp.
func (t *tx) commit(ctx context.Context) (at op.Timestamp, err error) {
	if t.set.writes == 0 {
		err = t.takeSnapshot(ctx)
		return t.snap, err
	}
	swept, err := t.deleteExpired(ctx)
	if err != nil {
		return 0, err
	}
	if err := t.locks.confirm(ctx); err != nil {
		return 0, err
	}
	p := newPrewrite(t, max(swept, t.set.pages.stagedAt))
	deadline, err := p.deadline(ctx)
	if err != nil {
		return 0, err
	}
	m := t.c.newCommit(ctx, t.start, p.primary, deadline)
	// The client's next commands would have to resolve the intents of a large transaction.
	m.commitWait = p.extra
	parallel := p.canBeParallel()
	if parallel && len(p.onlyRead) > 0 {
		keys := queuedKeys(targetKeys(nil, p.onlyRead))
		parallel = len(t.c.exclusive.add(keys, 1)) == 0
		defer t.c.exclusive.add(keys, -1)
	}
	if parallel {
		at, err = p.parallel(m)
	} else {
		at, err = p.twoPhase(m)
	}
	t.resolved = m.end(at, err)
	return at, err
}

// prewrite turns the working set of a transaction into op.Prewrite operations.
type prewrite struct {
	t        *tx
	primary  op.Name
	writes   []op.Write
	reads    []op.ReadVersion // to be validated
	onlyRead []op.ReadVersion // those of the reads whose names are not written
	since    op.Timestamp     // a newer version of a written name fails the prewrite
	extra    time.Duration    // added to Options.Deadline for a large transaction
}

// newPrewrite collects the writes and reads of t. If t has written versions before its commit, which are
// staged pages and the tombstones of expired names, then none is newer than early. Otherwise early is 0.
func newPrewrite(t *tx, early op.Timestamp) *prewrite {
	p := &prewrite{t: t, since: max(t.snap, early)}
	intent := (*name).write
	if t.steps != nil {
		intents := t.steps.intents()
		intent = func(n *name) op.Write { return intents[n] }
	}
	for _, n := range t.set.order {
		if n.written {
			p.writes = append(p.writes, intent(n))
		}
		if n.isPage() {
			continue
		}
		if !n.written {
			p.onlyRead = append(p.onlyRead, n.seen)
		}
		// A prewrite detects newer versions, but not that a tombstone was collected. Revisions then
		// restart, and the client was given a wrong one. So validate tombstones that are
		// overwritten too. If the prewrite must accept versions that are newer than some of the
		// reads, it misses others in between, so validate all names.
		deleted := n.seen.TS > 0 && !n.seen.Live
		if !n.written || deleted || early > 0 || t.provisional {
			p.reads = append(p.reads, n.seen)
		}
	}
	p.primary = p.writes[0].Name
	if t.interactive {
		p.primary = op.TxnPrimary(t.start)
	}
	bytes := totalWeight(p.writes, p.weight) + totalWeight(p.reads, readWeight)
	p.extra = time.Duration(bytes/writesChunkBytes) * chunkTime
	p.extra += transferTime(totalWeight(p.writes, func(w op.Write) int { return len(w.Value) }))
	return p
}

func (p *prewrite) weight(w op.Write) int { return writeWeight(&w, p.primary) }

// deadline returns the last timestamp at which the transaction may commit. It counts from the
// beginning of the attempt, which follows any wait for latches, or from now if much of that time has
// passed. For an interactive transaction it never exceeds lastDeadline, on which Status and the
// deletion of old records rely.
func (p *prewrite) deadline(ctx context.Context) (op.Timestamp, error) {
	from, timeout := p.t.beganAt, p.t.c.o.Deadline
	if p.t.interactive || time.Since(p.t.began) > timeout/4 {
		now, err := p.t.c.router.Now(ctx, 1)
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

// canBeParallel reports whether the transaction is small and intents can protect all its reads. It then
// needs no validation at the commit timestamp.
//
// A name that was only read takes a read intent, which conflicts with other readers. So only the first
// attempt of a job with declared keys tries that, and never for a lock or a lease, which many transactions
// check at the same time.
func (p *prewrite) canBeParallel() bool {
	t, bytes := p.t, totalWeight(p.writes, p.weight)
	for _, r := range p.onlyRead {
		if t.rules < op.V4 || !t.protects || hasLeaseTimes(r.Name) {
			return false
		}
		bytes += p.weight(op.Write{Name: r.Name})
	}
	return t.c.o.Direct && !t.interactive && t.set.pages.stagedAt == 0 && len(t.set.scans) == 0 && bytes <= writesChunkBytes
}

// parallel commits with one round of prewrites.
func (p *prewrite) parallel(m *commit) (op.Timestamp, error) {
	state := p.t.c.router.State() // One range map keeps the anchors distinct.
	partition := func(n op.Name) uint32 { return state.Find(n.Key).ID }
	writes, readIntents := p.writes, map[uint32]uint32{}
	for _, r := range p.onlyRead {
		writes = append(writes, op.ReadIntent(r.Name))
		readIntents[partition(r.Name)]++
	}
	p.t.readIntents = len(p.onlyRead) > 0
	reads := map[uint32][]op.ReadVersion{}
	for _, r := range p.reads {
		id := partition(r.Name)
		reads[id] = append(reads[id], r)
	}
	parts := byPartition(writes, func(w op.Write) uint32 { return partition(w.Name) })
	anchors := make([]op.Name, len(parts))
	for i := range parts {
		anchors[i] = parts[i][0].Name
	}
	ops := make([]op.Op, len(parts))
	for i, part := range m.parallel(anchors, p.t.set.firstExpiry(), p.t.steps.timestamps()) {
		id := partition(anchors[i])
		ops[i] = p.complete(op.Prewrite{Writes: parts[i], Reads: reads[id], ReadIntents: readIntents[id], Part: &part})
	}
	_, at, err := m.decide(ops...)
	return at, err
}

// twoPhase writes the record and the intents, allocates the commit timestamp, validates the reads, and
// commits the record.
func (p *prewrite) twoPhase(m *commit) (op.Timestamp, error) {
	record := m.begin(intentTargets(&op.Prewrite{Writes: p.writes}))
	all := slices.Collect(chunks(p.writes, writesChunkBytes, p.weight))
	if totalWeight(record.Names, nameWeight) > recordInlineBytes {
		all = slices.Insert(all, 0, nil)
	}
	for _, writes := range all {
		if err := p.prepareChunk(m, writes, record); err != nil {
			return 0, err
		}
		record = nil
	}
	count := p.t.steps.timestamps()
	first, err := p.t.c.router.Now(m.ctx, count)
	if err != nil {
		return 0, err
	}
	at := first + op.Timestamp(count) - 1
	if err := p.validate(m.ctx, at); err != nil {
		return 0, err
	}
	_, at, err = m.decide(&op.CommitRecord{Txn: m.id, Primary: m.primary, At: at})
	return at, err
}

// prepareChunk sends one operation per partition. If record is not nil, it becomes the operation
// for the primary partition. If a partition has split meanwhile, its operation is divided and sent
// again.
func (p *prewrite) prepareChunk(m *commit, writes []op.Write, record *op.Prewrite) error {
	for attempt := 1; len(writes) > 0 || record != nil; attempt++ {
		parts := p.divide(writes, record)
		ops := make([]op.Op, len(parts))
		for i := range parts {
			ops[i] = p.complete(parts[i])
		}
		out := m.prepare(ops)
		writes, record = nil, nil
		for i := range out {
			if !parted(out[i]) || attempt == splitAttempts {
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
	partition := p.t.c.router.Partition
	for _, part := range byPartition(writes, func(w op.Write) uint32 { return partition(w.Name) }) {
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
	o.Txn, o.Primary, o.Pipelined = p.t.start, p.primary, p.t.steps != nil
	if p.since != p.t.start {
		return &op.PrewriteSince{Prewrite: o, Snapshot: p.since}
	}
	return &o
}

// validate checks that the reads hold at the commit timestamp.
func (p *prewrite) validate(parent context.Context, at op.Timestamp) error {
	ctx, cancel := context.WithTimeout(parent, p.t.c.o.Deadline+p.extra) // a later commit would be rejected
	defer cancel()
	err := p.t.validateAt(ctx, p.reads, at, false)
	if ctx.Err() != nil && parent.Err() == nil {
		return ErrConflict
	}
	return err
}
