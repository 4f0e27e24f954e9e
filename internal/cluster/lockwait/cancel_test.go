package lockwait_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/disktest"
	"kahuna/internal/cluster/clustertest"
	cluster "kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// A client that goes while it waits for a lock led elsewhere takes no lock with it, at any moment of the grant's way to its node.
func TestClientElsewhereGoesWhileTheLockComes(t *testing.T) {
	for what, waited := range map[string]time.Duration{"a call of its own": time.Second, "a call shared with others": 7 * time.Second} {
		t.Run(what, func(t *testing.T) { goesWhileTheLockComes(t, waited) })
	}
}

func goesWhileTheLockComes(t *testing.T, waited time.Duration) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		for after := time.Duration(0); after < time.Millisecond; after += 50 * time.Microsecond {
			ask := func(owner string) *op.LockAcquire {
				return &op.LockAcquire{Name: fmt.Append(nil, after), Owner: []byte(owner), TTLMilli: 3_600_000}
			}
			c.Do(at, ask("first"))
			ctx, cancel := context.WithCancel(t.Context())
			told := make(chan op.Outcome, 1)
			c.Nodes[(at+1)%3].LockWaits().WaitThen(ctx, ask("gone"), func(out op.Outcome) { told <- out })
			time.Sleep(waited)
			go c.Do(at, &op.LockRelease{Name: ask("").Name, Owner: []byte("first")})
			time.Sleep(after)
			cancel()
			out := <-told
			time.Sleep(time.Second)
			if info := c.Do(at, &op.LockInfo{Name: ask("").Name})[0]; info.Found != (out.Err == nil) {
				t.Errorf("gone %v after the release, it was told %v, and the lock is held: %v", after, out.Err, info.Found)
			}
		}
	})
}

// Who waited for a lock led elsewhere until the time was over has left the line, though the leader can't be asked for the lock any more.
func TestWhoWaitedInVainGetsNothingLater(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Int32 // 1 + the node whose disk is
		c := clustertest.New(t, dir, 3, 1, 1)
		c.Tune = func(i int, cfg *cluster.Config) {
			cfg.DiskReserveBytes = 1
			cfg.DiskFree = func() (uint64, error) {
				if full.Load() == int32(i)+1 {
					return 0, nil
				}
				return 1 << 40, nil
			}
		}
		defer c.Close()
		c.OpenAll()
		at := c.AwaitLeader(1)
		for what, wait := range map[string]time.Duration{"a call of its own": 300 * time.Millisecond, "a call shared with others": 7 * time.Second} {
			ask := func(owner string) *op.LockAcquire {
				return &op.LockAcquire{Name: []byte(what), Owner: []byte(owner), TTLMilli: 60_000}
			}
			full.Store(0)
			time.Sleep(time.Second)
			c.Do(at, ask("first"))
			full.Store(int32(at) + 1)
			time.Sleep(time.Second)
			ctx, cancel := context.WithTimeout(t.Context(), wait+700*time.Microsecond) // the leader is told of whole milliseconds
			if out := c.Nodes[(at+1)%3].LockWaits().Wait(ctx, ask("late")); out.Err != nil || out.Done {
				t.Errorf("%s: a wait whose time is over ends with %+v", what, out)
			}
			cancel()
			time.Sleep(100 * time.Millisecond)
			c.Do(at, &op.LockRelease{Name: []byte(what), Owner: []byte("first")})
			time.Sleep(100 * time.Millisecond)
			if info := c.Do(at, &op.LockInfo{Name: []byte(what)})[0]; info.Found {
				t.Errorf("%s: who was told that it does not get the lock has it: %+v", what, info)
			}
		}
	})
}

// Locks that are let go while the node of those who wait for them is dead, and not yet known to be, are soon free for others. What the
// leader has just sent there may have arrived, so the first is not.
func TestLocksThatComeForADeadNode(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		near, far := (at+1)%3, (at+2)%3
		lines := make([]*line, 5)
		for i := range lines {
			lines[i] = newLine(t, c, fmt.Sprint("l", i))
			lines[i].dying.Store(int32(near))
			lines[i].join(t.Context(), 1, near)
		}
		time.Sleep(7 * time.Second)
		c.Net.Isolate(clustertest.Address(near))
		for _, l := range lines {
			c.Do(at, &op.LockRelease{Name: l.name, Owner: []byte("first")})
			time.Sleep(500 * time.Millisecond)
		}
		c.Stop(near)
		time.Sleep(10 * time.Second)
		for i, l := range lines[1:] {
			if got := c.Do(far, l.ask("other")); !got[0].Done {
				t.Errorf("number %d is held by an owner who died before he got it", i+1)
			}
		}
	})
}

// A client leaves while its lock is on the way into the log, and the leader that saw it leave has lost its leadership: the lock is not kept
// for a client that is gone.
func TestClientGoesWhileTheLeaderChanges(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		next := (at + 1) % 3
		l := newLine(t, c, "l")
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
