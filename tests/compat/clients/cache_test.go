package clients

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"kahuna/tests/framework"
)

// staleness is the documented bound of 3.25 s plus a second for a busy machine.
const staleness = 4250 * time.Millisecond

// cacheWorld is three nodes, a writer at the second, and a client with a cache at the first.
type cacheWorld struct {
	t     *testing.T
	nodes []*framework.Server

	mu    sync.Mutex
	acked map[string][]ackedValue // oldest first
}

type ackedValue struct {
	value int
	at    time.Time
}

func newCacheWorld(t *testing.T) *cacheWorld {
	w := &cacheWorld{t: t, acked: map[string][]ackedValue{}}
	dir := t.TempDir()
	for i := range 3 {
		flags := []string{"--node-name", "n" + strconv.Itoa(i), "--partitions", "4"}
		if i > 0 {
			flags = append(flags, "--join", w.nodes[0].Peer)
		}
		p, err := framework.Start(framework.ServerConfig{Binary: binary, Dir: filepath.Join(dir, strconv.Itoa(i)), Args: flags})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		w.nodes = append(w.nodes, p)
	}
	w.placed()
	w.lead("2", "n1")
	w.lead("3", "n2")
	return w
}

// lead moves the leadership of a partition away from the first node, where the cluster would keep all of them.
func (w *cacheWorld) lead(partition, node string) {
	c := w.client(0, nil)
	defer c.Close()
	var err error
	for until := time.Now().Add(time.Minute); time.Now().Before(until); <-time.After(50 * time.Millisecond) {
		if err = c.Do(w.t.Context(), c.B().Arbitrary("PARTITION", "LEADER", partition, node).Build()).Error(); err == nil {
			return
		}
	}
	w.t.Fatalf("cannot move the leader of partition %s to %s: %v", partition, node, err)
}

// placed waits until every partition has its replicas on all nodes.
func (w *cacheWorld) placed() {
	c := w.client(0, nil)
	defer c.Close()
	for until := time.Now().Add(time.Minute); time.Now().Before(until); <-time.After(50 * time.Millisecond) {
		info, err := c.Do(w.t.Context(), c.B().Info().Section("cluster").Build()).ToString()
		if err == nil && hasLine(info, "nodes:3") && hasLine(info, "placement:complete") && hasLine(info, "replicas_per_partition:3") {
			return
		}
	}
	w.t.Fatal("the replicas are not complete")
}

func hasLine(text, line string) bool { return strings.Contains(text, "\r\n"+line+"\r\n") }

func (w *cacheWorld) client(node int, store rueidis.NewCacheStoreFn) rueidis.Client {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{w.nodes[node].Listen}, ForceSingleClient: true, NewCacheStoreFn: store})
	if err != nil {
		w.t.Fatal(err)
	}
	return c
}

func key(i int) string { return fmt.Sprint("cache:", i) }

// write sets keys to rising values through the second node, and remembers what was acknowledged.
func (w *cacheWorld) write(ctx context.Context) {
	c := w.client(1, nil)
	defer c.Close()
	for v := 1; ctx.Err() == nil; v++ {
		k := key(rand.IntN(20))
		if c.Do(ctx, c.B().Set().Key(k).Value(strconv.Itoa(v)).Build()).Error() == nil {
			w.mu.Lock()
			w.acked[k] = append(w.acked[k], ackedValue{v, time.Now()})
			w.mu.Unlock()
		}
		<-time.After(5 * time.Millisecond)
	}
}

// stale reports whether a value whose read started at began is older than allowed.
func (w *cacheWorld) stale(k string, value int, began time.Time) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.acked[k] {
		if age := began.Sub(a.at); a.value > value && age > staleness {
			return fmt.Sprintf("%s is %d, %d was acknowledged %v before", k, value, a.value, age)
		}
	}
	return ""
}

// read reads through a cache until ctx ends. It returns the first stale value and the number of
// cache hits.
func (w *cacheWorld) read(ctx context.Context, c rueidis.Client) (stale string, hits, misses int) {
	for ctx.Err() == nil && stale == "" {
		k, began := key(rand.IntN(20)), time.Now()
		got := c.DoCache(ctx, c.B().Get().Key(k).Cache(), 10*time.Minute)
		text, err := got.ToString()
		if err != nil && !rueidis.IsRedisNil(err) {
			continue
		}
		value, _ := strconv.Atoi(text) // none is 0
		if got.IsCacheHit() {
			hits++
		} else {
			misses++
		}
		stale = w.stale(k, value, began)
		<-time.After(200 * time.Microsecond)
	}
	return stale, hits, misses
}

// run reads at the first node while faults happen.
func (w *cacheWorld) run(store rueidis.NewCacheStoreFn, faults func()) (stale string, hits, misses int) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.write(ctx) })
	c := w.client(0, store)
	defer c.Close()
	running.Go(func() { faults(); cancel() })
	stale, hits, misses = w.read(ctx, c)
	cancel()
	running.Wait()
	return stale, hits, misses
}

// TestRueidisCache reads through rueidis's cache at one node while a second node takes writes and a
// third, which leads some keys, is killed. No cached value may exceed the staleness bound.
func TestRueidisCache(t *testing.T) {
	w := newCacheWorld(t)
	var before atomic.Int64
	stale, hits, misses := w.run(nil, func() {
		<-time.After(5 * time.Second)
		before.Store(time.Now().UnixNano())
		w.nodes[2].Kill()
		<-time.After(15 * time.Second)
	})
	t.Logf("%d answers of the cache, %d of the server", hits, misses)
	if stale != "" || hits < 1000 || misses < 100 {
		t.Errorf("%d hits, %d misses; %s", hits, misses, stale)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	late := 0
	for _, all := range w.acked {
		if n := len(all); n > 0 && all[n-1].at.UnixNano() > before.Load() {
			late++
		}
	}
	if late != 20 {
		t.Errorf("%d of 20 keys were written after the node was lost", late)
	}
}

// deafStore is a cache that ignores invalidations.
type deafStore struct {
	mu  sync.Mutex
	all map[string]rueidis.RedisMessage
}

func (d *deafStore) Get(k string) rueidis.RedisMessage {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.all[k]
}

func (d *deafStore) Set(k string, m rueidis.RedisMessage) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.all[k] = m
}

func (d *deafStore) Del(string) {}
func (d *deafStore) Flush()     {}

// TestRueidisCacheControl is the negative control: a cache that ignores invalidations is detected.
func TestRueidisCacheControl(t *testing.T) {
	w := newCacheWorld(t)
	deaf := func(rueidis.CacheStoreOption) rueidis.CacheStore {
		return rueidis.NewSimpleCacheAdapter(&deafStore{all: map[string]rueidis.RedisMessage{}})
	}
	if stale, hits, _ := w.run(deaf, func() { <-time.After(20 * time.Second) }); stale == "" {
		t.Errorf("nothing was found in %d answers", hits)
	}
}
