package nodesim

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"kahuna/internal/base/round"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/net/rpc"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
	"kahuna/tests/workload"
)

var roundSeeds = flag.Int("round-seeds", 3, "number of seeds of TestRounds")

const (
	roundPartitions = 4
	// raftBundle is the kind of raftgroup's bundles.
	raftBundle = 0x08
)

// bundleName names a message of package bundle for the counters. It returns "" for any other request.
func bundleName(request []byte) string {
	if len(request) < 2 || request[1] > 1 {
		return ""
	}
	name := [...]string{"bundles", "collect messages"}[request[1]]
	switch request[0] {
	case raftBundle:
		return name + " of appends"
	case byte(rpc.Bundle):
		return name + " of requests"
	}
	return ""
}

// gather moves all leaderships to the meta leader, as the planner would.
func (w *world) gather() {
	if leader := w.Leader(fsm.Meta); leader >= 0 {
		for _, r := range w.ranges() {
			w.transfer(r.ID, leader)
		}
	}
}

// awaitBundles continues a run until it has had enough bundles, because a partial response depends on chance.
func (w *world) awaitBundles() error {
	w.gather()
	return await(5*time.Minute, func() error {
		return w.load.Counts().AtLeast(workload.Counts{"bundles of appends": 100, "bundles of requests": 100, "collect messages of requests": 3})
	})
}

// applySlowly makes some entries miss their round and their bundle.
func applySlowly(_ int, cfg *node.Config) {
	cfg.OnChanges = func([]mvcc.Change) {
		if rand.N(30) == 0 {
			time.Sleep(rand.N(3 * round.Patience))
		}
	}
}

// The mixed workload keeps its guarantees while one node leads all partitions before each fault, and its bundles
// are lost, doubled, late or answered in part.
func TestRounds(t *testing.T) {
	longtest.SkipIfShort(t)
	eachSeed(t, *roundSeeds, func(t *testing.T, seed uint64) {
		counts := checkMixed(t, seed, mixedRun{size: sizeOf(seed), together: true, faults: 4})
		if err := counts.AtLeast(workload.Counts{"late bundles of appends": 2, "late bundles of requests": 2}); err != nil {
			t.Error(err)
		}
		t.Log(counts)
	})
}

// startBursts starts clients of the mixed workload that act at the same times through one node, so that they share bundles.
func (w *world) startBursts() {
	const period = 50 * time.Millisecond
	through := w.target(w.someNode())
	for range 3 {
		w.load.Go(w.load.NewClient(through), time.Millisecond, func(c *workload.Client) {
			time.Sleep(period - w.load.Now()%period)
			c.Mixed()
		})
	}
}
