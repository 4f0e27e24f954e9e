package watch_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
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

// reader follows the changes of a prefix and validates each page.
type reader struct {
	t      *testing.T
	rng    *rand.Rand
	prefix string
	at     op.Timestamp
	all    []op.Item
}

// page reads one page on a node, and returns any error to the caller.
func (r *reader) page(n *node.Node) error {
	limit := 1 + r.rng.IntN(20)
	ask := &op.Changes{Space: op.SpaceKey, Prefix: []byte(r.prefix), Since: r.at, Limit: uint32(limit)}
	if r.rng.IntN(3) == 0 {
		ask.MaxBytes = uint32(1 + r.rng.IntN(500))
	}
	out := n.Router().Changes(r.t.Context(), ask)
	if out.Err != nil {
		return out.Err
	}
	r.took(out, limit)
	return nil
}

func (r *reader) took(out op.Outcome, limit int) {
	r.t.Helper()
	last := r.at
	for i := range out.Items {
		it := &out.Items[i]
		if it.TS < last || it.TS <= r.at || it.TS > out.TS {
			r.t.Errorf("a page from %d to %d has %d after %d", r.at, out.TS, it.TS, last)
		}
		if i >= limit && it.TS != last {
			r.t.Errorf("a page of at most %d goes on with another commit", limit)
		}
		last = it.TS
	}
	if out.Status != op.OK || out.TS < r.at {
		r.t.Errorf("after %d: %+v", r.at, out)
	}
	r.all, r.at = append(r.all, out.Items...), out.TS
}

// upTo reads until it has all changes at or below a timestamp.
func (r *reader) upTo(ts op.Timestamp, next func() *node.Node) {
	r.t.Helper()
	for fails := 0; r.at < ts; {
		if err := r.page(next()); err != nil {
			if fails++; fails > 200 {
				r.t.Fatal(err)
			}
			time.Sleep(50 * time.Millisecond)
		}
	}
}

// check compares the received changes with the histories of the keys.
func (r *reader) check(n *node.Node, since op.Timestamp, keys []string) {
	r.t.Helper()
	var want []op.Item
	for _, key := range keys {
		out := n.Router().Do(r.t.Context(), []op.Op{&op.History{Key: []byte(key), Limit: 1 << 20}})[0]
		if out.Err != nil {
			r.t.Fatal(out.Err)
		}
		for _, it := range out.Items {
			if it.TS > since && it.TS <= r.at {
				it.Key = []byte(key)
				want = append(want, it)
			}
		}
	}
	slices.SortFunc(want, func(a, b op.Item) int {
		return cmp.Or(cmp.Compare(a.TS, b.TS), slices.Compare(a.Key, b.Key))
	})
	for i := range max(len(want), len(r.all)) {
		if i >= len(want) || i >= len(r.all) || !sameChange(&r.all[i], &want[i]) {
			r.t.Fatalf("%d changes were received, there are %d; number %d: %s, want %s", len(r.all), len(want), i, shown(r.all, i), shown(want, i))
		}
	}
	if len(want) == 0 {
		r.t.Error("nothing happened")
	}
}

// sameChange allows for a value that was delivered earlier and has been discarded since.
func sameChange(got, want *op.Item) bool {
	value := want.Lost || !got.Lost && string(got.Value) == string(want.Value)
	return got.TS == want.TS && string(got.Key) == string(want.Key) && got.Rev == want.Rev && got.Deleted == want.Deleted && value
}

func shown(items []op.Item, i int) string {
	if i >= len(items) {
		return "nothing"
	}
	return fmt.Sprintf("%+v", items[i])
}

// writeRandomly runs single writes, deletions, NOREV writes and transactions across partitions.
func writeRandomly(t *testing.T, nodes []*node.Node, seed uint64, keys []string, stop *atomic.Bool, writes int) {
	rng := rand.New(rand.NewPCG(seed, 1))
	coords := make([]*coord.Coordinator, len(nodes))
	for i := range nodes {
		coords[i] = coord.New(nodes[i].Router(), coord.DefaultOptions())
		defer coords[i].Close()
	}
	for k := 0; k < writes && !stop.Load(); k++ {
		at := rng.IntN(len(coords))
		one := func() op.Op {
			key := []byte(keys[rng.IntN(len(keys))])
			if rng.IntN(5) == 0 {
				return &op.Delete{Key: key}
			}
			size := rng.IntN(40)
			if rng.IntN(10) == 0 {
				size = 3000
			}
			return &op.Set{Key: key, Value: fmt.Appendf(nil, "%d.%d %0*d", seed, k, size, 0), NoRev: rng.IntN(4) == 0}
		}
		ops := []op.Op{one()}
		for range rng.IntN(3) * rng.IntN(4) {
			ops = append(ops, one())
		}
		// Conflicts and uncertain outcomes are expected.
		_, _, _ = coords[at].Atomic(context.WithoutCancel(t.Context()), ops, nil)
		time.Sleep(time.Duration(rng.IntN(10)) * time.Millisecond)
	}
}

func watchedKeys() (keys, others []string) {
	for i := range 60 {
		keys = append(keys, fmt.Sprintf("w/%d", i))
		others = append(others, fmt.Sprintf("v/%d", i), fmt.Sprintf("x%d", i))
	}
	return keys, others
}

// Readers with any page size, on any node and concurrent with writers, receive exactly the
// histories of the keys, in order.
func TestChangesMatchHistory(t *testing.T) {
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		keys, others := watchedKeys()
		begin := clustertest.Now(t, c.Nodes[0])
		var stop atomic.Bool
		var writers sync.WaitGroup
		for w := range 3 {
			writers.Go(func() { writeRandomly(t, slices.Clone(c.Nodes), uint64(w), slices.Concat(others, keys), &stop, 60) })
		}
		done := make(chan struct{})
		go func() { writers.Wait(); close(done) }()
		readers := make([]*reader, 3)
		for i := range readers {
			readers[i] = &reader{t: t, rng: rand.New(rand.NewPCG(uint64(i), 9)), prefix: "w/", at: begin}
		}
		any := func() *node.Node { return c.Nodes[readers[0].rng.IntN(3)] }
		for running := true; running; {
			select {
			case <-done:
				running = false
			default:
			}
			for _, r := range readers[1:] {
				if err := r.page(any()); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(10 * time.Millisecond)
		}
		end := clustertest.Now(t, c.Nodes[0])
		for _, r := range readers { // The first reader starts after all writes.
			r.upTo(end, any)
			r.check(c.Nodes[1], begin, keys)
		}
	})
}

// A prefix with a hash tag is read from one slot, and matches only its own keys.
func TestChangesOfOneSlot(t *testing.T) {
	clustertest.RunNode(t, 4, func(t *testing.T, n *node.Node) {
		begin := clustertest.Now(t, n)
		clustertest.Do(t, n, clustertest.Set("{a}1", "x"), clustertest.Set("{a}2", "y"), clustertest.Set("{b}1", "z"), clustertest.Set("a", "w"))
		r := reader{t: t, rng: rand.New(rand.NewPCG(1, 1)), prefix: "{a}", at: begin}
		r.upTo(clustertest.Now(t, n), func() *node.Node { return n })
		r.check(n, begin, []string{"{a}1", "{a}2"})
	})
}

// A read from below the safe point is refused, and a read from above it returns all changes,
// including deletions. The revisions of a key restart after its deletion is collected.
func TestChangesBelowSafePoint(t *testing.T) {
	longtest.SkipIfShort(t)
	const retention = time.Minute
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 2)
		cfg.GC.Retention = retention
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		begin := clustertest.Now(t, n)
		clustertest.Do(t, n, clustertest.Set("k", "1"), clustertest.Set("gone", "1"))
		clustertest.Do(t, n, &op.Delete{Key: []byte("gone")})
		time.Sleep(10 * retention)
		ask := func(since op.Timestamp) op.Outcome {
			out := n.Router().Changes(t.Context(), &op.Changes{Space: op.SpaceKey, Since: since, Limit: 100})
			if out.Err != nil {
				t.Fatal(out.Err)
			}
			return out
		}
		if out := ask(begin); out.Status != op.Collected {
			t.Errorf("from long ago: %+v", out)
		}
		if out := ask(1); out.Status != op.Collected {
			t.Errorf("from the beginning: %+v", out)
		}
		since := ask(0).TS
		clustertest.Do(t, n, clustertest.Set("k", "2"), clustertest.Set("gone", "2"), &op.Delete{Key: []byte("gone")}, &op.Expire{Key: []byte("k"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1000}})
		time.Sleep(retention / 2)
		var received []string
		for _, it := range ask(since).Items {
			received = append(received, fmt.Sprint(string(it.Key), " ", it.Rev, " ", it.Deleted))
		}
		slices.Sort(received)
		want := []string{"gone 1 false", "gone 2 true", "k 2 false", "k 2 false", "k 3 true"}
		if !slices.Equal(received, want) {
			t.Errorf("got %q, want %q", received, want)
		}
		if out := n.Router().Changes(t.Context(), &op.Changes{Space: op.SpaceKey, Since: clustertest.Now(t, n).Add(60_000), Limit: 1}); out.Err == nil {
			t.Errorf("from the future: %+v", out)
		}
		synctest.Wait()
		clustertest.AwaitIdle(t, n)
	})
}

// A reader continues through the remaining nodes after a leader is lost.
func TestChangesAcrossFailover(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		keys, others := watchedKeys()
		begin := clustertest.Now(t, c.Nodes[0])
		r := &reader{t: t, rng: rand.New(rand.NewPCG(7, 9)), prefix: "w/", at: begin}
		victim := c.AwaitLeader(1)
		left := []*node.Node{c.Nodes[(victim+1)%3], c.Nodes[(victim+2)%3]}
		var stop atomic.Bool
		var writers sync.WaitGroup
		for w := range 3 {
			writers.Go(func() { writeRandomly(t, left, uint64(w), slices.Concat(others, keys), &stop, 1<<20) })
		}
		alive := func() *node.Node { return left[r.rng.IntN(2)] }
		r.upTo(clustertest.Now(t, c.Nodes[0]), alive)
		c.Stop(victim)
		for range 60 {
			_ = r.page(alive())
			time.Sleep(10 * time.Millisecond)
		}
		stop.Store(true)
		writers.Wait()
		r.upTo(clustertest.Now(t, alive()), alive)
		r.check(left[0], begin, keys)
	})
}

// await waits for changes on a node, in the background.
func await(t *testing.T, n *node.Node, space op.Space, prefix string, since op.Timestamp, d time.Duration) <-chan op.Outcome {
	got := make(chan op.Outcome, 1)
	ctx, cancel := context.WithTimeout(t.Context(), d)
	go func() {
		defer cancel()
		got <- awaited(ctx, n, &op.Changes{Space: space, Prefix: []byte(prefix), Since: since, Limit: 100})
	}()
	return got
}

// A change immediately wakes the watchers of its prefix on every node, and no others. A watcher
// that times out gets a timestamp to continue from.
func TestWaitingForChanges(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		begin := clustertest.Now(t, c.Nodes[0])
		var waiting []<-chan op.Outcome
		for i := range 12 {
			waiting = append(waiting, await(t, c.Nodes[i%3], op.SpaceKey, fmt.Sprint("w", i/6), begin, time.Hour))
		}
		locks := await(t, c.Nodes[2], op.SpaceLock, "", begin, time.Hour)
		early := await(t, c.Nodes[1], op.SpaceKey, "other", begin, 20*time.Second)
		time.Sleep(25 * time.Second) // several polls
		if out := <-early; out.Err != nil || len(out.Items) > 0 || out.TS < begin {
			t.Errorf("after the timeout: %+v", out)
		}
		for round := range 2 {
			began := time.Now()
			for i := range 5 {
				c.Do(i%3, clustertest.Set(fmt.Sprint("w", round, "/", i), "x"))
			}
			for i, got := range waiting[6*round : 6*round+6] {
				out := <-got
				if out.Err != nil || len(out.Items) == 0 || string(out.Items[0].Key[:2]) != fmt.Sprint("w", round) {
					t.Errorf("reader %d: %+v", i, out)
				}
			}
			if took := time.Since(began); took > 2*time.Second {
				t.Errorf("watchers were woken after %v", took)
			}
		}
		c.Do(0, &op.LockAcquire{Name: []byte("l"), Owner: []byte("o"), TTLMilli: 1000})
		if out := <-locks; len(out.Items) != 1 || string(out.Items[0].Key) != "l" {
			t.Errorf("a lock: %+v", out)
		}
	})
}

// A watcher receives changes after a failover, whichever node was the leader.
func TestWaitingForChangesAcrossFailover(t *testing.T) {
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		for victim := range 2 {
			reads, writes := (victim+1)%3, (victim+2)%3
			since := clustertest.Now(t, c.Nodes[reads])
			var waiting []<-chan op.Outcome
			for i := range 8 {
				waiting = append(waiting, await(t, c.Nodes[reads], op.SpaceKey, fmt.Sprintf("f%d/%d", victim, i), since, time.Hour))
			}
			time.Sleep(time.Second)
			c.Stop(victim)
			for i := range 8 {
				c.Do(writes, clustertest.Set(fmt.Sprintf("f%d/%d", victim, i), "x"))
			}
			for i, got := range waiting {
				began := time.Now()
				if out := <-got; out.Err != nil || len(out.Items) != 1 || time.Since(began) > time.Minute {
					t.Errorf("without node %d, key %d: %+v after %v", victim, i, out, time.Since(began))
				}
			}
			c.Open(victim)
			c.WaitReady(victim)
		}
	})
}

// A watcher that is far behind its topic gets the same timeout and failover behaviour as the others.
func TestCatchUpSurvivesTimeoutAndFailover(t *testing.T) {
	clustertest.Run(t, 3, 4, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[0]
		before := clustertest.Now(t, n)
		first := await(t, n, op.SpaceKey, "", before, time.Hour)
		time.Sleep(6 * time.Second)
		c.Do(0, clustertest.Set("a", "x"))
		<-first
		for _, d := range []time.Duration{time.Nanosecond, 100 * time.Microsecond, 300 * time.Microsecond} {
			if out := <-await(t, n, op.SpaceKey, "", before, d); out.Err != nil || len(out.Items) == 0 && out.TS != before {
				t.Errorf("after %v: %+v", d, out)
			}
		}
		c.Net.Isolate(clustertest.Address(0))
		late := await(t, n, op.SpaceKey, "", before, time.Hour)
		time.Sleep(time.Second)
		c.Net.Heal()
		if out := <-late; out.Err != nil || len(out.Items) != 1 {
			t.Errorf("behind a cut: %+v", out)
		}
	})
}

// Watchers that continue from the end of each page receive the whole history.
func TestWatchersReceiveHistory(t *testing.T) {
	t.Run("pushed pages", func(t *testing.T) { testWatchersReceiveHistory(t, 1) })
	longtest.SkipIfShort(t)
	t.Run("several partitions", func(t *testing.T) { testWatchersReceiveHistory(t, 4) })
}

func testWatchersReceiveHistory(t *testing.T, partitions int) {
	clustertest.Run(t, 3, partitions, func(t *testing.T, c *clustertest.Cluster) {
		keys, others := watchedKeys()
		begin := clustertest.Now(t, c.Nodes[0])
		var stop atomic.Bool
		var writers, following sync.WaitGroup
		for w := range 3 {
			writers.Go(func() { writeRandomly(t, slices.Clone(c.Nodes), uint64(w), slices.Concat(others, keys), &stop, 60) })
		}
		readers := make([]*reader, 4)
		for i := range readers {
			r := &reader{t: t, rng: rand.New(rand.NewPCG(uint64(i), 9)), prefix: "w/", at: begin}
			readers[i] = r
			following.Go(func() {
				for over := false; !over; {
					limit := 1 + 9*(i%2)
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+r.rng.IntN(3000))*time.Millisecond)
					out := awaited(ctx, c.Nodes[r.rng.IntN(3)], &op.Changes{Space: op.SpaceKey, Prefix: []byte("w/"), Since: r.at, Limit: uint32(limit)})
					cancel()
					if out.Err != nil {
						t.Error(out.Err)
						return
					}
					over = len(out.Items) == 0 && stop.Load()
					r.took(out, limit)
				}
			})
		}
		writers.Wait()
		stop.Store(true)
		following.Wait()
		for _, r := range readers {
			r.upTo(clustertest.Now(t, c.Nodes[0]), func() *node.Node { return c.Nodes[1] })
			r.check(c.Nodes[1], begin, keys)
		}
	})
}

// awaited is a blocking AwaitChanges.
func awaited(ctx context.Context, n *node.Node, o *op.Changes) op.Outcome {
	got := make(chan op.Outcome, 1)
	n.Watch().AwaitChanges(ctx, o, nil, func(out op.Outcome) { got <- out })
	return <-got
}

// changesOf reads the changes of a partition at its leader, at a timestamp. It returns false if a
// transaction is in flight or the node is not the leader.
func changesOf(t *testing.T, n *node.Node, id uint32, at, since op.Timestamp) (items []op.Item, ok bool) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	s := n.Replica(id).Machine().State()
	results, err := n.Replica(id).Read(ctx, at, []op.Op{&op.Changes{Space: op.SpaceKey, Prefix: []byte("w/"), Since: since, Limit: 1 << 20, From: s.From, To: s.To}})
	if err != nil || results[0].Status != op.OK {
		return nil, false
	}
	return results[0].Items, true
}

// Across leader changes, a page of recent changes equals the end of the whole history.
func TestRecentChangesMatchHistory(t *testing.T) {
	const comparisons = 25
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		keys, others := watchedKeys()
		begin := clustertest.Now(t, c.Nodes[0])
		var stop atomic.Bool
		var writers sync.WaitGroup
		writers.Go(func() {
			for k := uint64(0); !stop.Load(); k++ { // bursts of single writes and transactions
				writeRandomly(t, c.Nodes[k%3:k%3+1], k, slices.Concat(others[:10], keys), &stop, 4)
				time.Sleep(30 * time.Millisecond)
			}
		})
		rng := rand.New(rand.NewPCG(3, 4))
		compared, received := 0, 0
		for round := 0; round < 300 && (compared < comparisons || received < 2*comparisons); round++ {
			id := uint32(1 + rng.IntN(2))
			if at := c.Leader(id); at >= 0 && rng.IntN(8) == 0 {
				// It may fail.
				_ = c.Nodes[at].Replica(id).Group().TransferLeadership(t.Context(), c.Nodes[(at+1)%3].Stats().NodeID)
			}
			at := c.Leader(id)
			if at < 0 {
				time.Sleep(100 * time.Millisecond)
				continue
			}
			leader := c.Nodes[at]
			since := clustertest.Now(t, leader)
			time.Sleep(time.Duration(10+rng.IntN(60)) * time.Millisecond)
			when := clustertest.Now(t, leader)
			recent, ok := changesOf(t, leader, id, when, since)
			walked, okToo := changesOf(t, leader, id, when, begin)
			if !ok || !okToo {
				continue
			}
			walked = slices.DeleteFunc(walked, func(it op.Item) bool { return it.TS <= since })
			if !slices.EqualFunc(recent, walked, func(a, b op.Item) bool { return sameChange(&a, &b) }) {
				t.Fatalf("round %d: the page has %d changes, the history has %d:\n%+v\n%+v", round, len(recent), len(walked), recent, walked)
			}
			compared, received = compared+1, received+len(recent)
		}
		stop.Store(true)
		writers.Wait()
		if compared < comparisons || received < 2*comparisons {
			t.Errorf("only %d pages with %d changes were compared", compared, received)
		}
	})
}

// Writes to a split child that is later merged back are reported.
func TestRecentChangesAfterSplitAndMerge(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		keys, _ := watchedKeys()
		c.Do(0, clustertest.Set(keys[0], "1"))
		begin := clustertest.Now(t, c.Nodes[0])
		page := func() []op.Item {
			var items []op.Item
			c.Wait(func() error {
				at := c.Leader(1)
				if at < 0 {
					return errors.New("no leader")
				}
				var ok bool
				if items, ok = changesOf(t, c.Nodes[at], 1, clustertest.Now(t, c.Nodes[at]), begin); !ok {
					return errors.New("not read")
				}
				return nil
			})
			return items
		}
		child := c.Split(0, 1, nil)
		for _, k := range keys {
			c.Do(0, clustertest.Set(k, "2"))
		}
		c.Merge(0, 1, child)
		for range 2 {
			if got := page(); len(got) != len(keys) {
				t.Errorf("%d keys were written, %d changes were returned", len(keys), len(got))
			}
		}
	})
}

// A read returns no page while a transaction can still commit below its timestamp.
func TestRecentChangesWaitForIntents(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[0]
		begin := clustertest.Now(t, n)
		clustertest.Do(t, n, clustertest.Set("w/1", "x"))
		if _, ok := changesOf(t, n, 1, clustertest.Now(t, n), begin); !ok {
			t.Fatal("no changes were returned")
		}
		since := clustertest.Now(t, n)
		if _, ok := changesOf(t, n, 1, clustertest.Now(t, n), since); !ok {
			t.Fatal("the read of recent changes failed")
		}
		id, name := clustertest.Now(t, n), op.Key([]byte("w/2"))
		clustertest.Do(t, n, &op.Prewrite{Txn: id, Primary: name, AtPrimary: true, Deadline: id.Add(1_000_000), Names: []op.Name{name}, Writes: []op.Write{{Name: name, Type: 1, Value: []byte("y")}}})
		if items, ok := changesOf(t, n, 1, clustertest.Now(t, n), since); ok {
			t.Errorf("a read does not wait for a transaction: %+v", items)
		}
	})
}

// A new leader wakes all watchers, because the old leader may have died or been deposed before it
// notified them.
func TestNewLeaderWakesWatchers(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		waiting := await(t, c.Nodes[2], op.SpaceKey, "q", clustertest.Now(t, c.Nodes[2]), time.Hour)
		time.Sleep(15 * time.Second) // Wait until all nodes have the prefix and reads have stopped.
		pages := func() (n uint64) {
			for i := range c.Nodes {
				n += c.Nodes[i].Replica(1).ChangePages()
			}
			return n
		}
		before, old := pages(), c.Leader(1)
		if err := c.Nodes[old].Replica(1).Group().TransferLeadership(t.Context(), c.Nodes[(old+1)%3].Stats().NodeID); err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if pages() == before {
				return errors.New("no watcher has read yet")
			}
			return nil
		})
		c.Do(0, clustertest.Set("q1", "x"))
		if out := <-waiting; out.Err != nil || len(out.Items) != 1 {
			t.Errorf("%+v", out)
		}
	})
}

// A watcher of one slot receives its changes while other partitions are unavailable.
func TestWaitingForOneSlot(t *testing.T) {
	clustertest.Run(t, 1, 2, func(t *testing.T, c *clustertest.Cluster) {
		n := c.Nodes[0]
		key := "k"
		for i := 0; n.Router().Partition(op.Key([]byte(key))) != 1; i++ {
			key = fmt.Sprint("k", i)
		}
		slot := op.Slot([]byte(key))
		got := make(chan op.Outcome, 1)
		n.Watch().AwaitChanges(t.Context(), &op.Changes{Space: op.SpaceKey, Prefix: []byte(key), Since: clustertest.Now(t, n), Limit: 1,
			From: op.Position{Slot: slot}, To: op.Position{Slot: slot + 1}}, nil, func(out op.Outcome) { got <- out })
		time.Sleep(time.Second)
		left := n.Replica(1).Machine().State()
		if _, err := n.Replica(2).Freeze(t.Context(), &op.Freeze{By: 1, Left: left.Epoch, From: left.To, Epoch: 1}); err != nil || !n.Replica(2).Frozen() {
			t.Fatal(err)
		}
		clustertest.Do(t, n, clustertest.Set(key, "x"))
		select {
		case out := <-got:
			if out.Err != nil || len(out.Items) != 1 {
				t.Errorf("%+v", out)
			}
		case <-time.After(10 * time.Second):
			t.Error("the watcher was not woken")
		}
	})
}
