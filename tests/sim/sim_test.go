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

	"kahuna/internal/base/disktest"
	"kahuna/tests/workload"
)

var (
	seedsFlag = flag.Int("seeds", 3, "how many seeds to run, from 1 on")
	seedFlag  = flag.Uint64("seed", 0, "the one seed to run")
)

// runTime is how long faults go on at least, in virtual time.
const runTime = 30 * time.Second

// clientsPerRun is how many clients there are.
const clientsPerRun = 6

// run is what came of one seed.
type run struct {
	world  *world
	counts workload.Counts
	err    error // that the run itself met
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

// work lets clients work while faults come and go, and ends with all nodes up and healed.
func (w *world) work() {
	for range clientsPerRun {
		w.startClient()
	}
	defer w.load.Stop()
	time.Sleep(2 * time.Second) // time to see that it works at all
	n := &nemesis{w: w, rng: rand.New(rand.NewPCG(w.seed, 1))}
	n.run(runTime)
	n.start(w.nodes...)
	w.heal()
	time.Sleep(3 * time.Second)
}

// floors are what every run must have seen.
var floors = workload.Counts{
	"acked": 1000, "unknown": 5, "set": 100, "compare-and-set": 30, "compare-and-set failed": 5, "delete": 10, "get found": 100,
	"get not found": 5, "past found": 50, "Incr": 100, "SeqNext": 100, "next repeated": 10, "next repeated elsewhere": 2, "lock": 10,
	"lock refused": 10, "lock after expiry": 2, "lock seen": 2, "extend": 10, "release": 2,
	"kills": 5, "restarts": 1, "compactions": 4, "jumps": 3, "leader changes": 8, "clock failures": 1,
	"lost": 50, "answers lost": 1, "duplicated": 5, "delayed": 100, "log truncations": 4,
}

// floorsOfAll are what must have been seen in all runs together.
var floorsOfAll = workload.Counts{"installs": 4, "transfers": 1, "writes lost by a power cut": 1}

// floorsOfMany are what must have been seen in many runs: a stream breaks at a random place, which may be behind its end.
var floorsOfMany = workload.Counts{"streams cut": 3, "installs": 20}

const many = 10

// gate fails a run that did too little, or whose faults did not bite.
func (r *run) gate() error {
	w, c := r.world, r.world.net.Counters()
	for what, n := range map[string]int{"leader changes": int(w.leaders.Load()), "installs": int(w.installs.Load()),
		"log truncations": int(w.truncations.Load()), "clock failures": int(w.stamper.fails.Load()), "lost": c.Lost,
		"answers lost": c.AnswersLost, "duplicated": c.Duplicated, "delayed": c.Delayed, "streams cut": c.StreamsCut} {
		w.load.Count(what, n)
	}
	r.counts = coverage(w.load.Events())
	r.counts.Add(w.load.Counts())
	needed := maps.Clone(floors)
	for _, f := range faults {
		needed["fault: "+f.name] = 1
	}
	return r.counts.AtLeast(needed)
}

// TestSim runs seeds and judges each, a short run one.
func TestSim(t *testing.T) {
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
	if err := all.AtLeast(floorsOfAll); err != nil {
		t.Errorf("%d seeds: %v", to, err)
	}
	if err := all.AtLeast(floorsOfMany); err != nil && to >= many {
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
	if err := firstError(r.world.failure, func() error { return r.err }, check, r.gate); err != nil {
		r.keep(t, kept)
		t.Errorf("seed %d: %v\nagain: go test ./tests/sim -run TestSim -seed %d -count 5\nkept in %s", seed, err, seed, kept)
		return
	}
	t.Logf("seed %d: %v in %v, judged in %v: %s", seed, r.took.Round(time.Second), simulated.Round(time.Millisecond),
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

// keepDir is where what explains a failure is kept.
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
