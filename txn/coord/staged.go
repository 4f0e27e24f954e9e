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
	stages := [][]op.Op{runs[0]}
	for chunk := range chunks(runs[1:], writesChunkBytes, weight) {
		stages = append(stages, slices.Concat(chunk...))
	}
	results = make([]op.Result, len(ops))
	done, err = c.commitStaged(ctx, stages, results, time.Duration(bytes/writesChunkBytes+1)*2*chunkTime)
	if errors.Is(err, errTooLarge) {
		return c.Atomic(ctx, ops, nil)
	}
	return results, done, err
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

// commitStaged makes one attempt, which may take extra time in addition to Options.Deadline.
func (c *Coordinator) commitStaged(ctx context.Context, stages [][]op.Op, results []op.Result, extra time.Duration) (done bool, err error) {
	id, err := c.router.Now(ctx, 1)
	if err != nil {
		return false, err
	}
	d := c.newDirect(ctx, id, id.Add((c.o.Deadline + extra).Milliseconds()))
	d.record.primary = stages[0][0].Target()
	done, err = d.prepareStages(stages, results)
	var at op.Timestamp
	if done {
		at, err = c.router.Now(ctx, 1)
	}
	if !done || err != nil {
		d.record.abort()
		return false, err
	}
	err = d.record.commit(ctx, at, extra)
	return err == nil, err
}

// prepareStages writes the record and the intents. The first stage is a single run and does not wait
// for an intent, so that of two such transactions on the same names one fails before it blocks the
// other. The later stages wait, because other transactions do not wait while they have intents.
func (d *direct) prepareStages(stages [][]op.Op, results []op.Result) (held bool, err error) {
	record := &op.Prewrite{Txn: d.record.id, Primary: d.record.primary, AtPrimary: true, Deadline: d.deadline, Names: op.UnlistedIntents()}
	if err := phaseError(d.send(d.ctx, []op.Op{record})); err != nil {
		return false, err
	}
	for _, ops := range stages {
		held, err = d.prepare(d.divide(ops, nil), results)
		if !held {
			return false, err
		}
		results = results[len(ops):]
		d.send = d.c.router.Do
	}
	return true, nil
}
