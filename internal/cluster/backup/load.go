package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kahuna/internal/cluster/backup/archive"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/locks"
	"kahuna/mvcc"
	"kahuna/sequencer"
)

// The new cluster starts this far above the old cluster's expected time. Before cluster version 3, each
// change of the TSO leader after the last backup may have moved that time ahead.
const (
	timestampMargin   = 250 * time.Millisecond
	timestampMarginV2 = 10 * time.Second
)

// batchBytes is the approximate size of one write batch.
const batchBytes = 1 << 20

// LoadOptions configure a restore.
type LoadOptions struct {
	// At is the timestamp whose state is restored. Zero means that of the last backup.
	At op.Timestamp
	// SequenceSkip is the number of values by which each sequence of the backups is advanced.
	SequenceSkip uint64
	// ResetClock starts cluster time at the wall clock, even if the old cluster was ahead of it. See rewinder.
	ResetClock bool
	// Progress is called periodically. It may be nil.
	Progress func(Progress)
}

// Progress is the progress of a restore.
type Progress struct {
	Names     int64
	Read, All int64 // The bytes read, and the total size of the files as far as it is known.
}

// Restored describes the contents of a restored cluster.
type Restored struct {
	Keys, Sequences, Locks int64
	// Ahead is how far cluster time is ahead of the wall clock.
	Ahead time.Duration
	// Rewound is how far cluster time starts below the last backup, or 0.
	Rewound time.Duration
	// Exhausted counts the sequences that have no value left after LoadOptions.SequenceSkip.
	Exhausted int
	// Inexact counts the NOREV keys whose value at LoadOptions.At is not in the backups.
	Inexact int
	// Reset is set if a sequence was deleted or moved back after LoadOptions.At. The backups may then
	// lack the last numbers that it issued before.
	Reset bool
	// Released counts the keys and holds that were left out because their lease is missing.
	Released int
	// Legacy counts the records that were left out because they have a name from release 1.0.0 that
	// begins with the database tag. No command could reach them in the old cluster. LegacyName is one
	// of the names.
	Legacy     int
	LegacyName string
}

// Load restores an empty single-node cluster from a chain of backups.
func Load(ctx context.Context, n Node, chain archive.Chain, o LoadOptions) (r Restored, err error) {
	l := loader{n: n, o: o, locks: map[string]op.Row{}, leases: map[string]op.Row{},
		holders: map[string]map[string][]byte{}, exhausted: map[string]bool{}, keyLeases: map[op.LeaseID]bool{}}
	covering, err := chain.Covering(cmp.Or(o.At, chain.Last().ID))
	if err != nil {
		return r, err
	}
	if _, err := n.Router().Now(ctx, 1); err != nil { // This waits for the oracle to start.
		return r, err
	}
	if !o.ResetClock {
		if err := n.TSO().Advance(ctx, startTimestamp(&chain.Last().Header, time.Now())); err != nil {
			return r, err
		}
	}
	start, err := n.Router().Now(ctx, 1) // This makes the advance durable.
	if err != nil {
		return r, err
	}
	if last := chain.Last().ID; start <= last {
		l.rewinder = newRewinder(n.Router(), last, start)
		l.restored.Rewound = time.Duration(l.rewinder.milli) * time.Millisecond
	}
	for _, f := range chain {
		l.at.All += f.Bytes
	}
	for _, f := range chain {
		if err := f.Read(func(in *archive.Reader) error { return l.file(ctx, in, covering.ID) }); err != nil {
			return r, err
		}
	}
	if err := l.finish(ctx); err != nil {
		return r, err
	}
	if err := n.GC().History().Begin(ctx); err != nil {
		return r, err
	}
	return l.count(ctx)
}

type loader struct {
	n         Node
	o         LoadOptions
	at        Progress
	now       op.Timestamp
	rewinder  *rewinder                    // It is nil unless cluster time starts below the last backup.
	locks     map[string]op.Row            // Locks by name. They are written last, which starts their leases.
	leases    map[string]op.Row            // Leases by key. They follow the locks, so that none ends before its names exist.
	holders   map[string]map[string][]byte // The values of holder records, by lock and owner.
	exhausted map[string]bool              // The sequences that the skip has exhausted.
	keyLeases map[op.LeaseID]bool          // The leases that keys refer to, except those that have ended.
	restored  Restored                     // The counts that are known so far.
	batch     []op.Op
	bytes     int
}

// startTimestamp returns a timestamp above all that the old cluster can have allocated by now. It
// assumes that the TSO stayed as far ahead of the wall clock as it was at the last backup.
func startTimestamp(last *archive.Header, now time.Time) op.Timestamp {
	ahead := max(0, last.ID.UnixMilli()-last.WallMilli)
	margin := timestampMargin
	if last.ClusterVersion < op.V3 {
		margin = timestampMarginV2
	}
	return max(last.ID, op.FromUnixMilli(now.UnixMilli()+ahead)).Add(margin.Milliseconds())
}

// file restores one file. covering is the ID of the first backup at or after the restored time.
func (l *loader) file(ctx context.Context, in *archive.Reader, covering op.Timestamp) error {
	before := l.at.Read
	picker := newPicker(&in.Header, l.o.At)
	rows := func(rows []op.RowVersion) (err error) {
		l.now, err = l.n.Router().Now(ctx, 1)
		for i := 0; i < len(rows) && err == nil; i++ {
			row, keep := picker.pick(&rows[i])
			if keep {
				keep, err = l.keepsEarlier(ctx, row)
			}
			if row != nil && !keep && err == nil {
				err = l.row(ctx, *row)
			}
		}
		if l.at.Read = before + in.Offset(); l.o.Progress != nil {
			l.o.Progress(l.at)
		}
		return err
	}
	// Every file holds all metadata entries, so one that appears only in an earlier file has been
	// deleted.
	entry := func(e archive.MetaEntry) error {
		if in.ID != covering {
			return nil
		}
		return l.n.Meta().Change(ctx, e.Key, func([]byte) ([]byte, error) { return e.Value, nil })
	}
	if err := in.Contents(rows, entry); err != nil {
		return err
	}
	l.restored.Inexact += picker.inexact
	l.restored.Reset = l.restored.Reset || picker.deletedSequences > 0
	return l.flush(ctx) // keepsEarlier reads what this file has written.
}

// keepsEarlier reports whether a name keeps its state from an earlier file instead of a tentative row.
//
// A key keeps a plain string. The pages of a collection, or a lease, may have been deleted since.
// A sequence keeps the state that is further ahead, because it may have been reset after the
// restored time.
func (l *loader) keepsEarlier(ctx context.Context, r *op.Row) (bool, error) {
	if r.Name.Space == op.SpaceKey {
		out := l.n.Router().Do(ctx, []op.Op{&op.Version{Name: r.Name, Full: true}})[0]
		return !out.Key().Type.IsCollection() && out.Key().Lease == 0, out.Err
	}
	out := l.n.Router().Do(ctx, []op.Op{&op.SeqGet{Name: r.Name.Key}})[0]
	if out.Err != nil || !out.Found {
		return false, out.Err
	}
	behind, err := sequencer.Behind(mvcc.Record{Type: r.Type, Value: r.Value}, l.o.SequenceSkip, out.Seq)
	if err != nil {
		return false, fmt.Errorf("sequence %q: %w", r.Name.Key, err)
	}
	l.restored.Reset = l.restored.Reset || behind
	return behind, nil
}

func (l *loader) row(ctx context.Context, r op.Row) error {
	if l.rewinder != nil {
		if err := l.rewinder.row(ctx, &r); err != nil {
			return err
		}
	}
	if r.ExpireAt > 0 && r.ExpireAt <= l.now {
		r.Deleted, r.Value, r.ExpireAt = true, nil, 0
	}
	if !op.Qualified(r.Name.Key) {
		if !r.Deleted {
			l.restored.Legacy++
			l.restored.LegacyName = string(r.Name.Key)
		}
		return nil
	}
	switch r.Name.Space {
	case op.SpaceKey:
		if r.Lease != 0 {
			l.keyLeases[r.Lease] = true
		}
	case op.SpaceLock:
		keep(l.locks, r)
		return nil
	case op.SpaceLease:
		if keep(l.leases, r); r.Deleted {
			delete(l.keyLeases, op.LeaseOf(r.Name.Key))
		}
		return nil
	case op.SpaceHold:
		l.keepHolder(&r)
		return nil
	case op.SpaceIdem:
		if r.Name.IsBarrier() { // It concerns only the requests that were sent to the old cluster.
			return nil
		}
	case op.SpaceSeq:
		if err := l.skip(&r); err != nil {
			return err
		}
	}
	return l.add(ctx, &op.Import{Row: r})
}

// keep keeps a row until finish writes it, or drops the kept one if the row is a deletion.
func keep(rows map[string]op.Row, r op.Row) {
	if r.Deleted {
		delete(rows, string(r.Name.Key))
		return
	}
	r.Name.Key, r.Value = bytes.Clone(r.Name.Key), bytes.Clone(r.Value) // They alias a whole frame.
	rows[string(r.Name.Key)] = r
}

// skip advances a sequence by SequenceSkip. A row from a later file replaces the result, so each
// sequence ends up advanced once.
func (l *loader) skip(r *op.Row) error {
	delete(l.exhausted, string(r.Name.Key))
	if r.Deleted || l.o.SequenceSkip == 0 {
		return nil
	}
	value, exhausted, err := sequencer.Skip(mvcc.Record{Type: r.Type, Value: r.Value}, l.o.SequenceSkip)
	if err != nil {
		return fmt.Errorf("sequence %q: %w", r.Name.Key, err)
	}
	if r.Value = value; exhausted {
		l.exhausted[string(r.Name.Key)] = true
	}
	return nil
}

// keepHolder keeps a holder record until finish writes its lock.
func (l *loader) keepHolder(r *op.Row) {
	name := string(r.Name.Key)
	if r.Deleted {
		delete(l.holders[name], string(r.Name.Sub))
		return
	}
	if l.holders[name] == nil {
		l.holders[name] = map[string][]byte{}
	}
	l.holders[name][string(r.Name.Sub)] = bytes.Clone(r.Value)
}

// add appends an operation to the batch, and flushes the batch when it is full.
func (l *loader) add(ctx context.Context, o op.Op) error {
	l.batch = append(l.batch, o)
	l.bytes += op.Size(o)
	if row, ok := o.(*op.Import); !ok || !row.Deleted && row.Name.Space != op.SpacePage {
		l.at.Names++
	}
	if l.bytes < batchBytes {
		return nil
	}
	return l.flush(ctx)
}

func (l *loader) flush(ctx context.Context) error {
	if err := l.n.GC().Disk().AwaitLogRoom(ctx); err != nil {
		return err
	}
	for i, out := range l.n.Router().Do(ctx, l.batch) {
		if row, ok := l.batch[i].(*op.Import); ok && out.Err == nil && out.Status == op.TooLarge {
			out = l.deleteAndImport(ctx, row)
		}
		if out.Err != nil {
			return out.Err
		}
		if _, release := l.batch[i].(*op.LeaseRelease); !out.Done && !release { // The name may have expired.
			return fmt.Errorf("%w: restoring key %q failed with status %d", router.ErrFault, l.batch[i].Target().Key, out.Status)
		}
	}
	l.batch, l.bytes = l.batch[:0], 0
	return nil
}

// deleteAndImport deletes the value from an earlier backup before it writes the row. Replacing one
// maximum-size value with another under a long key exceeds what one log entry may write. Such a row
// is the last of its batch, so the order is preserved.
func (l *loader) deleteAndImport(ctx context.Context, o *op.Import) op.Outcome {
	gone := &op.Import{Name: o.Name, Type: o.Type, Rev: o.Rev - 1, Deleted: true}
	out := l.n.Router().Do(ctx, []op.Op{gone, o})
	if out[0].Err != nil {
		return out[0]
	}
	return out[1]
}

// finish writes the locks and the leases.
func (l *loader) finish(ctx context.Context) error {
	if l.rewinder != nil {
		if err := l.rewinder.restartIdleTimes(ctx); err != nil {
			return err
		}
	}
	for _, r := range l.locks {
		ops, err := locks.RestoreOps(r, l.holders[string(r.Name.Key)])
		if err == nil && l.rewinder != nil {
			err = l.rewinder.holds(ctx, ops)
		}
		if err == nil {
			ops, err = l.releaseOrphanedHolds(ops)
		}
		for i := 0; i < len(ops) && err == nil; i++ {
			err = l.add(ctx, ops[i])
		}
		if err != nil {
			return err
		}
	}
	for _, r := range l.leases {
		if err := l.add(ctx, &op.Import{Row: r}); err != nil {
			return err
		}
	}
	if err := l.releaseOrphanedKeys(ctx); err != nil {
		return err
	}
	return l.flush(ctx)
}

// count counts the restored keys, sequences and locks.
func (l *loader) count(ctx context.Context) (Restored, error) {
	out := l.n.Router().Do(ctx, []op.Op{&op.Count{Space: op.SpaceKey}, &op.Count{Space: op.SpaceSeq}, &op.Count{Space: op.SpaceLock}})
	r := l.restored
	r.Ahead, _ = l.n.TSO().Ahead()
	r.Keys, r.Sequences, r.Locks = out[0].Count(), out[1].Count(), out[2].Count()
	r.Exhausted = len(l.exhausted)
	return r, errors.Join(out[0].Err, out[1].Err, out[2].Err)
}
