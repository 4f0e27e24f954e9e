package cluster

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/chaos/round"
	"kahuna/tests/framework"
	"kahuna/tests/framework/nemesis"
	"kahuna/tests/framework/wire"
)

var (
	growthFlag        = flag.Duration("growth", 0, "how long the cluster of TestGrowth may take to spread its load; 0 skips the test")
	growthLeadersFlag = flag.Int("growth-leaders", 7, "how many nodes must lead a partition in TestGrowth")
	growthMergedFlag  = flag.Int("growth-merged", 1, "to how many partitions the cluster of TestGrowth must merge")
	growthMergeFlag   = flag.Duration("growth-merge-after", 20*time.Second, "merge-after-ms in TestGrowth")
)

const (
	growthNodes   = 9
	growthClients = 450
	// growthPause is the longest pause of a checker's client. It keeps their own load far from saturating a node.
	growthPause = 2 * time.Second
	// growthSplitBytes is far above the size of the load's history, which would otherwise prevent the last merges.
	growthSplitBytes = int64(64 << 30)
	// growthRest is how long the load continues after the last split. It leaves time for a split too many.
	growthRest = 90 * time.Second
)

// TestGrowth adds six nodes to a saturated cluster of three that has one core for each node. The
// cluster must spread the load by itself, and merge again after the load has gone. The basic workloads run all
// the time. No write of the load may fail, no partitions may merge while it lasts, and there may never be more
// partitions than nodes.
func TestGrowth(t *testing.T) {
	if *growthFlag == 0 {
		t.Skip("long test; run it with -growth 15m")
	}
	t.Setenv("GOMAXPROCS", "1")
	o := framework.ClusterConfig{Nodes: 3, Spare: growthNodes - 3,
		Args: []string{"--merge-after-ms", fmt.Sprint(growthMergeFlag.Milliseconds()), "--split-bytes", fmt.Sprint(growthSplitBytes)}}
	rng, seed := newRand(t)
	n := &nemesis.Nemesis{Cluster: launchWith(t, o), Rng: rng, Replication: 3}
	g := &growth{Cluster: n.Cluster, test: t, began: time.Now(), load: startRoutedWrites(n.Cluster)}
	defer g.load.stop()
	for i := o.Nodes; i < growthNodes; i++ {
		if err := n.Start(i); err != nil {
			t.Fatal(err)
		}
	}
	if err := n.Await(framework.PlaceMax, n.Placed); err != nil {
		t.Fatal(err, n.Logs())
	}
	r := round.New(n, "g.", seed)
	r.Load.Pause = growthPause
	r.StartBasic()
	runRound(t, r, nemesis.Fault{Name: "growth", Begin: func(*nemesis.Nemesis) ([]int, bool, error) {
		if err := g.spread(); err != nil {
			return nil, false, err
		}
		// Each of up to eight merges may have to wait for the previous one and for its cooldown.
		return nil, false, g.merge(growthNodes * (*growthMergeFlag + 2*time.Minute))
	}})
}

// growth follows the layout of a cluster under load.
type growth struct {
	*framework.Cluster
	test   *testing.T
	began  time.Time
	load   *routedWrites
	logged string
}

// layout returns the number of partitions, and of the nodes that lead one. It logs each change.
func (g *growth) layout() (partitions, leaders int, err error) {
	time.Sleep(time.Second) // The polls must not add to the load.
	list, err := g.Do(0, 10*time.Second, "PARTITION", "LIST")
	if err != nil {
		return 0, 0, err
	}
	led := g.Leaders()
	delete(led, metaGroup)
	partitions, leaders = len(list.Parts)-1, len(slices.Compact(slices.Sorted(maps.Values(led))))
	if now := fmt.Sprintf("%d partitions on %d leaders", partitions, leaders); now != g.logged {
		g.logged = now
		g.test.Logf("after %v and %d writes: %s", time.Since(g.began).Round(time.Second), g.load.done.Load(), now)
	}
	return partitions, leaders, nil
}

// spread waits until enough nodes lead and the splits have ended, and then stops the load.
func (g *growth) spread() error {
	most, merged, split := 0, false, time.Now()
	err := g.Await(*growthFlag-time.Since(g.began), func() error {
		partitions, leaders, err := g.layout()
		if err != nil {
			return err
		}
		if partitions > most {
			most, split = partitions, time.Now()
		}
		merged = merged || partitions < most
		if leaders < *growthLeadersFlag {
			return fmt.Errorf("%d nodes lead, want %d", leaders, *growthLeadersFlag)
		}
		if time.Since(split) < growthRest {
			return errors.New("the cluster still splits")
		}
		return nil
	})
	if status, _ := g.Do(0, 10*time.Second, "CLUSTER", "STATUS"); err != nil && status != nil {
		err = fmt.Errorf("%w; the status is %s", err, status.Text)
	}
	if most > growthNodes {
		err = errors.Join(err, fmt.Errorf("%d nodes had %d partitions", growthNodes, most))
	}
	if merged {
		err = errors.Join(err, errors.New("partitions were merged under load"))
	}
	return errors.Join(err, g.load.stop())
}

func (g *growth) merge(limit time.Duration) error {
	return g.Await(limit, func() error {
		partitions, _, err := g.layout()
		if err == nil && partitions > *growthMergedFlag {
			err = fmt.Errorf("%d partitions are left, want %d", partitions, *growthMergedFlag)
		}
		return err
	})
}

// routedWrites is a load of clients that write random keys at their leaders' cluster ports.
type routedWrites struct {
	leaders [op.Slots]atomic.Pointer[string] // the address from the last MOVED, by slot
	done    atomic.Int64
	// stop ends the clients and returns the first failure. It may be called again.
	stop func() error
}

func startRoutedWrites(c *framework.Cluster) *routedWrites {
	w, first := &routedWrites{}, c.Addr(0, framework.ClusterPort)
	for slot := range w.leaders {
		w.leaders[slot].Store(&first)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var failure atomic.Pointer[error]
	for range growthClients {
		running.Go(func() {
			conns := map[string]*wire.Conn{}
			for ctx.Err() == nil {
				if err := w.write(conns); err != nil {
					failure.CompareAndSwap(nil, &err)
					break
				}
			}
			for _, conn := range conns {
				conn.Close()
			}
		})
	}
	w.stop = func() error {
		cancel()
		running.Wait()
		if err := failure.Load(); err != nil {
			return fmt.Errorf("a write of the load failed: %w", *err)
		}
		return nil
	}
	return w
}

// write sends one SET over one of a client's connections, which it holds by address.
func (w *routedWrites) write(conns map[string]*wire.Conn) error {
	key := fmt.Sprint("load.", rand.N(10_000))
	leader := &w.leaders[op.Slot([]byte(key))]
	addr := *leader.Load()
	if conns[addr] == nil {
		conn, err := wire.Dial(addr, time.Minute)
		if err != nil {
			return err
		}
		conns[addr] = conn
	}
	r, err := conns[addr].Do("SET", key, "v")
	if err == nil && strings.HasPrefix(r.Err(), "MOVED ") {
		leader.Store(&strings.Fields(r.Err())[2])
		return nil
	}
	if err := accepted(r, err); err != nil {
		return err
	}
	w.done.Add(1)
	return nil
}
