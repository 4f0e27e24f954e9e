package coord

import (
	"context"
	"errors"
	"slices"
	"time"

	"kahuna/internal/op"
)

// AtomicDisjoint is Atomic for any number of small point operations, of which only adjacent ones
// have the same target. The first must be a write.
//
// Atomic runs a transaction that exceeds a log entry on a snapshot, where one frequently written
// key makes it conflict again and again. AtomicDisjoint instead makes a direct commit in chunks. That
// may outlast router.RecordDelay, so it starts with a pending record and ends with a CommitRecord.
// After ErrConflict the caller may retry.
func (c *Coordinator) AtomicDisjoint(ctx context.Context, ops []op.Op) (results []op.Result, done bool, err error) {
	runs := sameTarget(ops)
	weight := func(run []op.Op) int { return runWeight(run, ops[0].Target()) }
	bytes := totalWeight(runs, weight)
	if bytes <= writesChunkBytes {
		return c.Atomic(ctx, ops, nil)
	}
	all := [][]op.Op{runs[0]}
	for chunk := range chunks(runs[1:], writesChunkBytes, weight) {
		all = append(all, slices.Concat(chunk...))
	}
	results = make([]op.Result, len(ops))
	err = c.commitChunks(ctx, all, results, time.Duration(bytes/writesChunkBytes+1)*2*chunkTime)
	switch {
	case errors.Is(err, errTooLarge):
		return c.Atomic(ctx, ops, nil)
	case errors.Is(err, errPreconditionFailed):
		return results, false, nil
	}
	return results, err == nil, err
}

// sameTarget splits operations into runs that have one target.
func sameTarget(ops []op.Op) (runs [][]op.Op) {
	for len(ops) > 0 {
		n, target := 1, ops[0].Target()
		for n < len(ops) && ops[n].Target().Equal(target) {
			n++
		}
		runs, ops = append(runs, ops[:n:n]), ops[n:]
	}
	return runs
}

// runWeight estimates the intents of a run, like writeWeight. A change of a lock may write three
// holder records too.
func runWeight(run []op.Op, primary op.Name) int {
	target := run[0].Target()
	w := writeWeight(&op.Write{Name: target}, primary)
	if target.Space == op.SpaceLock {
		w = 4 * (w + 6*op.Size(run[0]))
	}
	return len(run) * w
}

// commitChunks makes one attempt, which may take extra time in addition to Options.Deadline.
func (c *Coordinator) commitChunks(ctx context.Context, chunks [][]op.Op, results []op.Result, extra time.Duration) error {
	id, err := c.router.Now(ctx, 1)
	if err != nil {
		return err
	}
	deadline := id.Add((c.o.Deadline + extra).Milliseconds())
	d := &direct{commit: c.newCommit(ctx, id, chunks[0][0].Target(), deadline)}
	d.commitWait = extra
	err = phaseError(d.prepare([]op.Op{d.begin(op.UnlistedIntents())}))
	// The first chunk is a single run and does not wait for an intent, so that of two such transactions on the
	// same names one fails before it blocks the other. The later chunks wait, because other transactions do
	// not wait while they have intents.
	for i := 0; i < len(chunks) && err == nil; i++ {
		err = d.prepareParts(c.divide(chunks[i], nil), results)
		results, d.send = results[len(chunks[i]):], c.router.Do
	}
	var at op.Timestamp
	if err == nil {
		at, err = c.router.Now(ctx, 1)
	}
	if err == nil {
		_, at, err = d.decide(&op.CommitRecord{Txn: id, Primary: d.primary, At: at})
	}
	d.end(at, err)
	return err
}
