package coord

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/base/yield"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/txn/commit"
)

// lockSet holds the locks of a pessimistic transaction. They live only in the memory of the
// partition leaders, and make other writers and pessimistic transactions wait instead of conflict. Safety does
// not depend on them: the transaction commits like any other.
//
// The transaction locks a name and then reads its latest version, so it sees the writes of the
// transactions that it waited for. If that version is newer than the snapshot, the transaction
// validates its earlier reads and advances the snapshot, or fails with a conflict. All its reads
// therefore belong to one snapshot.
//
// The locks last for lockTTL and are renewed until the transaction ends, so those of a failed node
// expire soon.
//
// An optimistic transaction has a nil lockSet, which locks nothing.
type lockSet struct {
	t           *tx
	scans       []op.ScannedRange // ranges that are locked as a whole
	locked      int
	preempted   []op.Name // the names whose locks writers have taken away, as far as confirm has learned
	stopRenewal func()    // nil unless the locks are renewed

	mu     sync.Mutex        // the renewal reads the fields below
	names  []op.Name         // names whose locks were requested, even if the grant was lost
	ranges []op.ScannedRange // the same for ranges
	// stalled is how long the transaction has had locks while it waited for its client or for other locks. It lacks the
	// time from idleSince, which is zero during a command.
	stalled   time.Duration
	idleSince time.Time
}

// Limits of pessimistic locking.
const (
	lockWait      = time.Second // how long one request waits
	lockBatchSize = 256         // names per request
	locksMax      = 16384       // locks per transaction; further names are not locked

	lockTTL           = 4 * time.Second // how long the locks outlive their node
	lockRenewInterval = lockTTL / 4
	// stalledMax is the lockSet.stalled from which a transaction has no grace.
	stalledMax = time.Second
)

// full reports whether the transaction takes no further locks.
func (l *lockSet) full() bool { return l == nil || l.locked >= locksMax }

// lockNames locks names and returns the timestamp at which to read them: a fresh one, or snap if it
// has taken no locks.
func (l *lockSet) lockNames(ctx context.Context, names []op.Name, snap op.Timestamp) (op.Timestamp, error) {
	if l.full() {
		return snap, nil
	}
	for _, part := range chunk.ByID(names, l.t.c.router.Partition) {
		for batch := range slices.Chunk(part, lockBatchSize) {
			if err := l.acquire(ctx, op.PessimisticLock{Names: batch}); err != nil {
				return 0, err
			}
		}
	}
	l.locked += len(names)
	return l.t.c.router.Now(ctx, 1)
}

// lockRange locks a range that is not locked yet, then advances the snapshot to the present.
func (l *lockSet) lockRange(ctx context.Context, s op.ScannedRange) error {
	if l.full() || l.covers(&s) {
		return nil
	}
	t := l.t
	for _, cut := range commit.SplitRange(t.c.router.State(), s) {
		if err := l.acquire(ctx, op.PessimisticLock{Scans: []op.ScannedRange{cut}}); err != nil {
			return err
		}
	}
	l.locked++
	l.scans = append(l.scans, s)
	return t.advanceToNow(ctx)
}

// advanceToNow is advanceSnapshot to a fresh timestamp.
func (t *tx) advanceToNow(ctx context.Context) error {
	at, err := t.c.router.Now(ctx, 1)
	if err != nil {
		return err
	}
	return t.advanceSnapshot(ctx, at)
}

// covers reports whether a range lies within a locked one.
func (l *lockSet) covers(s *op.ScannedRange) bool {
	for i := range l.scans {
		if containsRange(&l.scans[i], s) {
			return true
		}
	}
	return false
}

// containsRange reports whether every name that inner selects is also in outer.
func containsRange(outer, inner *op.ScannedRange) bool {
	hasPrefix := outer.Space == inner.Space && op.Selects(outer.Prefix, inner.Prefix)
	beginsWithin := fsm.Compare(inner.From, outer.From) >= 0 && bytes.Compare(inner.Start, outer.Start) >= 0
	slotsEndWithin := fsm.IsEnd(outer.To) || (!fsm.IsEnd(inner.To) && fsm.Compare(inner.To, outer.To) <= 0)
	namesEndWithin := len(outer.End) == 0 || (len(inner.End) > 0 && bytes.Compare(inner.End, outer.End) <= 0)
	endsWithin := slotsEndWithin && namesEndWithin
	return hasPrefix && beginsWithin && endsWithin
}

// acquire requests locks until they are granted. The wait queue is ordered by start timestamp, so a
// repeated request keeps its position.
func (l *lockSet) acquire(ctx context.Context, o op.PessimisticLock) error {
	o.Txn, o.WaitMilli = l.t.start, lockWait.Milliseconds()
	l.mu.Lock()
	l.names = append(l.names, o.Names...)
	l.ranges = append(l.ranges, o.Scans...)
	l.mu.Unlock()
	if l.stopRenewal == nil {
		l.stopRenewal = l.t.c.every(lockRenewInterval, l.renew)
	}
	o.TTLMilli = lockTTL.Milliseconds()
	for {
		ask := o
		ask.GraceMilli = l.grace().Milliseconds()
		out := l.t.c.do(ctx, &ask)
		switch {
		case errors.Is(out.Err, router.ErrParted):
			return nil // continue without these locks, at the risk of a conflict
		case out.Err != nil:
			return out.Err
		case out.Status == op.Conflict:
			return commit.Conflict(commit.Wounded, out.Contention().Names...)
		case out.Done:
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if l.locked > 0 {
			l.mu.Lock()
			l.stalled += lockWait
			l.mu.Unlock()
		}
	}
}

// renew renews the locks. It does not wait for the responses, so a partition without a leader does not delay
// the others.
func (l *lockSet) renew(ctx context.Context) {
	for _, o := range l.requests(op.PessimisticRenew) {
		l.t.c.running.Go(func() { l.t.c.do(ctx, o) })
	}
}

// noteBusy and noteIdle mark the beginning and the end of a command.
func (l *lockSet) noteBusy() { l.setIdleSince(time.Time{}) }
func (l *lockSet) noteIdle() { l.setIdleSince(time.Now()) }

func (l *lockSet) setIdleSince(since time.Time) {
	if l == nil || l.locked == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stalled = l.totalStall()
	l.idleSince = since
}

// totalStall requires l.mu.
func (l *lockSet) totalStall() time.Duration {
	if l.idleSince.IsZero() {
		return l.stalled
	}
	return l.stalled + time.Since(l.idleSince)
}

// grace returns how much longer than usual writers wait for the locks: the time for a commit, and as much for the
// commands before it. A transaction has no grace if something other than the cluster's pace holds it up.
func (l *lockSet) grace() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.totalStall() >= stalledMax {
		return 0
	}
	return min(2*l.t.c.router.Pace().MajorityCommit(), pace.CommitMax)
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
	if err := t.c.driver.Validate(ctx, t.start, new(t.readSet(t.set.reads())), at, true); err != nil {
		return err
	}
	t.snap, t.set.prefetched = at, nil // What was read in advance belongs to the old snapshot.
	return nil
}

// confirm protects the locks from preemption until the transaction ends. It returns
// ErrConflict if an older transaction has already taken one. Locks lost in a leader change are
// ignored, and commit validation decides.
func (l *lockSet) confirm(ctx context.Context) error {
	if l == nil {
		return nil
	}
	for _, out := range l.t.c.router.Do(ctx, l.requests(op.PessimisticConfirm)) {
		if out.Status == op.Conflict {
			return commit.Conflict(commit.Wounded, out.Contention().Names...)
		}
		l.preempted = append(l.preempted, out.Contention().Names...)
	}
	return nil
}

// release releases all locks in the background.
func (l *lockSet) release() {
	if l == nil || len(l.names)+len(l.ranges) == 0 {
		return
	}
	if l.stopRenewal != nil {
		l.stopRenewal()
	}
	c := l.t.c
	c.background(func(ctx context.Context) { c.router.Do(ctx, l.requests(op.PessimisticRelease)) })
	yield.Times(1) // The client's next transaction often locks the same names.
}

// requests returns an action for each partition that has locks in the current layout. One locked name
// or range addresses a partition.
func (l *lockSet) requests(act op.PessimisticAction) []op.Op {
	grace := l.grace()
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.t.c
	parts := map[uint32]op.PessimisticLock{}
	for i, n := range l.names {
		parts[c.router.Partition(n)] = op.PessimisticLock{Names: l.names[i : i+1]}
	}
	for _, s := range l.ranges {
		for _, p := range c.router.State().Parts(s.From, s.To) {
			s.From, s.To = p.From, p.To
			parts[p.ID] = op.PessimisticLock{Scans: []op.ScannedRange{s}}
		}
	}
	ops := make([]op.Op, 0, len(parts))
	for _, o := range parts {
		o.Txn, o.Act = l.t.start, act
		o.TTLMilli, o.GraceMilli = lockTTL.Milliseconds(), grace.Milliseconds()
		ops = append(ops, &o)
	}
	return ops
}
