package listappend_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/tests/checker/listappend"
	"kahuna/tests/workload/clients"
	"kahuna/txn/coord"
)

// Concurrent transactions of all kinds (EXEC, optimistic, pessimistic) and plain operations on a node are strictly serializable,
// whatever the number of partitions, whether those on one partition are one log entry or not, and those over several run where their names
// are or on a snapshot.
func TestNodeIsStrictlySerializable(t *testing.T) {
	longtest.Mark(t)
	for _, way := range []struct {
		partitions int
		single     bool
		direct     bool
	}{{1, true, false}, {1, false, true}, {16, true, true}, {16, true, false}, {16, false, true}} {
		t.Run(fmt.Sprintf("%d partitions, single entry %v, direct %v", way.partitions, way.single, way.direct), func(t *testing.T) {
			dir, l := t.TempDir(), &clients.Load{}
			synctest.Test(t, func(t *testing.T) {
				n := clustertest.Open(t, clustertest.Config(dir, way.partitions))
				defer clustertest.Close(t, n)
				o := coord.DefaultOptions()
				o.SingleEntry, o.Direct, o.Left = way.single, way.direct, n.GC().AbandonedTransactions
				c := coord.New(n.Router(), o)
				defer c.Close()
				run(l, clients.Node{Router: n.Router(), Coord: c}, 8, 125)
				clustertest.Settled(t, n)
			})
			judge(t, l.Txns())
		})
	}
}

func run(l *clients.Load, n clients.Node, count, each int) {
	reach := func(f func(context.Context, clients.Node) error) listappend.Status {
		return clients.Ended(f(context.Background(), n))
	}
	var running sync.WaitGroup
	for c := range count {
		running.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(c), 7))
			for range each {
				l.Step(rng, reach)
			}
		})
	}
	running.Wait()
}

func judge(t *testing.T, txns []listappend.Txn) {
	v, committed := listappend.Check(txns), 0
	for i := range txns {
		if txns[i].Status == listappend.Committed {
			committed++
		}
	}
	for i, a := range v.Anomalies {
		if i == 10 {
			break
		}
		t.Errorf("%s: %s", a.Kind, a.Text)
	}
	if committed < len(txns)/2 || v.WW < 100 || v.WR < 100 || v.RW < 100 {
		t.Errorf("too little was done: %d of %d committed, %d ww, %d wr, %d rw", committed, len(txns), v.WW, v.WR, v.RW)
	}
	t.Logf("%d of %d committed, %d ww, %d wr, %d rw", committed, len(txns), v.WW, v.WR, v.RW)
}

// Money that is moved between accounts in all partitions is neither made nor lost, at any moment.
func TestBank(t *testing.T) {
	const accounts, total = 8, 800
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 4))
		defer clustertest.Close(t, n)
		o := coord.DefaultOptions()
		o.Left = n.GC().AbandonedTransactions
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
						time.Sleep(100 * time.Microsecond) // else time would stand still for the readers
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
					time.Sleep(50 * time.Microsecond) // else time would stand still for the movers, who wait after a conflict
				}
			})
		}
		movers.Wait()
		close(stop)
		readers.Wait()
		clustertest.Settled(t, n)
		if got := sum(n.Router().Do(ctx, gets)); got != total || moved.Load() < 100 {
			t.Errorf("sum %d after %d transfers and %d snapshots", got, moved.Load(), looked.Load())
		}
	})
}
