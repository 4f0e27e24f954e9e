package controller_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/clock/clocktest"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

const leaseTTL = 40 * time.Second

// deadHolders are locks that are granted together and never renewed.
type deadHolders struct {
	t     *testing.T
	c     *clustertest.Cluster
	names map[string]int // the number of holders by lock
	began time.Time      // when the first request was sent
}

func acquireOps(name string, holders int, permits uint32) (ops []op.Op) {
	for i := range holders {
		ops = append(ops, &op.LockAcquire{
			Name: []byte(name), Owner: fmt.Appendf(nil, "%0500d", i), TTLMilli: leaseTTL.Milliseconds(),
			Shared: permits == 0, Permits: permits,
		})
	}
	return ops
}

// lockAll takes an exclusive lock, a semaphore, and a shared lock with a holder list.
func lockAll(t *testing.T, c *clustertest.Cluster) *deadHolders {
	d := &deadHolders{t, c, map[string]int{"a": 1, "b": 3, "c": 20}, time.Now()}
	c.Do(0, acquireOps("a", 1, 1)...)
	c.Do(0, acquireOps("b", 3, 3)...)
	c.Do(0, acquireOps("c", 20, 0)...)
	return d
}

// holds returns the current holds of all locks.
func (d *deadHolders) holds() (all []op.Hold) {
	for name := range d.names {
		var out op.Outcome
		d.c.Wait(func() error {
			out = d.c.Nodes[0].Router().Do(d.t.Context(), []op.Op{&op.LockInfo{Name: []byte(name)}})[0]
			return out.Err
		})
		if out.Lock != nil {
			all = append(all, out.Lock.Holds...)
		}
	}
	return all
}

// endBetween checks that no lease ends before earliest, that all have ended at latest, and that the
// remaining times agree. Both are measured from the grant.
func (d *deadHolders) endBetween(earliest, latest time.Duration) error {
	want := 0
	for _, n := range d.names {
		want += n
	}
	const margin = 200 * time.Millisecond // for the reads
	time.Sleep(earliest - margin - time.Since(d.began))
	holds := d.holds()
	if len(holds) != want {
		return fmt.Errorf("%d of %d leases ended before %v", want-len(holds), want, earliest)
	}
	for _, h := range holds {
		if left := time.Duration(h.TTLMilli) * time.Millisecond; left > latest-earliest+margin {
			return fmt.Errorf("a lease has %v left after %v, want an end by %v", left, earliest, latest)
		}
	}
	time.Sleep(latest - time.Since(d.began))
	if n := len(d.holds()); n > 0 {
		return fmt.Errorf("%d leases last longer than %v", n, latest)
	}
	return nil
}

func (d *deadHolders) mustEndBetween(earliest, latest time.Duration) {
	d.t.Helper()
	if err := d.endBetween(earliest, latest); err != nil {
		d.t.Error(err)
	}
}

func transferNext(t *testing.T, c *clustertest.Cluster) {
	c.Wait(func() error {
		next := c.Nodes[(c.AwaitLeader(1)+1)%len(c.Nodes)]
		return c.Nodes[0].Operator().Lead(t.Context(), 1, next.Stats().NodeID)
	})
}

func runTuned(t *testing.T, nodes int, v1 bool, tune func(int, *node.Config), test func(*testing.T, *clustertest.Cluster)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, nodes, 1, 1)
		defer c.Close()
		c.Tune = tune
		if v1 {
			c.Version = op.V1
		}
		c.OpenAll()
		test(t, c)
	})
}

// Transfers, splits and merges keep the remaining time, while the wall clocks jump.
func TestLeasesSurviveOrderlyChanges(t *testing.T) {
	longtest.SkipIfShort(t)
	wall := map[int]*clocktest.Skewed{}
	runTuned(t, 3, false, func(i int, cfg *node.Config) { wall[i] = cfg.Clock.(*clocktest.Skewed) }, func(t *testing.T, c *clustertest.Cluster) {
		d := lockAll(t, c)
		for round := range 3 {
			time.Sleep(4 * time.Second)
			transferNext(t, c)
			for _, w := range wall {
				w.Set(clustertest.Epoch + []time.Duration{time.Hour, -time.Hour, 2 * time.Hour}[round])
			}
			time.Sleep(3 * time.Second)
			child := c.Split(0, 1, clustertest.Position("c"))
			time.Sleep(3 * time.Second)
			c.Merge(0, 1, child)
		}
		d.mustEndBetween(leaseTTL, leaseTTL+2*time.Second)
		c.CheckReplicas()
	})
}

// A new replica gets the lease clock and the holder records with its snapshot.
func TestLeasesSurviveSnapshot(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		defer c.Close()
		c.Open(0)
		c.WaitReady(0)
		d := lockAll(t, c)
		time.Sleep(8 * time.Second)
		c.Merge(0, 1, c.Split(0, 1, clustertest.Position("c"))) // The log can no longer be replayed.
		for i := 1; i < 3; i++ {
			c.Open(i)
			c.WaitReady(i)
		}
		c.WaitPlaced()
		transferNext(t, c)
		d.mustEndBetween(leaseTTL, leaseTTL+2*time.Second)
	})
}

// Downtime does not count. A clean restart adds nothing else, and a crash at most 5 s.
func TestLeasesSurviveRestarts(t *testing.T) {
	const restarts, down = 3, time.Minute
	for _, clean := range []bool{true, false} {
		runTuned(t, 1, false, nil, func(t *testing.T, c *clustertest.Cluster) {
			d := lockAll(t, c)
			for range restarts {
				if time.Sleep(9 * time.Second); clean {
					c.Nodes[0].Controller().DrainLeaders(t.Context())
				}
				c.Stop(0)
				time.Sleep(down)
				c.Open(0)
				c.WaitReady(0)
			}
			earliest, slack := leaseTTL+restarts*down, 2*time.Second
			if !clean {
				slack += restarts * 5 * time.Second
			}
			d.mustEndBetween(earliest, earliest+slack)
		})
	}
}

// fastClock is a faulty clock whose monotonic time runs 5% too fast.
type fastClock struct{ clock.Clock }

func (c fastClock) Mono() time.Duration { return c.Clock.Mono() * 105 / 100 }

// The check notices a lease that ends early, and one that restarts as at version 1.
func TestLeaseCheckControls(t *testing.T) {
	runTuned(t, 1, false, func(_ int, cfg *node.Config) { cfg.Clock = fastClock{cfg.Clock} }, func(t *testing.T, c *clustertest.Cluster) {
		if lockAll(t, c).endBetween(leaseTTL, 2*leaseTTL) == nil {
			t.Error("an early end was not noticed")
		}
	})
	runTuned(t, 1, true, nil, func(t *testing.T, c *clustertest.Cluster) {
		d := lockAll(t, c)
		time.Sleep(9 * time.Second)
		restartCleanly(t, c)
		if d.endBetween(leaseTTL, leaseTTL+2*time.Second) == nil {
			t.Error("a restarted lease was not noticed")
		}
	})
}

func restartCleanly(t *testing.T, c *clustertest.Cluster) {
	c.Nodes[0].Controller().DrainLeaders(t.Context())
	c.Stop(0)
	c.Open(0)
	c.WaitReady(0)
}

// A later leader counts a lease of version 1 from the upgrade, also after its record was rewritten.
func TestLeasesOfVersion1(t *testing.T) {
	runTuned(t, 1, true, nil, func(t *testing.T, c *clustertest.Cluster) {
		d := lockAll(t, c)
		time.Sleep(3 * time.Second)
		c.Finalize()
		upgraded := time.Since(d.began)
		for range 3 {
			time.Sleep(8 * time.Second)
			c.Do(0, &op.LockAcquire{Name: []byte("c"), Owner: []byte("visitor"), TTLMilli: 100, Shared: true})
			restartCleanly(t, c)
		}
		d.mustEndBetween(leaseTTL, upgraded+leaseTTL+2*time.Second)
	})
}

// A lease that a transaction grants starts at the commit.
func TestLeasesOfTransactions(t *testing.T) {
	runTuned(t, 1, false, nil, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, acquireOps("other", 1, 1)...) // keeps the lease clock running
		d := &deadHolders{t: t, c: c, names: map[string]int{"a": 1, "c": 20}}
		co := coord.New(c.Nodes[0].Router(), coord.DefaultOptions())
		out, err := co.Run(t.Context(), &coord.Job{Run: func(tx coord.Doer) error {
			tx.Do(t.Context(), append(acquireOps("a", 1, 1), acquireOps("c", 20, 0)...))
			time.Sleep(3 * time.Second)
			d.began = time.Now()
			return nil
		}})
		if !out.Done || err != nil {
			t.Fatal(out.Done, err)
		}
		time.Sleep(9 * time.Second)
		co.Close()
		restartCleanly(t, c)
		d.mustEndBetween(leaseTTL, leaseTTL+2*time.Second)
	})
}

// The lease clock writes one entry in five seconds for any number of locks, and none without locks.
func TestLeaseClockEntries(t *testing.T) {
	runTuned(t, 1, false, nil, func(t *testing.T, c *clustertest.Cluster) {
		m := c.Nodes[0].Replica(1).Machine()
		entriesIn := func(d time.Duration) uint64 {
			before := m.Applied()
			time.Sleep(d)
			return m.Applied() - before
		}
		var ops []op.Op
		for i := range 200 {
			ops = append(ops, acquireOps(fmt.Sprint(i), 1, 1)...)
		}
		c.Do(0, ops...)
		if n := entriesIn(31 * time.Second); n != 6 {
			t.Errorf("%d entries in 31 s with 200 locks, want 6", n)
		}
		time.Sleep(10 * time.Second)
		if n := entriesIn(31 * time.Second); n != 0 {
			t.Errorf("%d entries without locks", n)
		}
	})
}
