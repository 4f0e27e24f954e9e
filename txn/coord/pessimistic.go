package coord

import (
	"bytes"
	"context"
	"errors"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// lockSet holds the locks of a pessimistic transaction. They live only in the memory of the
// partition leaders, and make other pessimistic transactions wait instead of conflict. Safety does
// not depend on them: the transaction commits like any other.
//
// The transaction locks a name and then reads its latest version, so it sees the writes of the
// transactions that it waited for. If that version is newer than the snapshot, the transaction
// validates its earlier reads and advances the snapshot, or fails with a conflict. All its reads
// therefore belong to one snapshot.
type lockSet struct {
	expires time.Time
	parts   map[uint32]op.PessimisticLock // first lock per partition, used to address it
	scans   []op.ScannedRange             // locked ranges
	locked  int
}

func newLockSet(t *tx, timeout time.Duration) *lockSet {
	return &lockSet{expires: t.began.Add(timeout + t.c.o.Deadline), parts: map[uint32]op.PessimisticLock{}}
}

// Limits of pessimistic locking.
const (
	lockWait      = time.Second // how long one request waits
	lockBatchSize = 256         // names per request
	locksMax      = 16384       // locks per transaction; further names are not locked
)

// lockNames locks names and returns the timestamp at which to read them.
func (t *tx) lockNames(ctx context.Context, names []op.Name) (op.Timestamp, error) {
	l := t.locks
	if l == nil || l.locked >= locksMax {
		return t.snap, nil
	}
	for _, part := range group(names, t.c.router.Partition) {
		for len(part) > 0 {
			n := min(len(part), lockBatchSize)
			if err := t.acquire(ctx, op.PessimisticLock{Names: part[:n]}); err != nil {
				return 0, err
			}
			part = part[n:]
		}
	}
	l.locked += len(names)
	return t.c.router.Now(ctx, 1)
}

// lockRange locks a range that is not locked yet, then advances the snapshot to the present.
func (t *tx) lockRange(ctx context.Context, s op.ScannedRange) error {
	l := t.locks
	if l == nil || l.locked >= locksMax || l.covers(&s) {
		return nil
	}
	for _, cut := range t.splitRange(s) {
		if err := t.acquire(ctx, op.PessimisticLock{Scans: []op.ScannedRange{cut}}); err != nil {
			return err
		}
	}
	l.locked++
	l.scans = append(l.scans, s)
	at, err := t.c.router.Now(ctx, 1)
	if err != nil {
		return err
	}
	return t.advanceSnapshot(ctx, at)
}

// covers reports whether a range lies within a locked one.
func (l *lockSet) covers(s *op.ScannedRange) bool {
	for i := range l.scans {
		if within := &l.scans[i]; within.Space == s.Space && op.Selects(within.Prefix, s.Prefix) &&
			fsm.Compare(s.From, within.From) >= 0 && (fsm.IsEnd(within.To) || !fsm.IsEnd(s.To) && fsm.Compare(s.To, within.To) <= 0) &&
			bytes.Compare(s.Start, within.Start) >= 0 && (len(within.End) == 0 || len(s.End) > 0 && bytes.Compare(s.End, within.End) <= 0) {
			return true
		}
	}
	return false
}

// acquire requests locks until they are granted. The wait queue is ordered by start timestamp, so a
// repeated request keeps its position.
func (t *tx) acquire(ctx context.Context, o op.PessimisticLock) error {
	o.Txn, o.WaitMilli = t.start, lockWait.Milliseconds()
	t.trackLock(o) // first, so that a lock whose grant is lost is released too
	for {
		o.TTLMilli = max(time.Until(t.locks.expires).Milliseconds(), 1)
		ask := o
		out := t.c.router.Do(ctx, []op.Op{&ask})[0]
		switch {
		case errors.Is(out.Err, router.ErrParted):
			return nil // continue without these locks, at the risk of a conflict
		case out.Err != nil:
			return out.Err
		case out.Status == op.Conflict:
			return ErrConflict
		case out.Done:
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// trackLock records the partition in which a lock is requested.
func (t *tx) trackLock(o op.PessimisticLock) {
	id := t.partOf(&o)
	if _, ok := t.locks.parts[id]; ok {
		return
	}
	first := op.PessimisticLock{Txn: t.start}
	if len(o.Names) > 0 {
		first.Names = o.Names[:1:1]
	} else {
		first.Scans = o.Scans
	}
	t.locks.parts[id] = first
}

func (t *tx) partOf(o *op.PessimisticLock) uint32 {
	if len(o.Names) > 0 {
		return t.c.router.Partition(o.Names[0])
	}
	return t.c.router.State().Parts(o.Scans[0].From, o.Scans[0].To)[0].ID
}

// changedSince reports whether a version read after a snapshot may differ from the snapshot's. It
// may also have expired in between.
func changedSince(out *op.Outcome, snap op.Timestamp) bool {
	return out.TS > snap || !out.Found && out.ExpireAt > snap
}

// advanceSnapshot moves the snapshot to a later timestamp, if all reads are unchanged there.
func (t *tx) advanceSnapshot(ctx context.Context, at op.Timestamp) error {
	if at <= t.snap {
		return nil
	}
	if t.expired(at) {
		return ErrConflict
	}
	var reads []op.ReadVersion
	for _, n := range t.order {
		if !n.isPage() {
			reads = append(reads, n.seen)
		}
	}
	if err := t.validateAt(ctx, reads, at, true); err != nil {
		return err
	}
	t.snap = at
	return nil
}

// confirmLocks protects the locks from preemption until the transaction ends. It returns
// ErrConflict if an older transaction has already taken one. Locks lost in a leader change are
// ignored, and commit validation decides.
func (t *tx) confirmLocks(ctx context.Context) error {
	for _, out := range t.updateLocks(ctx, op.PessimisticConfirm) {
		if out.Status == op.Conflict {
			return ErrConflict
		}
	}
	return nil
}

// releaseLocks releases all locks in the background.
func (t *tx) releaseLocks() {
	if t.locks != nil && len(t.locks.parts) > 0 {
		t.c.background(func(ctx context.Context) { t.updateLocks(ctx, op.PessimisticRelease) })
	}
}

func (t *tx) updateLocks(ctx context.Context, act op.PessimisticAction) []op.Outcome {
	if t.locks == nil {
		return nil
	}
	parts := t.lockedPartitions()
	ops := make([]op.Op, 0, len(parts))
	for _, o := range parts {
		o.Act, o.TTLMilli = act, max(t.c.o.Deadline.Milliseconds()*2, 1)
		ops = append(ops, &o)
	}
	return t.c.router.Do(ctx, ops)
}

// lockedPartitions returns one locked name or range for each current partition. After a split, the
// first lock may belong to the child while the parent holds later ones.
func (t *tx) lockedPartitions() map[uint32]op.PessimisticLock {
	parts := map[uint32]op.PessimisticLock{}
	add := func(o op.PessimisticLock) {
		if id := t.partOf(&o); parts[id].Txn == 0 {
			o.Txn = t.start
			parts[id] = o
		}
	}
	for _, o := range t.locks.parts {
		add(o)
	}
	for _, n := range t.order {
		add(op.PessimisticLock{Names: []op.Name{n.id}})
	}
	for _, s := range t.locks.scans {
		for _, cut := range t.splitRange(s) {
			add(op.PessimisticLock{Scans: []op.ScannedRange{cut}})
		}
	}
	return parts
}
