package wait_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// A client that cancels a remote wait never ends up holding the lock unknowingly, at any point of
// the grant's delivery.
func TestCancelRacesWithRemoteGrant(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	for what, waited := range map[string]time.Duration{"direct call": time.Second, "subscription": 7 * time.Second} {
		t.Run(what, func(t *testing.T) { cancelDuringGrant(t, waited) })
	}
}

func cancelDuringGrant(t *testing.T, waited time.Duration) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		for after := time.Duration(0); after < time.Millisecond; after += 50 * time.Microsecond {
			ask := func(owner string) *op.LockAcquire {
				return &op.LockAcquire{Name: fmt.Append(nil, after), Owner: []byte(owner), TTLMilli: 3_600_000}
			}
			c.Do(at, ask("first"))
			ctx, cancel := context.WithCancel(t.Context())
			outcome := make(chan op.Outcome, 1)
			c.Nodes[(at+1)%3].Waits().WaitThen(ctx, ask("gone"), func(out op.Outcome) { outcome <- out })
			time.Sleep(waited)
			go c.Do(at, &op.LockRelease{Name: ask("").Name, Owner: []byte("first")})
			time.Sleep(after)
			cancel()
			out := <-outcome
			time.Sleep(time.Second)
			if info := c.Do(at, &op.LockInfo{Name: ask("").Name})[0]; info.Found != (out.Err == nil) {
				t.Errorf("cancelled %v after the release: error %v, lock held: %v", after, out.Err, info.Found)
			}
		}
	})
}

// A remote waiter that times out leaves the queue, even if the leader refuses new lock requests.
func TestNoGrantAfterTimeout(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Int32 // 1 + the index of the node whose disk is full
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(i int, cfg *node.Config) {
			cfg.DiskReserveBytes = 1
			cfg.DiskFree = func() (uint64, error) {
				if full.Load() == int32(i)+1 {
					return 0, nil
				}
				return 1 << 40, nil
			}
		}
		defer c.Close()
		defer full.Store(0) // A store on a full disk is left open.
		c.OpenAll()
		at := c.AwaitLeader(1)
		for what, wait := range map[string]time.Duration{"direct call": 300 * time.Millisecond, "subscription": 7 * time.Second} {
			ask := func(owner string) *op.LockAcquire {
				return &op.LockAcquire{Name: []byte(what), Owner: []byte(owner), TTLMilli: 60_000}
			}
			full.Store(0)
			time.Sleep(time.Second)
			c.Do(at, ask("first"))
			full.Store(int32(at) + 1)
			time.Sleep(time.Second)
			// The leader receives whole milliseconds.
			ctx, cancel := context.WithTimeout(t.Context(), wait+700*time.Microsecond)
			if out := c.Nodes[(at+1)%3].Waits().Wait(ctx, ask("late")); out.Err != nil || out.Done {
				t.Errorf("%s: a wait that timed out returned %+v", what, out)
			}
			cancel()
			time.Sleep(100 * time.Millisecond)
			c.Do(at, &op.LockRelease{Name: []byte(what), Owner: []byte("first")})
			time.Sleep(100 * time.Millisecond)
			if info := c.Do(at, &op.LockInfo{Name: []byte(what)})[0]; info.Found {
				t.Errorf("%s: the owner that timed out holds the lock: %+v", what, info)
			}
		}
	})
}

// The long waiters of a dead node get no locks.
func TestWatchesOfADeadNodeAreSkipped(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		near, far := (at+1)%3, (at+2)%3
		queues := make([]*queue, 5)
		for i := range queues {
			queues[i] = newQueue(t, c, fmt.Sprint("l", i))
			queues[i].dying.Store(int32(near))
			queues[i].join(t.Context(), 1, near)
		}
		time.Sleep(7 * time.Second)
		c.Net.Isolate(clustertest.Address(near))
		for _, l := range queues {
			c.Do(at, &op.LockRelease{Name: l.name, Owner: []byte("first")})
			time.Sleep(500 * time.Millisecond)
		}
		c.Stop(near)
		time.Sleep(10 * time.Second)
		for i, l := range queues {
			if got := c.Do(far, l.ask("other")); !got[0].Done {
				t.Errorf("lock %d is held by a waiter of the dead node", i)
			}
		}
	})
}

// A client cancels while its grant is being committed, and the leader then loses its leadership.
// The lock must not stay held.
func TestCancelDuringLeaderChange(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		next := (at + 1) % 3
		l := newQueue(t, c, "l")
		ctx, cancel := context.WithCancel(t.Context())
		l.join(ctx, 1, at)
		time.Sleep(time.Second)
		c.Net.Cut(clustertest.Address(next), clustertest.Address(at))
		c.Net.Cut(clustertest.Address((at+2)%3), clustertest.Address(at))
		go c.Nodes[at].Router().Do(t.Context(), []op.Op{&op.LockRelease{Name: l.name, Owner: []byte("first")}})
		time.Sleep(100 * time.Millisecond)
		cancel()
		time.Sleep(5 * time.Second)
		c.Net.Heal()
		time.Sleep(10 * time.Second)
		if info := c.Do(next, &op.LockInfo{Name: l.name})[0]; info.Found {
			t.Errorf("held by %q", info.Lock.Holds[0].Owner)
		}
	})
}
