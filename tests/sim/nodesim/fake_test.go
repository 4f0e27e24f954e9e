package nodesim

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/longtest"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var fakeSeeds = flag.Int("fake-seeds", 48, "how many seeds to run over fake groups, from 1 on")

// fakeFaults is how many faults come in one run over fake groups.
const fakeFaults = 2

// simulateFakes runs one seed in short, over groups that cost little: all above them is the program's own.
func simulateFakes(t *testing.T, seed uint64, o fakegroup.Options) run {
	o.Delay = 4 * time.Millisecond
	return simulateOver(t, seed, fakeFaults, nil, func() *fakegroup.Fabric { return fakegroup.New(seed, o) })
}

// TestNodesOverFakeGroups runs many seeds, on all processors.
func TestNodesOverFakeGroups(t *testing.T) {
	longtest.Mark(t)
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
	least := maps.Clone(floors)
	delete(least, "duplicated") // are messages of Raft only
	if err := sums.AtLeast(least); err != nil {
		t.Error(err)
	}
}

// fakeSeed runs and judges one seed. What a failed one has seen is kept.
func fakeSeed(t *testing.T, seed uint64) run {
	r := simulateFakes(t, seed, fakegroup.Options{})
	found := r.load.Check(t.TempDir())
	if r.err != nil || len(found) > 0 {
		path := filepath.Join(os.TempDir(), fmt.Sprintf("kahuna-nodesim-fake-%d.txt", seed))
		t.Errorf("seed %d: %v\n%s\nagain: go test ./tests/sim/nodesim -run TestNodesOverFakeGroups -seed %d -count 5\nhistory in %s (%v)", seed, r.err,
			workload.Summary(found), seed, path, r.load.Save(path))
	}
	return r
}

// A leader that answers reads by what it believes is found out. So the groups depose leaders that go on to believe, and the checkers see it.
//
// One run in thirteen does; which ones it are differs, so there are enough of them for all of them to fail never.
func TestFakeGroupsFindLocalReads(t *testing.T) {
	longtest.Mark(t)
	for seed := range uint64(250) {
		r := simulateFakes(t, seed+1, fakegroup.Options{LocalReads: true})
		if found := r.load.Check(t.TempDir()); r.err == nil && len(found) > 0 {
			t.Logf("seed %d: %s", seed+1, found[0])
			return
		}
	}
	t.Error("not caught")
}
