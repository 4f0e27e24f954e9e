package nodesim

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/tests/checker"
	"kahuna/tests/checker/history"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var fakeSeeds = flag.Int("fake-seeds", 48, "number of seeds of TestNodesOverFakeGroups")

// fakeFaults is the number of faults in one run over fake groups.
const fakeFaults = 2

// simulateFakes runs a short simulation with fake Raft groups under the product's code.
func simulateFakes(t *testing.T, seed uint64, o fakegroup.Options) run {
	o.Delay = 4 * time.Millisecond
	return simulateOver(t, seed, fakeFaults, nil, func() *fakegroup.Fabric { return fakegroup.New(seed, o) })
}

// TestNodesOverFakeGroups runs many seeds in parallel.
func TestNodesOverFakeGroups(t *testing.T) {
	longtest.SkipIfShort(t)
	if *seedFlag > 0 {
		fakeSeed(t, *seedFlag)
		return
	}
	var mu sync.Mutex
	sums, checked := workload.Counts{}, 0
	t.Run("seed", func(t *testing.T) {
		for seed := range uint64(*fakeSeeds) {
			t.Run(fmt.Sprint(seed+1), func(t *testing.T) {
				t.Parallel()
				r := fakeSeed(t, seed+1)
				mu.Lock()
				defer mu.Unlock()
				checked += r.load.Checked()
				sums.Add(r.load.Counts())
			})
		}
	})
	t.Logf("%d seeds: %d operations checked: %s", *fakeSeeds, checked, sums)
	least := maps.Clone(minimums)
	delete(least, "duplicated") // only Raft messages are duplicated
	if err := sums.AtLeast(least); err != nil {
		t.Error(err)
	}
}

// fakeSeed runs and checks one seed. It saves the history of a failure.
func fakeSeed(t *testing.T, seed uint64) run {
	r := simulateFakes(t, seed, fakegroup.Options{})
	found := r.load.Check(t.TempDir())
	if r.err != nil || len(found) > 0 {
		path := filepath.Join(os.TempDir(), fmt.Sprintf("kahuna-nodesim-fake-%d.txt", seed))
		t.Errorf("seed %d: %v\n%s\nto repeat: go test ./tests/sim/nodesim -run TestNodesOverFakeGroups -seed %d -count 5\nhistory in %s (%v)", seed, r.err,
			workload.Summary(found), seed, path, r.load.Save(path))
	}
	return r
}

// The checkers catch a leader that serves reads without confirming its leadership. This also shows
// that the fake groups depose leaders without telling them.
func TestFakeGroupsFindLocalReads(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range uint64(60) { // The old leader learns of its successor after a random time.
		var load *workload.Workload
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, dir, seed+1, fakegroup.New(seed+1, fakegroup.Options{Delay: 4 * time.Millisecond, LocalReads: true}))
			defer w.close()
			load = w.load
			do := func(node int, o op.Op) {
				target := w.target(node)
				e := &history.Event{Client: node, Node: target.Name(), Op: o, Call: load.Now()}
				res, end := target.Do(o)
				load.Record(e, res, end)
				time.Sleep(time.Millisecond)
			}
			key := load.Registers[0]
			do(0, clustertest.Set(key, "old"))
			deposed := w.AwaitLeader(w.Nodes[0].Router().Partition(op.Key([]byte(key))))
			w.isolate(deposed)
			defer w.Net.Heal()
			defer w.fabric.Heal()
			time.Sleep(100 * time.Millisecond) // an election
			do((deposed+1)%nodes, clustertest.Set(key, "new"))
			do(deposed, clustertest.Get(key))
		})
		if found := checker.Registers(load.Events(), checker.SearchMax, filepath.Join(t.TempDir(), "register.html")); len(found) > 0 {
			t.Logf("seed %d: %s", seed+1, found[0])
			return
		}
	}
	t.Error("not caught")
}
