package commit

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/base/chunk"
	"kahuna/internal/op"
)

// ChunkDisjoint splits small point operations, of which only adjacent ones have the same target, for Driver.Chunked.
// The first must be a write. It returns nil if they fit into one chunk.
func ChunkDisjoint(ops []op.Op) (all [][]op.Op) {
	runs := sameTarget(ops)
	weight := func(run []op.Op) int { return runWeight(run, ops[0].Target()) }
	if chunk.Weight(runs, weight) <= writesChunkBytes {
		return nil
	}
	all = append(all, runs[0])
	for part := range chunk.ByWeight(runs[1:], writesChunkBytes, weight) {
		all = append(all, slices.Concat(part...))
	}
	return all
}

// Chunked is Direct for the result of ChunkDisjoint. The chunks may outlast router.RecordDelay, so the attempt starts
// with a pending record. A name that expires during the attempt is no conflict.
//
// The first chunk is a single run and does not wait for an intent, so that of two such transactions on the same names one
// fails before it blocks the other. The later chunks wait, because other transactions do not wait while they have intents.
func (d *Driver) Chunked(ctx context.Context, t Txn, all [][]op.Op) (Result, error) {
	extra := time.Duration(len(all)-1) * 2 * chunkTime
	a := d.newAttempt(ctx, t, all[0][0].Target(), extra)
	a.commitWait = extra
	results := make([]op.Result, chunk.Weight(all, func(ops []op.Op) int { return len(ops) }))
	res, err := a.run(func() ([]op.Op, error) {
		if err := a.writeRecord(); err != nil {
			return nil, err
		}
		done := 0
		for _, ops := range all {
			if _, err := a.prepareParts(d.divide(ops, nil), results[done:]); err != nil {
				return nil, err
			}
			done += len(ops)
			a.send = d.router.Do
		}
		point, err := a.commitRecord(1)
		return []op.Op{point}, err
	})
	res.Results = results
	return res, err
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
