package nodesim

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/state/fsm"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
)

var contentionSeeds = flag.Int("contention-seeds", 4, "number of seeds of TestContention; -short runs the first")

const (
	// A run begins with one writer, so that most pipelines commit whole. The contenders join it after
	// calmTxns pipelined transactions, and the faults begin after contendedTxns more.
	observers     = 8
	contenders    = 10
	calmTxns      = 600
	contendedTxns = 400
	// lateReads and applyPause make reads run between two writes of a batch.
	lateReads  = 20 * time.Millisecond
	applyPause = time.Millisecond
)

// Pipelines, MULTI, scripts and interactive transactions that contend for a few keys, over RESP sessions
// on all nodes, are strictly serializable and keep the order of each connection while nodes are killed.
func TestContention(t *testing.T) {
	longtest.SkipIfQuick(t)
	eachSeed(t, *contentionSeeds, func(t *testing.T, seed uint64) {
		load, found := contend(t, seed)
		if len(found) > 0 {
			t.Error(workload.Summary(found))
		}
		least := workload.Counts{"dependencies ww": 200, "dependencies wr": 200, "dependencies rw": 200, "pipelined plain": 50,
			"pipelined exec": 50, "pipelined script": 50, "single exec": 10, "single script": 10, "single pessimistic": 3,
			"acked by n0": 50, "acked by n1": 50, "acked by n2": 50}
		if err := load.Counts().AtLeast(least); err != nil {
			t.Error(err)
		}
		t.Log(load.Counts())
	})
}

// contend runs one seed, and returns the violations. Odd seeds pause the state machines within their
// batches. They merge no partitions, because a merge holds a mutex during a batch, and virtual time
// stands still while a goroutine waits for a mutex. Every fourth seed gives the coordinators wrong hints.
func contend(t *testing.T, seed uint64) (load *workload.Workload, found []string) {
	dir := disktest.Dir(t)
	var appends *workload.Appends
	synctest.Test(t, func(t *testing.T) {
		o := worldOptions{groups: &fakegroup.Options{LateReads: lateReads}, sessions: true}
		if seed%2 == 1 {
			o.tune = pauseInBatches
		}
		if seed%4 == 0 {
			o.invertHint = func() bool { return rand.N(8) == 0 }
		}
		w := newWorld(t, dir, seed, o)
		defer w.close()
		load, appends = w.load, workload.NewAppends(w.load)
		load.Run(1, w.conns, appends.Pipeline)
		load.Run(observers, w.conns, appends.Observe)
		err := w.awaitPipelined(calmTxns)
		load.Run(contenders, w.conns, appends.Contend)
		err = cmp.Or(err, w.awaitPipelined(calmTxns+contendedTxns))
		others := slices.DeleteFunc(w.draw(), func(f fault) bool { return f.kind == mergeFault && seed%2 == 1 })
		for _, f := range []fault{w.draw(processFault)[0], others[0]} {
			if err == nil {
				err = w.inject(f)
			}
		}
		load.Stop()
		w.late.drain()
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range w.Nodes {
			clustertest.AwaitIdle(t, n)
		}
		c := load.NewClient(w.conns()...)
		defer c.Close()
		if err := await(2*recoverMax, func() error { return appends.Finish(c) }); err != nil {
			t.Error(err)
		}
	})
	return load, append(appends.Check(), load.Failures()...)
}

// awaitPipelined waits until n transactions of pipelines are acknowledged.
func (w *world) awaitPipelined(n int) error {
	return await(10*time.Minute, func() error {
		if seen := w.load.Seen("pipelined plain") + w.load.Seen("pipelined exec") + w.load.Seen("pipelined script"); seen < n {
			return fmt.Errorf("only %d of %d pipelined transactions were acknowledged", seen, n)
		}
		return nil
	})
}

// pauseInBatches makes a node's state machines sleep after each write to their caches. A batch otherwise
// takes no virtual time, so almost no read would see its intermediate states.
func pauseInBatches(_ int, cfg *node.Config) {
	cfg.Partition.Caches = fsm.NewCaches(0, 0)
	cfg.Partition.Caches.AfterWrite = func() { time.Sleep(applyPause) }
}
