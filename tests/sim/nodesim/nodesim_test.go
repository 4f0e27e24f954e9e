package nodesim

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/tests/checker/history"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var (
	seedsFlag = flag.Int("seeds", 2, "number of seeds of TestNodes")
	fakeSeeds = flag.Int("fake-seeds", 48, "number of seeds of TestNodesOverFakeGroups")
	seedFlag  = flag.Uint64("seed", 0, "run only this seed")
)

// quickSeed is the first seed whose cluster has only three nodes.
const quickSeed = 2

// eachSeed makes the test parallel, and runs the seeds from 1 to n as parallel subtests. It runs only the first
// under -short, and only the seed of -seed if there is one. The quick suite runs only quickSeed.
func eachSeed(t *testing.T, n int, run func(t *testing.T, seed uint64)) {
	t.Parallel()
	first, last, test := uint64(1), uint64(n), t.Name()
	if testing.Short() {
		last = 1
	} else if longtest.Quick() {
		first, last = quickSeed, quickSeed
	}
	if *seedFlag > 0 {
		first, last = *seedFlag, *seedFlag
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			defer func() {
				if t.Failed() {
					t.Logf("to find an order of goroutines that fails: go run ./tests/replay -seeds 20 -run '%s$' ./tests/sim/nodesim -args -seed %d", test, seed)
				}
			}()
			run(t, seed)
		})
	}
}

// Registers, counters, locks, sequences, timestamps and transfers keep their guarantees through every fault.
func TestNodes(t *testing.T) {
	longtest.SkipIfShort(t)
	eachSeed(t, *seedsFlag, func(t *testing.T, seed uint64) {
		counts := checkMixed(t, seed, mixedRun{size: sizeOf(seed)})
		if err := errors.Join(counts.AtLeast(minimums), counts.AtLeast(minimumsOfRaft)); err != nil {
			t.Error(err)
		}
		if isDistant(seed) && counts["distant leaders"] == 0 {
			t.Error("vacuous run: no leader has found its followers distant")
		}
		t.Log(counts)
	})
}

// The same holds over fake groups, in many short runs.
func TestNodesOverFakeGroups(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	var mu sync.Mutex
	sums := workload.Counts{}
	t.Cleanup(func() {
		if err := sums.AtLeast(minimums); err != nil && *seedFlag == 0 {
			t.Error(err)
		}
		t.Log(sums)
	})
	eachSeed(t, *fakeSeeds, func(t *testing.T, seed uint64) {
		counts := checkMixed(t, seed, mixedRun{size: sizeOf(seed), fake: true, faults: 2})
		mu.Lock()
		defer mu.Unlock()
		sums.Add(counts)
	})
}

// sizeOf gives every fifth seed five nodes, beginning with the first.
func sizeOf(seed uint64) int {
	if seed%5 == 1 {
		return 5
	}
	return 3
}

// mixedRun describes a run of the mixed workload.
type mixedRun struct {
	size     int
	fake     bool                          // fake groups replace Raft
	together bool                          // see worldOptions
	faults   int                           // 0 for all
	wrap     func(*target) workload.Target // replaces each target; may be nil
}

// checkMixed runs and checks one seed, and returns its counters. It saves the history and the log of a failure.
func checkMixed(t *testing.T, seed uint64, r mixedRun) workload.Counts {
	w, err := r.simulate(t, seed)
	kept, dirErr := os.MkdirTemp("", fmt.Sprintf("kahuna-nodesim-%d-", seed))
	if dirErr != nil {
		t.Fatal(dirErr)
	}
	if found := w.check(kept); err != nil || len(found) > 0 || t.Failed() {
		t.Fatalf("%v\n%s\nhistory and log in %s (%v, %v)", err, workload.Summary(found), kept,
			w.load.Save(filepath.Join(kept, "history.txt")), os.WriteFile(filepath.Join(kept, "log.json"), w.log.Bytes(), 0o600))
	}
	if err := os.Remove(kept); err != nil {
		t.Error(err)
	}
	t.Attr("history", digestOf(w.load.Events()))
	counts := w.counts()
	counts.Add(coverage(w.load.Events()))
	return counts
}

// digestOf returns a hash of all calls with their times and results, by which tests/replay compares runs.
func digestOf(events []*history.Event) string {
	hash := sha256.New()
	for _, e := range events {
		fmt.Fprintln(hash, e)
	}
	return fmt.Sprintf("%d calls, %x", len(events), hash.Sum(nil))
}

// clientsOfEachKind is the number of clients that wait for the router's timeout, and also of those that give up
// after callTimeout. The latter keep the cluster busy while a node is cut off.
const (
	clientsOfEachKind = 3
	callTimeout       = 700 * time.Millisecond
)

// simulate runs one seed in a bubble, and returns the closed world.
func (r mixedRun) simulate(t *testing.T, seed uint64) (w *world, err error) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		o := worldOptions{size: r.size, together: r.together}
		if r.together {
			o.tune = applySlowly
		}
		if r.fake {
			o.groups = &fakegroup.Options{}
		}
		w = newWorld(t, dir, seed, o)
		defer w.close()
		for range clientsOfEachKind {
			w.startMixed(0, r.wrap)
			w.startMixed(callTimeout, r.wrap)
			if r.together {
				w.startBursts()
			}
		}
		time.Sleep(time.Second)
		plan := w.draw()
		err = w.injectWithEffect(plan[:cmp.Or(r.faults, len(plan))])
		if err == nil && r.together {
			err = w.awaitBundles()
		}
		w.load.Stop()
		w.late.drain()
		if err == nil {
			err = w.finish()
		}
	})
	return w, err
}

// startMixed starts a client of the mixed workload that also writes batches and reads at past timestamps.
func (w *world) startMixed(timeout time.Duration, wrap func(*target) workload.Target) {
	var plain []*target
	var targets []workload.Target
	for i := range w.size {
		t := w.target(i)
		t.timeout = timeout
		plain, targets = append(plain, t), append(targets, t)
		if wrap != nil {
			targets[i] = wrap(t)
		}
	}
	var past []op.Timestamp
	w.load.Go(w.load.NewClient(targets...), w.load.Pause, func(c *workload.Client) {
		t, key := plain[c.Rng.IntN(w.size)], c.Pick(w.load.Registers)
		switch n := c.Rng.IntN(100); {
		case n < 3:
			t.record(c, 0, &op.Set{Key: key, Value: c.Unique("v")}, &op.Set{Key: key, Value: c.Unique("v")})
		case n < 10:
			if len(past) == 0 || c.Rng.IntN(4) > 0 {
				at, end := t.Timestamps(1)
				if end != workload.Acked {
					return
				}
				past = append(past, at)
			}
			t.record(c, past[len(past)-1-c.Rng.IntN(min(len(past), 20))], &op.Get{Key: key})
		default:
			c.Mixed()
		}
	})
}

// finish waits until all locks are free, checks the stores, and reads the final state.
func (w *world) finish() (err error) {
	if err := await(recoverMax, func() error { return w.load.LocksFree(w.ask) }); err != nil {
		return err
	}
	w.WaitPlaced()
	for _, n := range w.Nodes {
		clustertest.AwaitIdle(w.t, n)
	}
	if err := await(catchUpMax, w.compare); err != nil {
		return err
	}
	if err := w.load.Finish(w.ask); err != nil {
		return err
	}
	w.versions, err = workload.Versions(w.ask, w.load.Registers)
	return err
}

// check returns the violations of the mixed workload. Each write with an unknown outcome can double the search
// for a linearization. If its value is in no final version, it has had no effect, so the checkers see a read
// without a reply in its place. That only makes them stricter.
func (w *world) check(dir string) []string {
	for _, e := range w.load.Events() {
		set, ok := e.Op.(*op.Set)
		if !ok || e.Known() || w.versions == nil {
			continue
		}
		if !slices.ContainsFunc(w.versions[string(set.Key)], func(v op.Item) bool { return bytes.Equal(v.Value, set.Value) }) {
			e.Op = &op.Get{Key: set.Key}
			defer func() { e.Op = set }()
		}
	}
	return w.load.Check(dir)
}

// catchUpMax bounds how long a replica may take to catch up. A lost snapshot stream times out after
// 30 seconds, and the same fault may lose the next one.
const catchUpMax = 90 * time.Second
