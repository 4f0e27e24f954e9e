package sim

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/tests/workload"
)

var (
	seedsFlag = flag.Int("seeds", 3, "number of seeds to run, starting at 1")
	seedFlag  = flag.Uint64("seed", 0, "run only this seed")
)

// runTime is the minimum virtual time for which faults are injected.
const runTime = 30 * time.Second

const clientsPerRun = 6

// run is the result of one seed.
type run struct {
	world  *world
	counts workload.Counts
	err    error // failure of the run itself
	took   time.Duration
}

// simulate runs one seed in a bubble.
func simulate(t *testing.T, seed uint64, dir string) (r run) {
	synctest.Test(t, func(*testing.T) {
		size := 3
		if seed%3 == 0 {
			size = 5
		}
		w, err := newWorld(seed, dir, size, timing)
		r.world = w
		defer w.close()
		if err != nil {
			r.err = err
			return
		}
		w.heal()
		w.work()
		if r.err = w.failure(); r.err == nil {
			r.err = w.finish()
		}
		r.took = time.Since(w.began)
	})
	return r
}

// work runs the clients under faults and leaves all nodes running and healed.
func (w *world) work() {
	for range clientsPerRun {
		w.startClient()
	}
	defer w.load.Stop()
	time.Sleep(2 * time.Second) // start without faults
	n := &nemesis{w: w, rng: rand.New(rand.NewPCG(w.seed, 1))}
	n.run(runTime)
	n.start(w.nodes...)
	w.heal()
	time.Sleep(3 * time.Second)
}

// minimums is what every run must have exercised.
var minimums = workload.Counts{
	"acked": 1000, "unknown": 5, "set": 100, "compare-and-set": 30, "compare-and-set failed": 5, "delete": 10, "get found": 100,
	"get not found": 5, "past found": 50, "Incr": 100, "SeqNext": 100, "next repeated": 10, "next repeated elsewhere": 2, "lock": 10,
	"lock refused": 10, "lock after expiry": 2, "lock seen": 2, "extend": 10, "release": 2,
	"kills": 5, "restarts": 1, "compactions": 4, "jumps": 3, "leader changes": 8, "clock failures": 1,
	"lost": 50, "answers lost": 1, "duplicated": 5, "delayed": 100, "log truncations": 4,
}

// minimumsOfAll is what all runs together must have exercised.
var minimumsOfAll = workload.Counts{"installs": 4, "transfers": 1, "writes lost by a power cut": 1}

// minimumsOfMany applies only to many runs, because a stream is cut at a random offset that may be
// past its end.
var minimumsOfMany = workload.Counts{"streams cut": 3, "installs": 20}

const many = 10

// checkCoverage fails a vacuous run.
func (r *run) checkCoverage() error {
	w, c := r.world, r.world.net.Counters()
	for what, n := range map[string]int{"leader changes": int(w.leaders.Load()), "installs": int(w.installs.Load()),
		"log truncations": int(w.truncations.Load()), "clock failures": int(w.oracle.fails.Load()), "lost": c.Lost,
		"answers lost": c.AnswersLost, "duplicated": c.Duplicated, "delayed": c.Delayed, "streams cut": c.StreamsCut} {
		w.load.Count(what, n)
	}
	r.counts = coverage(w.load.Events())
	r.counts.Add(w.load.Counts())
	needed := maps.Clone(minimums)
	for _, f := range faults {
		needed["fault: "+f.name] = 1
	}
	return r.counts.AtLeast(needed)
}

// TestSim runs and checks several seeds, or one with -short.
func TestSim(t *testing.T) {
	longtest.SkipInInnerLoop(t)
	from, to, one := uint64(1), uint64(*seedsFlag), *seedFlag
	if one == 0 && testing.Short() {
		one = 1
	}
	if one > 0 {
		from, to = one, one
	}
	all := workload.Counts{}
	for seed := from; seed <= to && !t.Failed(); seed++ {
		testSeed(t, seed, all)
	}
	if one > 0 || t.Failed() {
		return
	}
	if err := all.AtLeast(minimumsOfAll); err != nil {
		t.Errorf("%d seeds: %v", to, err)
	}
	if err := all.AtLeast(minimumsOfMany); err != nil && to >= many {
		t.Errorf("%d seeds: %v", to, err)
	}
	t.Logf("%d seeds: %s", to, all)
}

func testSeed(t *testing.T, seed uint64, all workload.Counts) {
	began := time.Now()
	r := simulate(t, seed, disktest.Dir(t))
	simulated := time.Since(began)
	kept := keepDir(seed)
	check := func() error {
		if found := r.world.load.Check(kept); len(found) > 0 {
			return errors.New(workload.Summary(found))
		}
		return nil
	}
	if err := firstError(r.world.failure, func() error { return r.err }, check, r.checkCoverage); err != nil {
		r.keep(t, kept)
		t.Errorf("seed %d: %v\nto repeat: go test ./tests/sim -run TestSim -seed %d -count 5\nkept in %s", seed, err, seed, kept)
		return
	}
	t.Logf("seed %d: %v in %v, checked in %v: %s", seed, r.took.Round(time.Second), simulated.Round(time.Millisecond),
		(time.Since(began) - simulated).Round(time.Millisecond), r.counts)
	all.Add(r.counts)
	if err := os.RemoveAll(kept); err != nil {
		t.Error(err)
	}
}

func firstError(checks ...func() error) error {
	for _, c := range checks {
		if err := c(); err != nil {
			return err
		}
	}
	return nil
}

// keepDir returns a directory for the artifacts of a failure.
func keepDir(seed uint64) string {
	dir, err := os.MkdirTemp("", fmt.Sprintf("kahuna-sim-%d-", seed))
	if err != nil {
		return os.TempDir()
	}
	return dir
}

func (r *run) keep(t *testing.T, dir string) {
	if err := r.world.load.Save(filepath.Join(dir, "history.txt")); err != nil {
		t.Error(err)
	}
	if err := r.world.ring.save(filepath.Join(dir, "log.json")); err != nil {
		t.Error(err)
	}
}
