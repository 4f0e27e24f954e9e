package nodesim

import (
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var appendSeeds = flag.Int("append-seeds", 8, "number of seeds of TestAppendsOverFakeGroups")

// appendFaults is the number of faults in one run.
const appendFaults = 3

const clientsOfLists = 8

// Transactions of every mode, mixed with plain writes, stay strictly serializable through node
// failures, leader changes, splits and merges, and leave nothing behind.
func TestAppendsOverFakeGroups(t *testing.T) {
	longtest.SkipIfShort(t)
	eachSeed(t, *appendSeeds, appendsOf)
}

func appendsOf(t *testing.T, seed uint64) {
	dir := disktest.Dir(t)
	var load *workload.Workload
	var appends *workload.Appends
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, dir, seed, worldOptions{groups: &fakegroup.Options{}})
		defer w.close()
		load, appends = w.load, workload.NewAppends(w.load)
		load.Run(clientsOfLists, w.targets, appends.Step)
		time.Sleep(time.Second)
		err := w.injectEach(w.draw()[:appendFaults])
		if err == nil { // Faults and held-back requests can leave the clients little time.
			err = await(10*time.Minute, func() error { return load.Counts().AtLeast(workload.Counts{"append exec": 40}) })
		}
		load.Stop()
		w.late.drain()
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range w.Nodes {
			clustertest.AwaitIdle(t, n)
		}
		c := load.NewClient(w.targets()...)
		if err := await(2*recoverMax, func() error { return appends.Finish(c) }); err != nil {
			t.Error(err)
		}
	})
	if found := append(appends.Check(), load.Failures()...); len(found) > 0 {
		t.Errorf("seed %d: %s", seed, workload.Summary(found))
	}
	if err := load.Counts().AtLeast(workload.Counts{"dependencies ww": 20, "dependencies wr": 20, "dependencies rw": 20}); err != nil {
		t.Errorf("seed %d: %v", seed, err)
	}
	t.Logf("seed %d: %s", seed, load.Counts())
}
