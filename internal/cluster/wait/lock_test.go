package wait_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
)

// Owners on different nodes share one FIFO queue, and keep their positions across slices.
func TestQueueOrderAcrossNodes(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		ask := func(owner string) *op.LockAcquire {
			return &op.LockAcquire{Name: []byte("l"), Owner: []byte(owner), TTLMilli: 60_000}
		}
		c.Do(0, ask("first"))
		got := make(chan string, 9)
		for i := range 9 {
			owner := fmt.Sprint("owner ", i)
			go func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				out := c.Nodes[i%3].Waits().Wait(ctx, ask(owner))
				if out.Err != nil || !out.Done {
					t.Errorf("%s: %+v", owner, out)
				}
				got <- owner
			}()
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(12 * time.Second) // several polls
		held := "first"
		for i := range 9 {
			c.Do(i%3, &op.LockRelease{Name: []byte("l"), Owner: []byte(held)})
			if held = <-got; held != fmt.Sprint("owner ", i) {
				t.Fatalf("%s came as number %d", held, i)
			}
		}
	})
}

// A waiter whose client has gone is skipped.
func TestCancelledRemoteWaiterIsSkipped(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		ask := func(owner string) *op.LockAcquire {
			return &op.LockAcquire{Name: []byte("l"), Owner: []byte(owner), TTLMilli: 60_000}
		}
		c.Do(0, ask("first"))
		away := (c.AwaitLeader(1) + 1) % 3
		ctx, cancel := context.WithCancel(t.Context())
		gone := make(chan op.Outcome)
		go func() { gone <- c.Nodes[away].Waits().Wait(ctx, ask("gone")) }()
		time.Sleep(time.Second)
		cancel()
		if out := <-gone; out.Err == nil {
			t.Errorf("a cancelled wait returned %+v", out)
		}
		second := make(chan op.Outcome)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			second <- c.Nodes[away].Waits().Wait(ctx, ask("second"))
		}()
		time.Sleep(time.Second)
		c.Do(0, &op.LockRelease{Name: []byte("l"), Owner: []byte("first")})
		if out := <-second; !out.Done {
			t.Errorf("the waiter behind a cancelled one got %+v", out)
		}
	})
}

// The leader would keep the position of a waiter that did not leave, and delay the next one.
func TestTimedOutWaiterDoesNotDelayTheNext(t *testing.T) {
	clustertest.Run(t, 2, 1, func(t *testing.T, c *clustertest.Cluster) {
		for i, timeout := range []time.Duration{time.Second, time.Second, 5 * time.Second, 5 * time.Second, 7 * time.Second, 7 * time.Second} {
			node, l := i%2, newQueue(t, c, fmt.Sprint("l", i))
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			l.join(ctx, 1, node)
			l.join(t.Context(), 1, node)
			time.Sleep(timeout)
			began := time.Now()
			l.pass(node, 1, 2)
			if took := time.Since(began); took > promptly {
				t.Errorf("after a wait of %v through node %d, the next waiter got the lock after %v", timeout, node, took)
			}
		}
	})
}

// Nothing else may read the lock, so the waiter itself must resolve the intent.
func TestWaiterResolvesAnAbandonedIntent(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		ask := func(owner string) *op.LockAcquire {
			return &op.LockAcquire{Name: []byte("l"), Owner: []byte(owner), TTLMilli: 60_000}
		}
		c.Do(0, &op.Prepare{Ops: []op.Op{ask("abandoned")}, Txn: clustertest.Now(t, c.Nodes[0]), Primary: op.Key([]byte("p"))})
		ctx, cancel := context.WithTimeout(t.Context(), 2*router.RecordDelay)
		defer cancel()
		if out := c.Nodes[0].Waits().Wait(ctx, ask("waiter")); !out.Done || ctx.Err() != nil {
			t.Errorf("the wait ended with %+v, and its context with %v", out, ctx.Err())
		}
	})
}

// queue is a set of numbered owners that wait for one lock through the nodes of a cluster.
type queue struct {
	t    *testing.T
	c    *clustertest.Cluster
	name []byte
	held string
	next int
	got  chan string

	dying atomic.Int32 // a node whose waits are expected to fail
}

func newQueue(t *testing.T, c *clustertest.Cluster, name string) *queue {
	l := &queue{t: t, c: c, name: []byte(name), held: "first", got: make(chan string, 1000)}
	l.dying.Store(-1)
	c.Do(0, l.ask("first"))
	return l
}

func (l *queue) ask(owner string) *op.LockAcquire {
	return &op.LockAcquire{Name: l.name, Owner: []byte(owner), TTLMilli: 3_600_000}
}

// join adds waiters in quick succession, round-robin through the given nodes.
func (l *queue) join(ctx context.Context, count int, nodes ...int) {
	for range count {
		owner, through := fmt.Sprint("owner ", l.next), nodes[l.next%len(nodes)]
		l.next++
		l.c.Nodes[through].Waits().WaitThen(ctx, l.ask(owner), func(out op.Outcome) {
			if out.Err == nil && out.Done {
				l.got <- owner
			} else if ctx.Err() == nil && l.dying.Load() != int32(through) {
				l.t.Errorf("%s: %v", owner, out.Err)
			}
		})
		time.Sleep(20 * time.Millisecond)
	}
}

// pass passes the lock from owner to owner and checks the order.
func (l *queue) pass(through, from, to int) {
	l.t.Helper()
	for i := from; i < to; i++ {
		l.c.Do(through, &op.LockRelease{Name: l.name, Owner: []byte(l.held)})
		if l.held = <-l.got; l.held != fmt.Sprint("owner ", i) {
			l.t.Fatalf("%s came in place of number %d", l.held, i)
		}
	}
}

// Waiters keep their positions across a leader change, and when a split moves the lock to another
// partition.
func TestQueueSurvivesLeaderChangeAndSplit(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		l := newQueue(t, c, "{line}")
		l.join(t.Context(), 24, 0, 1, 2)
		time.Sleep(2 * time.Second)
		l.join(t.Context(), 6, 0, 1, 2) // These have waited for less than a slice.
		old := c.AwaitLeader(1)
		if err := c.Nodes[old].Replica(1).Group().TransferLeadership(t.Context(), c.Nodes[(old+1)%3].Stats().NodeID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		l.pass(old, 0, 10)
		child := c.Split(0, 1, clustertest.Position("{line}"))
		time.Sleep(time.Second)
		if at := c.Nodes[0].Router().Partition(op.Lock(l.name)); at != child {
			t.Fatalf("the lock is in partition %d, not in the new one", at)
		}
		l.pass(0, 10, 30)
	})
}

// A lock that is free when a new leader starts goes to the longest waiter, whichever waiter
// reconnects first.
func TestFreeLockAfterLeaderChange(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		for round := range 4 {
			next := (at + 1 + round%2) % 3
			l := newQueue(t, c, fmt.Sprint("l", round))
			l.join(t.Context(), 1, 3-at-next) // This waiter's node has to discover the new leader.
			time.Sleep(time.Second)
			l.join(t.Context(), 6, next, at, 3-at-next)
			var passed sync.WaitGroup
			passed.Go(func() { l.pass(next, 0, 7) })
			if err := c.Nodes[at].Replica(1).Group().TransferLeadership(t.Context(), c.Nodes[next].Stats().NodeID); err != nil {
				t.Fatal(err)
			}
			passed.Wait()
			at = c.AwaitLeader(1)
		}
	})
}

// Without a quorum, a wait fails soon after its deadline, before the client stops listening.
func TestWaitWithoutQuorumEnds(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Do(0, clustertest.Set("k", "v"))
		c.Stop(1)
		c.Stop(2)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		out := c.Nodes[0].Waits().Wait(ctx, &op.LockAcquire{Name: []byte("l"), Owner: []byte("a"), TTLMilli: 10_000})
		if took := time.Since(began); out.Err == nil || took > 4*time.Second {
			t.Errorf("%+v after %v", out, took)
		}
	})
}

// Idle remote waiters cost no messages. They get the lock in order, and leave the queue when their
// clients or their node go away.
func TestManyRemoteWaiters(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		near, far := (at+1)%3, (at+2)%3
		calls := func() int {
			before := c.Net.Counters().Calls
			time.Sleep(time.Minute)
			return c.Net.Counters().Calls - before
		}
		alone := calls()
		l := newQueue(t, c, "l")
		ctx, cancel := context.WithCancel(t.Context())
		l.join(ctx, 300, near)
		l.join(t.Context(), 20, far)
		time.Sleep(10 * time.Second)
		if busy := calls(); busy > alone+100 {
			t.Errorf("%d calls in a minute in which 320 owners wait, and %d without them", busy, alone)
		}
		if n := c.Nodes[at].Replica(1).Locks().Waiters(); n != 320 {
			t.Errorf("%d wait", n)
		}
		l.pass(far, 0, 5)
		cancel()
		time.Sleep(time.Second)
		l.pass(near, 300, 305)
		l.join(t.Context(), 1, near)
		l.dying.Store(int32(far))
		c.Stop(far)
		time.Sleep(10 * time.Second)
		l.pass(near, 320, 321)
	})
}

// After a quick restart, a node's new waiters never receive results meant for those of its previous
// process.
func TestWaitsAfterQuickRestart(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		near := (at + 1) % 3
		before, after := newQueue(t, c, "before"), newQueue(t, c, "after")
		before.join(t.Context(), 257, near)
		time.Sleep(6 * time.Second)
		before.dying.Store(int32(near))
		c.Net.Isolate(clustertest.Address(near))
		// Its result is in flight when the node dies.
		c.Do(at, &op.LockRelease{Name: before.name, Owner: []byte("first")})
		time.Sleep(10 * time.Millisecond)
		c.Stop(near)
		c.Net.Heal()
		c.Open(near)
		c.WaitReady(near)
		for i := range 400 {
			owner := fmt.Sprint("new owner ", i)
			c.Nodes[near].Waits().WaitThen(t.Context(), after.ask(owner), func(out op.Outcome) {
				if out.Done {
					after.got <- owner
				}
			})
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Second)
		c.Do(at, &op.LockBreak{Name: before.name, AnyOwner: true})
		time.Sleep(time.Second)
		if len(after.got) > 0 {
			t.Errorf("%s was granted a lock that %s holds", <-after.got, after.held)
		}
		c.Do(at, &op.LockRelease{Name: after.name, Owner: []byte(after.held)})
		time.Sleep(time.Second)
		if len(after.got) != 1 {
			t.Errorf("%d owners got the released lock", len(after.got))
		}
	})
}

// An owner that asks for another lock mode through another node waits only for the new mode, as it
// does on one node.
func TestOwnerInTwoModes(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		for _, waited := range []time.Duration{time.Second, 7 * time.Second} {
			l := newQueue(t, c, fmt.Sprint("l", waited))
			first, second := make(chan op.Outcome, 1), make(chan op.Outcome, 1)
			c.Nodes[(at+1)%3].Waits().WaitThen(t.Context(), l.ask("a"), func(out op.Outcome) { first <- out })
			time.Sleep(waited)
			shared := l.ask("a")
			shared.Shared = true
			c.Nodes[(at+2)%3].Waits().WaitThen(t.Context(), shared, func(out op.Outcome) { second <- out })
			time.Sleep(time.Second)
			if len(first) != 1 || len(second) != 0 {
				t.Errorf("after %v: %d and %d of the two waits have ended", waited, len(first), len(second))
			}
			c.Do(at, &op.LockRelease{Name: l.name, Owner: []byte("first")})
			time.Sleep(time.Second)
			if len(second) != 1 || !(<-second).Done {
				t.Errorf("after %v: the later wait has not got the lock", waited)
			}
		}
	})
}

// The lock has room for the late owner, but an earlier one waits for it.
func TestFirstWritePassesNoWaiter(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		for name, mode := range map[string]op.LockAcquire{"shared": {Shared: true}, "semaphore": {Permits: 2}} {
			l := &queue{name: []byte(name)}
			inMode := func(owner string) *op.LockAcquire {
				o := l.ask(owner)
				o.Shared, o.Permits = mode.Shared, mode.Permits
				return o
			}
			c.Do(at, inMode("first"))
			if mode.Shared {
				awaitLock(t.Context(), c, at, l.ask("writer"))
			} else { // The permit becomes free while its waiter is between two slices.
				c.Do(at, inMode("second"))
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				ended := make(chan op.Outcome, 1)
				c.Nodes[at].Waits().AwaitLock(ctx, wait.Lock{Acquire: inMode("sliced"), Keep: true}, func(out op.Outcome) { ended <- out })
				<-ended
				c.Do(at, &op.LockRelease{Name: l.name, Owner: []byte("second")})
			}
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			c.Do((at+1)%3, clustertest.Set("k", "v")) // A wait begins with a write only after another one.
			if out := c.Nodes[(at+1)%3].Waits().Wait(ctx, inMode("late")); out.Done || out.Err != nil {
				t.Errorf("%s: the late wait ended with %+v", name, out)
			}
		}
	})
}

func TestFirstWriteJoinsTheQueueBehindAnIntent(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		l := newQueue(t, c, "l")
		release := &op.LockRelease{Name: l.name, Owner: []byte("first")}
		c.Do(at, &op.Prepare{Ops: []op.Op{release}, Txn: clustertest.Now(t, c.Nodes[at]), Primary: op.Key([]byte("p"))})
		c.Do((at+1)%3, clustertest.Set("k", "v")) // A wait begins with a write only after another one.
		c.Nodes[(at+1)%3].Waits().WaitThen(t.Context(), l.ask("waiter"), func(op.Outcome) {})
		time.Sleep(200 * time.Millisecond)
		if n := c.Nodes[at].Replica(1).Locks().WaitersFor(l.name); n != 1 {
			t.Errorf("%d owners are in the queue, want 1", n)
		}
	})
}
