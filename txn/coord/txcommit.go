package coord

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/txn/commit"
)

// commit applies all of the transaction's writes at one timestamp, which it returns, or none of
// them. A transaction without writes commits at its snapshot timestamp.
func (t *tx) commit(ctx context.Context) (at op.Timestamp, err error) {
	if t.set.writes == 0 {
		err = t.takeSnapshot(ctx)
		if err == nil {
			err = t.commitAssertions(ctx)
		}
		return t.snap, err
	}
	holds, err := t.deferredHolds(ctx)
	if err != nil {
		return 0, err
	}
	swept, err := t.deleteExpired(ctx)
	if err != nil {
		return 0, err
	}
	if err := t.locks.confirm(ctx); err != nil {
		return 0, err
	}
	b := t.buffered(max(swept, t.set.pages.stagedAt))
	b.Holds = holds
	b.Txn, err = t.timeLimits(ctx)
	if err != nil {
		return 0, err
	}
	b.Parallel = t.mayBeParallel(b)
	if b.Parallel && len(b.OnlyRead) > 0 {
		keys := queuedKeys(nameKeys(b.OnlyRead))
		b.Parallel = len(t.c.exclusive.add(keys, 1)) == 0
		defer t.c.exclusive.add(keys, -1)
		t.readIntents = b.Parallel
	}
	res, err := t.c.driver.Prewrite(ctx, b)
	t.resolved = res.Resolved
	return res.At, err
}

// commitInteractive commits an interactive transaction, in one log entry if it can. After a refusal of that entry, the
// commit with intents waits for its turn or explains the conflict.
func (t *tx) commitInteractive(ctx context.Context) (op.Timestamp, error) {
	b := t.forEntry()
	if b == nil || !t.c.driver.FitsEntry(b) {
		return t.commitInTurn(ctx)
	}
	at, err := t.c.driver.Entry(ctx, b)
	if errors.Is(err, ErrConflict) || errors.Is(err, commit.ErrPreconditionFailed) || errors.Is(err, errTooLarge) {
		return t.commitInTurn(ctx)
	}
	return at, err
}

// forEntry returns the transaction as Driver.Entry takes it, or nil if it needs intents on any layout.
func (t *tx) forEntry() *commit.Buffered {
	allowed := t.c.o.SingleEntry && t.rules >= op.V11
	allBuffered := t.set.writes > 0 && t.set.pages.stagedAt == 0
	if !allowed || !allBuffered || slices.ContainsFunc(t.set.order, (*name).needsIntent) {
		return nil
	}
	b := t.buffered(0)
	b.Reads.Versions = t.set.reads()
	// If the estimate of the time is too early, the partition refuses the entry.
	b.Txn = commit.Txn{ID: t.start, From: t.clock(), Timeout: t.c.commitTime(), Limit: t.c.lastDeadline(t.start)}
	for _, o := range t.holds {
		b.Holds = append(b.Holds, &op.LockHeld{Name: o.Name, Token: o.Token})
	}
	return b
}

// needsIntent reports whether the name has a write that an op.BufferedWrite cannot apply. An expired name needs its
// tombstone first (see expired.go), and a prewrite starts the times of locks and leases.
func (n *name) needsIntent() bool {
	timed := hasLeaseTimes(n.id) && !n.isPage() && !n.addsAttachment()
	return n.written && (n.expired || timed)
}

// readSet returns some versions that the transaction has read, together with its ranges.
func (t *tx) readSet(versions []op.ReadVersion) commit.ReadSet {
	return commit.ReadSet{Snapshot: t.snap, Versions: versions, Ranges: t.set.scans, Expiry: t.set.firstExpiry()}
}

// buffered collects the writes and reads of t. If t has written versions before its commit, which are
// staged pages and the tombstones of expired names, then none is newer than early. Otherwise early is 0.
func (t *tx) buffered(early op.Timestamp) *commit.Buffered {
	b := &commit.Buffered{Since: max(t.snap, early), Reads: t.readSet(nil)}
	b.Writes = make([]op.Write, 0, t.set.writes+t.set.pageWrites)
	intent := (*name).write
	if t.steps != nil {
		intents := t.steps.intents()
		intent = func(n *name) op.Write { return intents[n] }
		b.Steps = len(t.steps.steps)
	}
	for _, n := range t.set.order {
		if n.written {
			b.Writes = append(b.Writes, intent(n))
		}
		if n.isPage() {
			continue
		}
		if !n.written {
			b.OnlyRead = append(b.OnlyRead, n.id)
		}
		// A prewrite detects newer versions, but not that a tombstone was collected. Revisions then
		// restart, and the client was given a wrong one. So validate tombstones that are
		// overwritten too. If the prewrite must accept versions that are newer than some of the
		// reads, it misses others in between, so validate all names.
		deleted := n.seen.TS > 0 && !n.seen.Live
		if !n.written || deleted || early > 0 || t.unvalidated {
			b.Reads.Versions = append(b.Reads.Versions, n.seen)
		}
	}
	b.Primary = b.Writes[0].Name
	if t.interactive {
		b.Primary = op.TxnPrimary(t.start)
	}
	return b
}

// timeLimits returns the time for the commit. It counts from the beginning of the attempt, which follows any wait for
// latches, or from now if much of it has passed. For an interactive transaction it ends by lastDeadline, on which
// Status and the deletion of old records rely.
func (t *tx) timeLimits(ctx context.Context) (txn commit.Txn, err error) {
	txn = commit.Txn{ID: t.start, From: t.beganAt, Timeout: t.c.commitTime()}
	if t.interactive {
		txn.Limit = t.c.lastDeadline(t.start)
	}
	if t.interactive || time.Since(t.began) > txn.Timeout/4 {
		txn.From, err = t.c.router.Now(ctx, 1)
	}
	return txn, err
}

// mayBeParallel reports whether the transaction should try a parallel commit.
//
// A name that was only read then takes a read intent, which conflicts with other readers. So only the first
// attempt of a job with declared keys tries that, and never for a lock or a lease, which many transactions
// check at the same time.
func (t *tx) mayBeParallel(b *commit.Buffered) bool {
	if len(b.OnlyRead) > 0 && (!t.protects || slices.ContainsFunc(b.OnlyRead, hasLeaseTimes)) {
		return false
	}
	return t.c.o.Direct && !t.interactive && t.set.pages.stagedAt == 0 && b.CanBeParallel()
}
