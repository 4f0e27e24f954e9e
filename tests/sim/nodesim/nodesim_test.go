package nodesim

import (
	"flag"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var (
	seedsFlag = flag.Int("seeds", 1, "number of seeds to run, starting at 1")
	seedFlag  = flag.Uint64("seed", 0, "run only this seed")
)

const clients = 6

// run is the result of one seed.
type run struct {
	load *workload.Workload
	err  error
}

// simulate runs one seed over Raft in a bubble, with faultsMax faults. If wrap is not nil, it
// replaces each target.
func simulate(t *testing.T, seed uint64, faultsMax int, wrap func(*target) workload.Target) run {
	return simulateOver(t, seed, faultsMax, wrap, func() *fakegroup.Fabric { return nil })
}

func simulateOver(t *testing.T, seed uint64, faultsMax int, wrap func(*target) workload.Target, groups func() *fakegroup.Fabric) (r run) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, dir, seed, groups())
		defer w.close()
		r.load = w.load
		w.load.Run(clients, func() []workload.Target { return w.targets(wrap) }, (*workload.Client).Mixed)
		time.Sleep(time.Second)
		r.err = w.injectFaults(faultsMax)
		w.load.Stop()
		w.late.drain()
		if r.err == nil {
			r.err = w.finish()
		}
		w.countNet()
	})
	return r
}

// finish waits until all locks are free, checks the stores, and reads the final state.
func (w *world) finish() error {
	if err := await(recoverMax, func() error { return w.load.LocksFree(w.ask) }); err != nil {
		return err
	}
	w.WaitPlaced()
	for _, n := range w.Nodes {
		clustertest.AwaitIdle(w.t, n)
	}
	if err := w.converge(); err != nil {
		return err
	}
	return w.load.Finish(w.ask)
}

func (w *world) countNet() {
	c := w.Net.Counters()
	for what, n := range map[string]int{"lost": c.Lost, "answers lost": c.AnswersLost, "duplicated": c.Duplicated, "delayed": c.Delayed} {
		w.load.Count(what, n)
	}
}

// minimums is what all seeds together must have exercised.
var minimums = workload.Counts{"leader changes": 4, "Set": 100, "Get": 100, "Incr": 50, "LockAcquire": 20, "SeqNext": 50, "timestamps": 50,
	"transfers": 20, "account reads": 20, "rejected": 1, "splits": 1, "merges": 1, "unknown": 1, "lost": 50, "answers lost": 1, "duplicated": 5, "delayed": 100,
	"late requests": 100, "late requests, first copy": 10, "late waits": 5, "acked by n0": 100, "acked by n1": 100, "acked by n2": 100}

func TestNodes(t *testing.T) {
	longtest.SkipInInnerLoop(t)
	from, to := uint64(1), uint64(*seedsFlag)
	if *seedFlag > 0 {
		from, to = *seedFlag, *seedFlag
	}
	seen := workload.Counts{}
	for seed := from; seed <= to && !t.Failed(); seed++ {
		began := time.Now()
		r := simulate(t, seed, len(faults), nil)
		took := time.Since(began)
		kept := filepath.Join(os.TempDir(), "kahuna-nodesim")
		if err := os.MkdirAll(kept, 0o700); err != nil {
			t.Fatal(err)
		}
		found := r.load.Check(kept)
		if r.err != nil || len(found) > 0 {
			path := filepath.Join(kept, "history.txt")
			t.Errorf("seed %d: %v\n%s\nto repeat: go test ./tests/sim/nodesim -run TestNodes -seed %d -count 5\nhistory in %s (%v)", seed, r.err,
				workload.Summary(found), seed, path, r.load.Save(path))
			return
		}
		_ = os.Remove(kept) // empty unless an earlier run failed
		seen.Add(r.load.Counts())
		t.Logf("seed %d, %v: %d operations checked: %s", seed, took.Round(time.Millisecond), r.load.Checked(), r.load.Counts())
	}
	if err := seen.AtLeast(minimums); err != nil {
		t.Error(err)
	}
}
