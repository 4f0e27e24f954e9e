package nodesim

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/disktest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/tests/checker/listappend"
	"kahuna/tests/sim/fakegroup"
	"kahuna/tests/workload"
	lists "kahuna/tests/workload/clients"
)

var appendSeeds = flag.Int("append-seeds", 8, "how many seeds of transactions that append to lists to run over fake groups, from 1 on")

// appendFaults is how many faults come in one run.
const appendFaults = 3

// reach is how one client of the lists uses nodes: each call goes to any.
func (w *world) reach(rng *rand.Rand) lists.Reach {
	return func(f func(ctx context.Context, n lists.Node) error) listappend.Status {
		t := &target{w: w, i: rng.IntN(nodes)}
		end := t.call(func(ctx context.Context, in *instance) error {
			return f(ctx, lists.Node{Router: in.node.Router(), Coord: in.coord})
		})
		switch end {
		case workload.Answered:
			w.load.Count("answered by "+t.Name(), 1)
			return listappend.Committed
		case workload.Unknown:
			w.load.Count("unknown", 1)
			return listappend.Unknown
		}
		w.load.Count("denied", 1)
		return listappend.Aborted
	}
}

// append starts clients who append to lists and read them. stop ends them.
func (w *world) append(l *lists.Load, seed uint64) (stop func()) {
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	for c := range uint64(clientsOfLists) {
		running.Go(func() {
			rng := rand.New(rand.NewPCG(seed, 100+c))
			reach := w.reach(rng)
			for ctx.Err() == nil {
				l.Step(rng, reach)
				time.Sleep(time.Duration(rng.IntN(20)) * time.Millisecond)
			}
		})
	}
	return func() { cancel(); running.Wait() }
}

const clientsOfLists = 8

// Transactions of all kinds, with plain writes between them, are strictly serializable whatever happens to nodes and leaders, while
// partitions are split and merged, and nothing of them is left behind.
func TestAppendsOverFakeGroups(t *testing.T) {
	for seed := uint64(1); seed <= uint64(*appendSeeds); seed++ {
		if *seedFlag > 0 && *seedFlag != seed {
			continue
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			appendsOf(t, seed)
		})
	}
}

func appendsOf(t *testing.T, seed uint64) {
	dir, l := disktest.Dir(t), &lists.Load{}
	var counts map[string]int
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, dir, seed, fakegroup.New(seed, fakegroup.Options{Delay: 4 * time.Millisecond}))
		defer w.close()
		stop := w.append(l, seed)
		time.Sleep(time.Second)
		err := w.torment(appendFaults)
		stop()
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range w.Nodes {
			clustertest.Settled(t, n)
		}
		if err := l.Finish(t.Context(), lists.Node{Router: w.Nodes[0].Router(), Coord: w.instance(0).coord}); err != nil {
			t.Error(err)
		}
		counts = w.load.Counts()
	})
	v := listappend.Check(l.Txns())
	for _, a := range v.Anomalies[:min(len(v.Anomalies), 10)] {
		t.Errorf("seed %d: %s: %s", seed, a.Kind, a.Text)
	}
	if v.WW < 20 || v.WR < 20 || v.RW < 20 {
		t.Errorf("seed %d: too little was done: %d ww, %d wr, %d rw", seed, v.WW, v.WR, v.RW)
	}
	t.Logf("seed %d: %d transactions, %d ww, %d wr, %d rw; %s", seed, len(l.Txns()), v.WW, v.WR, v.RW, workload.Text(counts))
}
