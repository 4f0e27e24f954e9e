package invalidation_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// keyBound is stalenessBound plus checkInterval, plus a margin for the simulated network.
const keyBound = 3*time.Second + 250*time.Millisecond + 150*time.Millisecond

// keyCache is a client-side cache. It tracks a key before reading it, and caches the value only if
// the key is still tracked afterwards.
type keyCache struct {
	ignoreChanged, ignoreLost bool // negative controls that ignore Changed or Lost

	mu      sync.Mutex
	tracked map[string]bool
	values  map[string]int
	changed int
	lost    int
}

func (c *keyCache) Changed(keys []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range keys {
		if c.changed++; !c.ignoreChanged {
			delete(c.tracked, k)
			delete(c.values, k)
		}
	}
}

func (c *keyCache) Lost() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lost++; !c.ignoreLost {
		clear(c.tracked)
		clear(c.values)
	}
}

func (c *keyCache) Flushed() { c.Lost() }

// counts returns the number of cached values and of Lost calls.
func (c *keyCache) counts() (cached, lost int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.values), c.lost
}

// read caches the value of a key that is not cached.
func (c *keyCache) read(t *testing.T, n *node.Node, key string) {
	c.mu.Lock()
	if _, cached := c.values[key]; cached {
		c.mu.Unlock()
		return
	}
	c.tracked[key] = true
	c.mu.Unlock()
	out := n.Router().Do(t.Context(), []op.Op{clustertest.Get(key)})[0]
	c.mu.Lock()
	defer c.mu.Unlock()
	if out.Err == nil && c.tracked[key] {
		c.values[key], _ = strconv.Atoi(string(out.Value)) // A missing key counts as 0.
	}
}

// keyWorld is a cluster whose nodes have caches while keys are written.
type keyWorld struct {
	t      *testing.T
	c      *clustertest.Cluster
	caches []*keyCache

	mu    sync.Mutex
	acked map[string][]ackedValue
}

type ackedValue struct {
	value int
	at    time.Time
}

func newKeyWorld(t *testing.T, c *clustertest.Cluster) *keyWorld {
	w := &keyWorld{t: t, c: c, acked: map[string][]ackedValue{}}
	for range c.Nodes {
		w.caches = append(w.caches, &keyCache{tracked: map[string]bool{}, values: map[string]int{}})
	}
	return w
}

// write writes increasing values to its own keys, sometimes several in one transaction.
func (w *keyWorld) write(seed uint64, at *coord.Coordinator, pause time.Duration, stop *atomic.Bool) {
	rng := rand.New(rand.NewPCG(seed, 3))
	for v := 1; !stop.Load(); v++ {
		var ops []op.Op
		var keys []string
		for range 1 + rng.IntN(3)*rng.IntN(2) {
			key := fmt.Sprintf("k%d.%d", seed, rng.IntN(8))
			keys = append(keys, key)
			ops = append(ops, clustertest.Set(key, strconv.Itoa(v)))
		}
		_, done, err := at.Atomic(w.t.Context(), ops, nil)
		if now := time.Now(); done && err == nil {
			w.mu.Lock()
			for _, key := range keys {
				w.acked[key] = append(w.acked[key], ackedValue{v, now})
			}
			w.mu.Unlock()
		}
		time.Sleep(time.Duration(1+rng.IntN(10)) * pause / 10)
	}
}

// stale describes a cached value whose successor was acknowledged longer than the bound ago, or
// returns "".
func (w *keyWorld) stale(c *keyCache) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, value := range c.values {
		for _, a := range w.acked[key] {
			if age := time.Since(a.at); a.value > value && age > keyBound {
				return fmt.Sprintf("%s is cached as %d, %d was acknowledged %v ago", key, value, a.value, age)
			}
		}
	}
	return ""
}

// run reads through the caches and writes on all nodes, and returns the first stale value that it
// finds.
func (w *keyWorld) run(lasts time.Duration, faults func()) (stale string) {
	var stop atomic.Bool
	var running sync.WaitGroup
	for i, n := range w.c.Nodes {
		co := coord.New(n.Router(), coord.DefaultOptions())
		defer co.Close()
		for j := range 2 {
			running.Go(func() { w.write(uint64(2*i+j), co, time.Duration(1+20*j)*200*time.Millisecond, &stop) })
		}
		cache := w.caches[i]
		defer n.Invalidation().Follow(cache)()
		running.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(i), 5))
			for !stop.Load() {
				cache.read(w.t, n, fmt.Sprintf("k%d.%d", rng.IntN(6), rng.IntN(8)))
				time.Sleep(5 * time.Millisecond)
			}
		})
	}
	running.Go(faults)
	for end := time.Now().Add(lasts); time.Now().Before(end) && stale == ""; time.Sleep(20 * time.Millisecond) {
		for _, c := range w.caches {
			if s := w.stale(c); s != "" {
				stale = s
			}
		}
	}
	stop.Store(true)
	w.c.Net.Heal()
	running.Wait()
	return stale
}

// Without faults or changes of leader, no cached value is staler than the bound, and Lost is never called.
func TestStalenessBound(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 4, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.KeepLeaders = true }
		c.OpenAll()
		defer c.Close()
		w := newKeyWorld(t, c)
		if stale := w.run(20*time.Second, func() {}); stale != "" {
			t.Error(stale)
		}
		for i, cache := range w.caches {
			if cache.changed == 0 || cache.lost > 0 {
				t.Errorf("node %d: %d keys invalidated, %d Lost calls", i, cache.changed, cache.lost)
			}
		}
	})
}

// The bound also holds under network partitions, including one-way cuts.
func TestStalenessBoundUnderPartitions(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	for seed := range 2 {
		clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
			w := newKeyWorld(t, c)
			if stale := w.run(40*time.Second, func() { cuts(c, uint64(seed), 5) }); stale != "" {
				t.Errorf("seed %d: %s", seed, stale)
			}
		})
	}
}

// cuts repeatedly isolates a node or cuts a link, and heals the network.
func cuts(c *clustertest.Cluster, seed uint64, times int) {
	rng := rand.New(rand.NewPCG(seed, 7))
	for range times {
		time.Sleep(time.Duration(1+rng.IntN(3000)) * time.Millisecond)
		a, b := rng.IntN(3), 1+rng.IntN(2)
		switch rng.IntN(3) {
		case 0:
			c.Net.Isolate(clustertest.Address(a))
		case 1:
			c.Net.Cut(clustertest.Address(a), clustertest.Address((a+b)%3))
		default:
			c.Net.CutBoth(clustertest.Address(a), clustertest.Address((a+b)%3))
		}
		time.Sleep(time.Duration(1+rng.IntN(6000)) * time.Millisecond)
		c.Net.Heal()
	}
}

// The checker detects a cache that ignores Changed, and one that ignores Lost.
func TestCheckerDetectsIgnoredInvalidations(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, control := range []func(c *keyCache){func(c *keyCache) { c.ignoreChanged = true }, func(c *keyCache) { c.ignoreLost = true }} {
		clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
			w := newKeyWorld(t, c)
			for _, cache := range w.caches {
				control(cache)
			}
			if w.run(120*time.Second, func() { cuts(c, 1, 12) }) == "" {
				t.Error("nothing was found")
			}
		})
	}
}

// Lost needs a cause. Neither the start of a listener nor the failure of a node that leads nothing is one.
func TestLostOnlyAfterLeaderChange(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.KeepLeaders = true }
		c.OpenAll()
		defer c.Close()
		leader := c.AwaitLeader(1)
		n, other := (leader+1)%3, (leader+2)%3
		cache := newKeyWorld(t, c).caches[n]
		c.Do(leader, clustertest.Set("k", "1"))
		defer c.Nodes[n].Invalidation().Follow(cache)()
		cache.read(t, c.Nodes[n], "k")
		time.Sleep(time.Second)
		c.Net.CutBoth(clustertest.Address(n), clustertest.Address(other))
		time.Sleep(5 * time.Second)
		c.Net.Heal()
		time.Sleep(3 * time.Second)
		if cached, lost := cache.counts(); cached != 1 || lost != 0 {
			t.Fatalf("%d keys are cached after %d Lost calls", cached, lost)
		}
		if err := c.Nodes[leader].Replica(1).Group().TransferLeadership(t.Context(), c.Nodes[other].Stats().NodeID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if cached, _ := cache.counts(); cached != 0 {
			t.Error("the key is still cached after a leader change")
		}
	})
}

// A transaction is acknowledged when its record is committed, so a key with an intent is
// invalidated even if the intent is never resolved.
func TestKeysWithIntents(t *testing.T) {
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		w := newKeyWorld(t, c)
		n, cache := c.Nodes[0], w.caches[0]
		c.Do(0, clustertest.Set("k", "1"))
		defer n.Invalidation().Follow(cache)()
		time.Sleep(time.Second)
		cache.read(t, n, "k")
		time.Sleep(time.Second)
		cached, lost := cache.counts()
		if cached != 1 {
			t.Fatal("nothing is cached")
		}
		p := &op.Prepare{Ops: []op.Op{clustertest.Set("k", "2")}, Txn: clustertest.Now(t, n), Primary: op.Key([]byte("home"))}
		if out := c.Do(1, p)[0]; !out.Done {
			t.Fatalf("%+v", out)
		}
		time.Sleep(time.Second)
		if cached, again := cache.counts(); cached != 0 || again != lost {
			t.Errorf("%d are cached, lost %d times more", cached, again-lost)
		}
	})
}

// An unreachable node causes no invalidations while it leads nothing. Once it becomes a leader, the
// cache is flushed within the bound, although no subscription breaks at that moment.
func TestUnreachableLeaderFlushesCache(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(_ int, cfg *node.Config) { cfg.KeepLeaders = true }
		c.OpenAll()
		defer c.Close()
		leader := c.AwaitLeader(1)
		n, next := (leader+1)%3, (leader+2)%3
		w := newKeyWorld(t, c)
		cache := w.caches[n]
		c.Do(leader, clustertest.Set("k", "1"))
		defer c.Nodes[n].Invalidation().Follow(cache)()
		time.Sleep(time.Second)
		c.Net.CutBoth(clustertest.Address(n), clustertest.Address(next))
		time.Sleep(3 * time.Second)
		cache.read(t, c.Nodes[n], "k")
		time.Sleep(10 * time.Second)
		if cached, _ := cache.counts(); cached != 1 || c.Leader(1) != leader {
			t.Fatalf("%d are cached, node %d leads", cached, c.Leader(1))
		}
		if err := c.Nodes[leader].Replica(1).Group().TransferLeadership(t.Context(), c.Nodes[next].Stats().NodeID); err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if c.Leader(1) != next {
				return fmt.Errorf("node %d leads", c.Leader(1))
			}
			return nil
		})
		c.Do(next, clustertest.Set("k", "2"))
		time.Sleep(keyBound)
		if cached, _ := cache.counts(); cached != 0 {
			t.Error("a value is cached that is older than the bound")
		}
		c.Net.Heal()
	})
}
