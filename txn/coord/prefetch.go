package coord

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// A function reads its keys one by one, and each read is a round trip. So an attempt first reads the keys
// that its Job is expected to use, all together. A key joins the working set only when the function uses it.
// These reads include the values, because a second read for each long string would cost a round trip.
//
// The first attempt of a job across partitions does not even wait for a snapshot timestamp. Its reads are
// unvalidated: they return the current versions, which need not belong to one state. Nothing depends on
// them until they have been compared, in one of two ways:
//
//   - The commit compares the version of every name that was read.
//   - takeSnapshot compares them at a fresh timestamp, which becomes the snapshot. That precedes a read of a
//     page, a range or the history, and the reply of a job that fails or writes nothing.

const (
	// prefetchBytesMax is the size of values after which the remaining names are not read in advance.
	prefetchBytesMax = 1 << 20
	// prefetchTimeout keeps a job from waiting long for a key that it may not use.
	prefetchTimeout = time.Second
	// sequenceKeysMax is the most keys of a job of steps that are also read as sequences. In a larger one, a round
	// trip for each sequence, which the steps share, is cheaper than twice as many reads.
	sequenceKeysMax = 32
)

// prefetched is a name that was read in advance.
type prefetched struct {
	id  op.Name
	out op.Outcome
}

// expectedNames returns the names to read in advance for keys. A key does not show its space, so it stands for a
// sequence too.
func expectedNames(keys [][]byte, ofSteps bool) []op.Name {
	keys = queuedKeys(keys)
	names := keyNames(keys)
	if ofSteps && len(keys) > sequenceKeysMax {
		return names
	}
	for _, key := range keys {
		names = append(names, op.Name{Space: op.SpaceSeq, Key: key})
	}
	return names
}

// beginWith starts a transaction and reads names from its snapshot in advance.
func (c *Coordinator) beginWith(ctx context.Context, names []op.Name) (*tx, error) {
	t, err := c.begin(ctx)
	if err != nil {
		return nil, err
	}
	t.set.prefetched = c.prefetch(ctx, t.snap, names)
	t.prefetchTime = time.Since(t.began)
	return t, nil
}

// beginUnvalidated starts a transaction with unvalidated reads. It reads names while it waits for its ID.
func (c *Coordinator) beginUnvalidated(ctx context.Context, names []op.Name) (*tx, error) {
	var t *tx
	var err error
	var beginning sync.WaitGroup
	beginning.Go(func() { t, err = c.begin(ctx) })
	read := c.prefetch(ctx, mvcc.Latest, names)
	beginning.Wait()
	if err != nil {
		return nil, err
	}
	t.unvalidated, t.set.prefetched = true, read
	return t, nil
}

// prefetch reads names at a timestamp, and returns the outcomes by keyOf.
func (c *Coordinator) prefetch(ctx context.Context, at op.Timestamp, names []op.Name) map[string]prefetched {
	if len(names) == 0 {
		return nil
	}
	ctx = router.WithMeter(ctx, &router.Meter{Account: router.AccountOf(ctx), StopBytes: prefetchBytesMax})
	ctx, cancel := context.WithTimeout(ctx, c.paced(prefetchTimeout))
	defer cancel()
	read := make(map[string]prefetched, len(names))
	for i, out := range c.router.ReadAt(ctx, at, c.versionReads(names, false), true) {
		if !errors.Is(out.Err, router.ErrDeferred) {
			read[keyOf(names[i])] = prefetched{names[i], out}
		}
	}
	return read
}

// usePrefetched adds the names that were read in advance to the working set, and returns the others. A
// step fails if that read has failed, so that it does not delay the other steps by trying again.
func (t *tx) usePrefetched(ids []op.Name) (others []op.Name, err error) {
	for _, id := range ids {
		p, ok := t.set.prefetched[keyOf(id)]
		switch {
		case ok && p.out.Err == nil && p.out.Status == op.OK:
			t.add(id, &p.out)
		case ok && p.out.Err != nil && t.steps != nil:
			return nil, p.out.Err
		default:
			others = append(others, id)
		}
	}
	return others, nil
}

// add adds a name that was read to the working set.
func (t *tx) add(id op.Name, out *op.Outcome) {
	t.set.add(id, out)
	if t.unvalidated { // The clock must not be behind what the transaction has seen.
		t.snap = max(t.snap, out.TS, out.ReadAt)
	}
}

// takeSnapshot ends the unvalidated reads of a transaction, if it has any. It returns ErrConflict unless they
// all hold at the new snapshot.
func (t *tx) takeSnapshot(ctx context.Context) error {
	if !t.unvalidated {
		return nil
	}
	at, err := t.c.router.Now(ctx, 1)
	if err != nil {
		return err
	}
	var unused []op.Name
	for key, p := range t.set.prefetched {
		if t.set.names[key] == nil && p.out.Err == nil {
			unused = append(unused, p.id)
		}
	}
	var reading sync.WaitGroup
	reading.Go(func() { t.set.prefetched = t.c.prefetch(ctx, at, unused) })
	defer reading.Wait()
	seen := t.set.reads()
	for i, out := range t.c.router.ReadAt(router.WithMeter(ctx, nil), at, versionChecks(seen), true) {
		if err := cmp.Or(out.Err, checkVersion(seen[i], &out.Result)); err != nil {
			return err
		}
	}
	t.unvalidated, t.snap = false, at
	return nil
}
