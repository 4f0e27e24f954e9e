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
// key makes it conflict again and again. AtomicDisjoint instead prepares the operations on the
// current state, one chunk after the other, under a pending record. The intents protect all that a
// chunk has read, so the commit needs no validation. After ErrConflict the caller may retry.
func (c *Coordinator) AtomicDisjoint(ctx context.Context, ops []op.Op) (results []op.Result, done bool, err error) {
	runs := sameTarget(ops)
	weight := func(run []op.Op) int { return runWeight(run, ops[0].Target()) }
	if bytes := totalWeight(runs, weight); bytes > writesChunkBytes {
		s := staged{commit: commit{ctx: ctx, primary: ops[0].Target(), extra: time.Duration(bytes/writesChunkBytes+1) * 2 * chunkTime}}
		if s.t, err = c.begin(ctx); err != nil {
			return nil, false, err
		}
		if done, err = s.run(runs, weight); !errors.Is(err, errTooLarge) {
			return s.results, done, err
		}
	}
	return c.Atomic(ctx, ops, nil)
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

// staged is one attempt of AtomicDisjoint. Its writes hold only the names of the intents.
type staged struct {
	commit
	results []op.Result
}

func (s *staged) run(runs [][]op.Op, weight func([]op.Op) int) (done bool, err error) {
	done, err = s.prepareAll(runs, weight)
	var at op.Timestamp
	if done {
		at, err = s.t.c.router.Now(s.ctx, 1)
	}
	if !done || err != nil {
		s.abort()
		return false, err
	}
	err = s.commitRecord(at)
	return err == nil, err
}

// prepareAll writes the record and the intents. The first run goes alone and does not wait for an
// intent, so that of two such transactions on the same names one fails before it blocks the other.
// The later chunks wait, because other transactions do not wait while they have intents.
func (s *staged) prepareAll(runs [][]op.Op, weight func([]op.Op) int) (held bool, err error) {
	deadline, err := s.deadline()
	if err != nil {
		return false, err
	}
	router := s.t.c.router
	record := &op.Prewrite{Txn: s.t.start, Primary: s.primary, AtPrimary: true, Deadline: deadline, Names: op.UnlistedIntents()}
	if err := phaseError(router.Try(s.ctx, []op.Op{record})); err != nil {
		return false, err
	}
	if held, err = s.prepareChunk(runs[0], router.Try); !held {
		return false, err
	}
	for chunk := range chunks(runs[1:], writesChunkBytes, weight) {
		if held, err = s.prepareChunk(slices.Concat(chunk...), router.Do); !held {
			return false, err
		}
	}
	return true, nil
}

// prepareChunk sends one Prepare per partition and appends the results.
func (s *staged) prepareChunk(ops []op.Op, send func(context.Context, []op.Op) []op.Outcome) (held bool, err error) {
	index := make([]int, len(ops))
	for i := range index {
		index[i] = i
	}
	parts := group(index, func(i int) uint32 { return s.t.c.router.Partition(ops[i].Target()) })
	prepares := make([]op.Op, len(parts))
	for k, part := range parts {
		p := &op.Prepare{Txn: s.t.start, Primary: s.primary}
		for _, i := range part {
			p.Ops = append(p.Ops, ops[i])
		}
		prepares[k] = p
	}
	results := make([]op.Result, len(ops))
	held = true
	for k, out := range send(s.ctx, prepares) {
		if out.Txn != nil {
			for _, n := range out.Txn.Names {
				s.writes = append(s.writes, op.Write{Name: n})
			}
		}
		holds, failed := partResult(&out)
		held, err = held && holds, errors.Join(err, failed)
		(&part{index: parts[k]}).put(results, out.Sub)
	}
	s.results = append(s.results, results...)
	return held, err
}
