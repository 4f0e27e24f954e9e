package coord_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/txn/coord"
)

// TestCost measures messages, log entries and latency on three nodes. Each message takes 100 us and
// nothing else takes time, so the result does not depend on the machine. Run it with: go test
// ./txn/coord -run TestCost -v
func TestCost(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	if !testing.Verbose() {
		t.Skip("with -v only")
	}
	for _, partitions := range []int{1, 2} {
		t.Run(fmt.Sprint("partitions=", partitions), func(t *testing.T) { testCost(t, partitions) })
	}
}

func testCost(t *testing.T, partitions int) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, dir, 3, partitions)
		defer c.Close()
		var coords []*coord.Coordinator
		for _, n := range c.Nodes {
			co := coord.New(n.Router(), coord.DefaultOptions())
			defer co.Close()
			coords = append(coords, co)
		}
		names := [2][][]byte{}
		router := c.Nodes[0].Router()
		for i := 0; len(names[0]) < 2000 || len(names[1]) < 2000; i++ {
			k := []byte(fmt.Sprint("k", i))
			p := i % 2
			if partitions == 2 {
				p = int(router.Partition(op.Name{Space: op.SpaceKey, Key: k}) % 2)
			}
			names[p] = append(names[p], k)
		}
		set := func(p int) op.Op {
			return &op.Set{Key: names[p][rand.IntN(2000)], Value: make([]byte, 128)}
		}
		atomically := func(ps ...int) func(int) error {
			return func(i int) error {
				var ops []op.Op
				for _, p := range ps {
					ops = append(ops, set(p))
				}
				_, _, err := coords[i%3].Atomic(t.Context(), ops, nil)
				return err
			}
		}
		pass := func(i int) error { // waits for the lock that all share, and passes it on
			owner := []byte(fmt.Sprint(i))
			out := c.Nodes[i%3].Waits().Wait(t.Context(), &op.LockAcquire{Name: []byte("hot"), Owner: owner, TTLMilli: 60_000})
			if out.Err != nil || !out.Done {
				return fmt.Errorf("%+v", out)
			}
			return c.Nodes[i%3].Router().Do(t.Context(), []op.Op{&op.LockRelease{Name: []byte("hot"), Owner: owner}})[0].Err
		}
		for _, w := range []struct {
			name    string
			clients int
			do      func(i int) error
		}{
			{"SET", 1, func(i int) error { return c.Nodes[i%3].Router().Do(t.Context(), []op.Op{set(i / 3 % 2)})[0].Err }},
			{"SET", 48, func(i int) error { return c.Nodes[i%3].Router().Do(t.Context(), []op.Op{set(i / 3 % 2)})[0].Err }},
			{"two keys, two partitions", 1, atomically(0, 1)},
			{"two keys, two partitions", 48, atomically(0, 1)},
			{"a lock passed on", 48, pass},
		} {
			c.Net.SetFaults(simnet.Faults{})
			time.Sleep(3 * time.Second)
			before, entries, writes := c.Net.Counters(), uint64(0), uint64(0)
			count := func() (e, ops uint64) {
				for _, n := range c.Nodes {
					for _, id := range []uint32{1, 2} {
						if r := n.Replica(id); r != nil {
							o, _, x := r.Stats()
							e, ops = e+x, ops+o
						}
					}
				}
				return e, ops
			}
			entries, writes = count()
			began := time.Now()
			var done, next atomic.Int64
			var wg sync.WaitGroup
			var spent atomic.Int64
			for range w.clients {
				wg.Go(func() {
					for {
						i := next.Add(1)
						if i > 40*int64(w.clients) {
							return
						}
						at := time.Now()
						if err := w.do(int(i)); err != nil {
							t.Error(err)
						}
						spent.Add(int64(time.Since(at)))
						done.Add(1)
					}
				})
			}
			wg.Wait()
			took := time.Since(began)
			time.Sleep(20 * time.Millisecond)
			e, o := count()
			n := float64(done.Load())
			t.Logf("%s, %d clients: %.2f messages, %.2f entries, %.2f operations each; %v each, %.0f/s", w.name, w.clients,
				float64(c.Net.Counters().Calls-before.Calls)/n, float64(e-entries)/n, float64(o-writes)/n, time.Duration(spent.Load())/time.Duration(done.Load()), n/took.Seconds())
		}
	})
}
