package wait_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
)

// recordWaits records the requests that can queue a waiter, and holds back the first calls for locks. It returns
// the function that delivers all of them.
func recordWaits(t *testing.T, c *clustertest.Cluster, holdBack int) (deliver func()) {
	var mu sync.Mutex
	var recorded []simnet.Request
	c.Net.SetTap(func(r simnet.Request) bool {
		kind := rpc.Kind(r.Body[0])
		if kind != rpc.WaitLock && kind != rpc.WaitUpdate {
			return false
		}
		mu.Lock()
		defer mu.Unlock()
		recorded = append(recorded, r)
		return len(recorded) <= holdBack
	})
	return func() {
		c.Net.SetTap(nil)
		if len(recorded) == 0 {
			t.Fatal("no request was recorded")
		}
		for _, r := range recorded {
			_ = c.Net.Deliver(r)
		}
		time.Sleep(1050 * time.Millisecond) // The leader has then skipped the waiters of late updates.
	}
}

func transfer(t *testing.T, c *clustertest.Cluster, id uint32, to int) {
	t.Helper()
	if from := c.AwaitLeader(id); from != to {
		if err := c.Nodes[from].Replica(id).Group().TransferLeadership(t.Context(), c.Nodes[to].Stats().NodeID); err != nil {
			t.Fatal(err)
		}
	}
}

// warmUp makes a node learn what it needs for a call, so that its next one is a single request.
func warmUp(t *testing.T, c *clustertest.Cluster, node int) {
	<-awaitLock(t.Context(), c, node, &op.LockAcquire{Name: []byte("warm"), Owner: []byte("up"), TTLMilli: 1})
}

func TestAnsweredWaitNeverRunsAgain(t *testing.T) {
	for name, between := range map[string]func(t *testing.T, c *clustertest.Cluster, at int){
		"nothing": func(*testing.T, *clustertest.Cluster, int) {},
		"two elections": func(t *testing.T, c *clustertest.Cluster, at int) {
			transfer(t, c, 1, (at+2)%3)
		},
		"a restart of the leader": func(_ *testing.T, c *clustertest.Cluster, at int) {
			c.Stop(at)
			c.Open(at)
			c.WaitReady(at)
		},
		"a split and a merge": func(_ *testing.T, c *clustertest.Cluster, at int) {
			c.Merge(at, 1, c.Split(at, 1, clustertest.Position("l")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "two elections" {
				longtest.SkipIfQuick(t)
			}
			clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
				for _, granted := range []bool{true, false} {
					for holdBack := range 2 {
						at := c.AwaitLeader(1)
						warmUp(t, c, (at+1)%3)
						if !granted {
							c.Do(at, ownerAsks("first"))
						}
						deliver := recordWaits(t, c, holdBack)
						ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
						if out := <-awaitLock(ctx, c, (at+1)%3, ownerAsks("late")); out.Err != nil || out.Done != granted {
							t.Fatalf("the wait ended with %v, granted %v", out.Err, out.Done)
						}
						cancel()
						c.Do(at, &op.LockBreak{Name: []byte("l"), AnyOwner: true})
						between(t, c, at)
						time.Sleep(time.Second)
						transfer(t, c, 1, at)
						time.Sleep(time.Second)
						deliver()
						if info := c.Do(at, &op.LockInfo{Name: []byte("l")})[0]; info.Found {
							t.Fatalf("granted %v, %d calls held back: a late request has acquired the lock", granted, holdBack)
						}
					}
				}
			})
		})
	}
}

// The log has the grant, whose response is lost together with the leader. The wait must neither miss nor repeat it.
func TestLeaderFailsDuringGrant(t *testing.T) {
	for _, keep := range []bool{false, true} {
		clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
			at := c.AwaitLeader(1)
			near, got := (at+1)%3, make(chan op.Outcome, 1)
			c.Do(at, ownerAsks("first"))
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			defer cancel()
			c.Nodes[near].Waits().AwaitLock(ctx, wait.Lock{Acquire: ownerAsks("second"), Keep: keep}, func(out op.Outcome) { got <- out })
			time.Sleep(100 * time.Millisecond)
			c.Net.Cut(clustertest.Address(at), clustertest.Address(near))
			c.Do(at, &op.LockRelease{Name: []byte("l"), Owner: []byte("first")})
			token := c.Do(at, &op.LockInfo{Name: []byte("l")})[0].Lock.Holds[0].Token
			c.Net.Isolate(clustertest.Address(at))
			if out := <-got; out.Err != nil || !out.Done || out.Found || op.Timestamp(out.Int) != token {
				t.Errorf("keep %v: the wait ended with %+v, want the token %d", keep, out, token)
			}
			c.Net.Heal()
		})
	}
}

// A rolling upgrade moves the leadership and ends with its finalization.
func TestWaitsOutlastAnUpgrade(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartAt(t, dir, 3, 1, op.Oldest)
		defer c.Close()
		l := newQueue(t, c, "l")
		l.join(t.Context(), 6, 0, 1, 2)
		time.Sleep(6 * time.Second)
		l.join(t.Context(), 6, 0, 1, 2)
		transfer(t, c, 1, (c.AwaitLeader(1)+1)%3)
		time.Sleep(time.Second)
		l.pass(0, 0, 3)
		c.Finalize()
		l.pass(0, 3, 6)
		transfer(t, c, 1, (c.AwaitLeader(1)+1)%3)
		time.Sleep(time.Second)
		l.pass(0, 6, 12)
	})
}

// The waiters at the back of a long queue only watch, but each has left its write with the leader before its turn.
func TestLongQueueTakesOneEntryPerGrant(t *testing.T) {
	const waiters = 20
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at, l := c.AwaitLeader(1), newQueue(t, c, "l")
		l.join(t.Context(), waiters, (at+1)%3)
		time.Sleep(6 * time.Second)
		_, _, before := c.Nodes[at].Replica(1).Stats()
		for i := range waiters {
			l.pass(at, i, i+1)
			time.Sleep(10 * time.Millisecond)
		}
		if _, _, after := c.Nodes[at].Replica(1).Stats(); after-before > waiters+1 {
			t.Errorf("%d grants took %d entries", waiters, after-before)
		}
	})
}

// LOCKBREAK leaves the holder records of a lock with many holders behind.
func TestBrokenHolderWaitsItsTurn(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		reader := func(i int) *op.LockAcquire {
			o := ownerAsks(fmt.Sprintf("%036d", i))
			o.Shared = true
			return o
		}
		for i := range 200 {
			c.Do(0, reader(i))
		}
		c.Do(0, &op.LockBreak{Name: []byte("l"), AnyOwner: true}, ownerAsks("first"))
		_, _, before := c.Nodes[0].Replica(1).Stats()
		got := awaitLock(t.Context(), c, 0, reader(7))
		time.Sleep(time.Second)
		if _, _, after := c.Nodes[0].Replica(1).Stats(); len(got) > 0 || after != before {
			t.Errorf("%d waits have ended, after %d entries", len(got), after-before)
		}
		c.Do(0, &op.LockRelease{Name: []byte("l"), Owner: []byte("first")})
		if out := <-got; !out.Done {
			t.Errorf("the wait ended with %+v", out)
		}
	})
}

// A node can hear of the new leader before it has the old one's answer.
func TestTransferLeavesNoWaitUncertain(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		l := newQueue(t, c, "l")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		l.join(ctx, 9, 0, 1, 2) // It reports the errors of the waits.
		c.Net.SetFaults(simnet.Faults{DelayMax: 40 * time.Millisecond})
		for range 20 {
			time.Sleep(2 * time.Second)
			transfer(t, c, 1, (c.AwaitLeader(1)+1)%3)
		}
		c.Net.SetFaults(simnet.Faults{})
		time.Sleep(2 * time.Second)
		if n := c.Nodes[c.AwaitLeader(1)].Replica(1).Locks().WaitersFor(l.name); n != 9 {
			t.Errorf("%d of 9 owners still wait", n)
		}
	})
}

// A woken waiter has the time for a write only if its node is there to receive the wake-up.
func TestTurnThatNoNodePollsIsSoonGivenUp(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		deliver, got := recordWaits(t, c, 0), make(chan op.Outcome, 1)
		c.Nodes[(at+1)%3].Waits().AwaitLock(t.Context(), wait.Lock{Acquire: ownerAsks("late"), Waited: time.Hour}, func(out op.Outcome) { got <- out })
		<-got
		c.Do(at, &op.LockBreak{Name: []byte("l"), AnyOwner: true})
		time.Sleep(20 * time.Second) // The session ends, so the late update opens another.
		waiters := func() int { return c.Nodes[at].Replica(1).Locks().WaitersFor([]byte("l")) }
		go deliver()
		time.Sleep(900 * time.Millisecond)
		before := waiters()
		time.Sleep(200 * time.Millisecond)
		if after := waiters(); before != 1 || after != 0 {
			t.Errorf("the lock had %d waiters, and then %d", before, after)
		}
	})
}
