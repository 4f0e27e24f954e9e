package nodesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/tests/workload"
	"kahuna/txn/coord"
)

// Concurrent transactions of every mode and plain operations on one node are strictly serializable,
// for each partition count and each setting of the coordinator's fast paths.
func TestNodeIsStrictlySerializable(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, way := range []struct {
		partitions int
		single     bool
		direct     bool
	}{{1, true, false}, {1, false, true}, {16, true, true}, {16, true, false}, {16, false, true}} {
		t.Run(fmt.Sprintf("%d partitions, single entry %v, direct %v", way.partitions, way.single, way.direct), func(t *testing.T) {
			if !way.single || !way.direct {
				longtest.SkipIfQuick(t)
			}
			t.Parallel()
			dir := t.TempDir()
			var load *workload.Workload
			var appends *workload.Appends
			synctest.Test(t, func(t *testing.T) {
				n := clustertest.Open(t, clustertest.Config(dir, way.partitions))
				defer clustertest.Close(t, n)
				o := coord.DefaultOptions()
				o.SingleEntry, o.Direct, o.Abandoned = way.single, way.direct, n.GC().AbandonedTransactions
				c := coord.New(n.Router(), o)
				defer c.Close()
				load = workload.New("", 7)
				appends = runAppends(load, n.Router(), c)
				clustertest.AwaitIdle(t, n)
			})
			checkAppends(t, load, appends)
		})
	}
}

// runAppends runs 1,000 transactions from eight clients that never pause.
func runAppends(load *workload.Workload, r *router.Router, c *coord.Coordinator) *workload.Appends {
	node := workload.Local{NodeName: "n0", Call: func(f workload.LocalFunc) workload.Outcome {
		switch err := f(context.Background(), r, c); {
		case err == nil:
			return workload.Acked
		case errors.Is(err, router.ErrUncertain):
			return workload.Unknown
		}
		return workload.Rejected
	}}
	appends := workload.NewAppends(load)
	var running sync.WaitGroup
	for range 8 {
		client := load.NewClient(node)
		running.Go(func() {
			for range 125 {
				appends.Step(client)
			}
		})
	}
	running.Wait()
	return appends
}

func checkAppends(t *testing.T, load *workload.Workload, appends *workload.Appends) {
	if found := append(appends.Check(), load.Failures()...); len(found) > 0 {
		t.Error(workload.Summary(found))
	}
	least := workload.Counts{"acked by n0": len(appends.Txns()) / 2, "dependencies ww": 100, "dependencies wr": 100, "dependencies rw": 100}
	if err := load.Counts().AtLeast(least); err != nil {
		t.Error(err)
	}
	t.Log(load.Counts())
}

// Transfers between accounts on all partitions preserve the total in every snapshot.
func TestBank(t *testing.T) {
	longtest.SkipIfShort(t)
	const accounts, total = 8, 800
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 4))
		defer clustertest.Close(t, n)
		o := coord.DefaultOptions()
		o.Abandoned = n.GC().AbandonedTransactions
		c := coord.New(n.Router(), o)
		defer c.Close()
		ctx := context.Background()
		var gets []op.Op
		for i := range accounts {
			key := fmt.Appendf(nil, "account%d", i)
			gets = append(gets, &op.Get{Key: key})
			n.Router().Do(ctx, []op.Op{&op.Set{Key: key, Value: []byte("100")}})
		}
		sum := func(out []op.Outcome) (all int64) {
			for i := range out {
				v, err := strconv.ParseInt(string(out[i].Value), 10, 64)
				if err != nil || out[i].Err != nil {
					t.Errorf("%+v", out[i])
				}
				all += v
			}
			return all
		}
		var movers, readers sync.WaitGroup
		var moved, looked atomic.Int64
		stop := make(chan struct{})
		for m := range 6 {
			movers.Go(func() {
				rng := rand.New(rand.NewPCG(uint64(m), 3))
				for i := 0; i < 60 || looked.Load() < 30 && !t.Failed(); i++ {
					if i >= 60 {
						time.Sleep(100 * time.Microsecond) // lets virtual time advance for the readers
					}
					from, to, much := rng.IntN(accounts), rng.IntN(accounts), rng.Int64N(20)
					ops := []op.Op{&op.Incr{Key: fmt.Appendf(nil, "account%d", from), Delta: -much}, &op.Incr{Key: fmt.Appendf(nil, "account%d", to), Delta: much}}
					if _, _, err := c.Atomic(ctx, ops, nil); err == nil {
						moved.Add(1)
					}
				}
			})
		}
		for range 2 {
			readers.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
					}
					snap, at, err := c.Snapshot(ctx, 0)
					if err != nil {
						t.Error(err)
						return
					}
					if got := sum(snap.Do(ctx, gets)); got != total {
						t.Errorf("the sum at %d is %d", at, got)
					}
					looked.Add(1)
					time.Sleep(50 * time.Microsecond) // lets virtual time advance for writers that back off
				}
			})
		}
		movers.Wait()
		close(stop)
		readers.Wait()
		clustertest.AwaitIdle(t, n)
		if got := sum(n.Router().Do(ctx, gets)); got != total || moved.Load() < 100 {
			t.Errorf("sum %d after %d transfers and %d snapshots", got, moved.Load(), looked.Load())
		}
	})
}
