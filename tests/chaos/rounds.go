package main

import (
	"fmt"
	"strings"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/chaos/round"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/workload"
)

// batchesPerRound is how many batches of faults a round injects. A round takes one or two minutes.
const batchesPerRound = 6

// calmMilli is the minimum time for which clients run without faults at the end of a round.
const calmMilli = 2000

func prefixOf(round int) string { return fmt.Sprintf("%d.", round) }

func (r *runner) runRound(k int, end time.Time) error {
	rd := round.New(r.nemesis, prefixOf(k), r.o.seed+uint64(k)<<32)
	defer rd.Close()
	r.round, rd.PlaceMax = rd, placeMax
	var hold workload.Hold // protects the round's history from MVCC GC
	if err := rd.Retry(
		r.archive.Verify,
		func(c *workload.Client) error {
			if k == 1 {
				return nil
			}
			return r.archive.Keep(c, prefixOf(k-1))
		},
		func(c *workload.Client) (err error) { hold, err = c.Hold(); return err },
	); err != nil {
		return err
	}
	inject := func() error { return r.injectBatches(k, end) }
	if r.o.quick {
		inject = func() error { return r.injectEach(k) }
		rd.StartBasic()
	} else {
		rd.LockWait = 300 * time.Millisecond
		if err := rd.StartAll(r.o.partitions, len(r.stages) > 0); err != nil {
			return err
		}
	}
	if err := rd.Run(r.o.keep, inject); err != nil {
		return err
	}
	if err := rd.Retry(func(c *workload.Client) error { return c.Release(hold) }); err != nil {
		return err
	}
	if err := r.writeEverywhere(); err != nil {
		return err
	}
	if err := r.compareReplicas(); err != nil {
		return err
	}
	r.countGuards()
	w := rd.Load
	r.counts.Add(w.Counts())
	checked := w.Checked()
	for _, what := range []string{"append transactions", "bank reads", "historical reads", "replica reads", "cache hits", "feed changes",
		"lease reads", "fenced writes", "pipelined writes", "stream entries added", "journal calls"} {
		checked += w.Seen(what)
	}
	r.checked += checked
	r.logf("round %d: %d operations checked, %d leader changes, 0 violations", k, checked, w.Seen("leader changes"))
	return nil
}

// injectBatches injects the next batches of the schedule, and the stages of an upgrade that are due.
func (r *runner) injectBatches(k int, end time.Time) error {
	for n := 0; n < batchesPerRound && (time.Now().Before(end) || n < 2); n++ {
		if err := r.advanceUpgrade(k); err != nil {
			return err
		}
		if err := r.inject(k, r.schedule.Next()...); err != nil {
			return err
		}
	}
	r.nemesis.Pause(calmMilli, calmMilli) // a short round may have had hardly any time without faults
	return nil
}

// injectEach injects each fault alone, in random order.
func (r *runner) injectEach(k int) error {
	for _, i := range r.nemesis.Rng.Perm(len(r.faults)) {
		if err := r.inject(k, r.faults[i]); err != nil {
			return err
		}
	}
	return nil
}

// inject injects one batch of faults and records its effect.
func (r *runner) inject(k int, batch ...nemesis.Fault) error {
	w := r.round.Load
	began, changes, failed := time.Now(), r.cluster.LeaderChanges, w.Failed()
	r.countGuards()
	err := r.round.Inject(batch...)
	changes, failed = r.cluster.LeaderChanges-changes, w.Failed()-failed
	var names []string
	for _, f := range batch {
		names = append(names, f.Name)
		e := r.effects[f.Name]
		r.effects[f.Name] = effect{e.changes + changes, e.failed + failed}
	}
	if err == nil {
		r.logf("round %d: %s: recovered after %.1f s, %d leader changes, %d failed calls",
			k, strings.Join(names, " + "), time.Since(began).Seconds(), changes, failed)
	}
	return err
}

// writeEverywhere checks and overwrites the keys that the previous round wrote in every partition.
// This detects a partition that serves reads but no longer accepts writes.
func (r *runner) writeEverywhere() error {
	const keys = 48 // enough to reach every partition
	ask, value := r.round.Ask, r.round.Load.Prefix()
	for i := range keys {
		key := fmt.Appendf(nil, "everywhere.%d", i)
		was, err := ask(&op.Get{Key: key})
		if err != nil {
			return err
		}
		if string(was.Value) != r.written {
			r.round.Load.Fail("%s is %q, but the previous round set it to %q", key, was.Value, r.written)
		}
		if _, err := ask(&op.Set{Key: key, Value: []byte(value)}); err != nil {
			return err
		}
	}
	r.written = value
	if found := r.round.Load.Failures(); len(found) > 0 { // This includes unexpected replies since the checkers ran.
		return round.Violation(found)
	}
	return nil
}
