package wait_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
)

// awaitLock starts a wait through a node and returns the channel for its outcome.
// awaitLock starts a wait whose first attempt is a call.
func awaitLock(ctx context.Context, c *clustertest.Cluster, node int, o *op.LockAcquire) <-chan op.Outcome {
	got := make(chan op.Outcome, 1)
	c.Nodes[node].Waits().AwaitLock(ctx, wait.Lock{Acquire: o, Waited: time.Nanosecond}, func(out op.Outcome) { got <- out })
	return got
}

// A release at any time around the end of a wait either gives the waiter its token, or leaves no
// trace of the waiter in the lock's history.
func TestReleaseNearDeadline(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		type race struct {
			lock op.LockAcquire
			got  <-chan op.Outcome
		}
		var races []race
		since := clustertest.Now(t, c.Nodes[at])
		for _, path := range []struct {
			node  int
			wait  time.Duration
			early bool
		}{
			{at, time.Second, false}, {(at + 1) % 3, time.Second, false}, {(at + 1) % 3, 6 * time.Second, false},
			{at, time.Second, true}, {(at + 1) % 3, time.Second, true}, {(at + 1) % 3, 6 * time.Second, true},
		} {
			for i := range 30 {
				holder := op.LockAcquire{Name: fmt.Append(nil, "l", len(races)), Owner: []byte("first"), TTLMilli: 3_600_000}
				c.Do(at, &holder)
				o := holder
				o.Owner, o.Shared = []byte("second"), i%2 == 0
				d := path.wait + 700*time.Microsecond // The leader receives whole milliseconds.
				ctx, cancel := context.WithTimeout(t.Context(), d)
				defer cancel()
				if path.early {
					done := make(chan struct{})
					ctx = interrupted{done}
					time.AfterFunc(d, func() { close(done) })
				}
				races = append(races, race{o, awaitLock(ctx, c, path.node, &o)})
				time.AfterFunc(d+time.Duration(i-20)*100*time.Microsecond, func() {
					c.Do(at, &op.LockRelease{Name: o.Name, Owner: holder.Owner})
				})
				time.Sleep(10 * time.Millisecond)
			}
		}
		time.Sleep(8 * time.Second)
		page := c.Nodes[at].Router().Changes(t.Context(), &op.Changes{Space: op.SpaceLock, Since: since, Limit: 1000, MaxBytes: 1 << 20})
		grants := 0
		for _, r := range races {
			held := slices.ContainsFunc(page.Items, func(it op.Item) bool {
				return string(it.Key) == string(r.lock.Name) && strings.Contains(string(it.Value), "second")
			})
			if out := <-r.got; out.Err != nil || out.Done != held {
				t.Errorf("%s: granted %v, error %v, but in the history: %v", r.lock.Name, out.Done, out.Err, held)
			}
			if held {
				grants++
			}
		}
		if grants == 0 || grants == len(races) {
			t.Errorf("%d of %d waits were granted: the releases missed the deadline", grants, len(races))
		}
	})
}

// interrupted is a context that ends early with context.DeadlineExceeded, as CLIENT UNBLOCK does.
type interrupted struct{ done chan struct{} }

func (interrupted) Deadline() (time.Time, bool) { return time.Now().Add(time.Hour), true }
func (c interrupted) Done() <-chan struct{}     { return c.done }
func (interrupted) Value(any) any               { return nil }

func (c interrupted) Err() error {
	select {
	case <-c.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// Waiters on nodes with and without a replica move from an unreachable leader to the new one in
// time to keep their order. A wait that then times out is not uncertain.
func TestWaitersFollowNewLeader(t *testing.T) {
	clustertest.Run(t, 4, 1, func(t *testing.T, c *clustertest.Cluster) {
		old := c.AwaitLeader(1)
		others := []int{(old + 1) % 4, (old + 2) % 4, (old + 3) % 4}
		l, other := newQueue(t, c, "l"), newQueue(t, c, "other")
		l.join(t.Context(), 6, others...)
		time.Sleep(6 * time.Second)
		l.join(t.Context(), 6, others...) // These are direct calls.
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		refused := awaitLock(ctx, c, others[0], other.ask("late"))
		time.Sleep(100 * time.Millisecond)
		c.Net.Isolate(clustertest.Address(old))
		c.Wait(func() error {
			if at := c.Leader(1); at < 0 || at == old {
				return errors.New("no new leader")
			}
			return nil
		})
		time.Sleep(150 * time.Millisecond)
		if n := c.Nodes[c.Leader(1)].Replica(1).Locks().WaitersFor(l.name); n != 12 {
			t.Errorf("%d of 12 waiters are at the new leader", n)
		}
		time.Sleep(4 * time.Second) // The TSO may need a new leader too.
		l.pass(others[0], 0, 12)
		if out := <-refused; out.Err != nil || out.Done {
			t.Errorf("a wait for a held lock ended with %v, granted %v", out.Err, out.Done)
		}
	})
}

// Without a quorum, lock waits and change feed waits fail after about the request timeout, on the
// deposed leader, on a follower and on a node without a replica.
func TestWaitsWithoutQuorumFail(t *testing.T) {
	clustertest.Run(t, 4, 1, func(t *testing.T, c *clustertest.Cluster) {
		at, l := c.AwaitLeader(1), newQueue(t, c, "l")
		since := clustertest.Now(t, c.Nodes[at])
		var locks []<-chan op.Outcome
		feeds := make(chan op.Outcome, len(c.Nodes))
		for round := range 2 { // Subscriptions, then direct calls.
			time.Sleep(6 * time.Second)
			for i, n := range c.Nodes {
				locks = append(locks, awaitLock(t.Context(), c, i, l.ask(fmt.Sprint(round, i))))
				if round == 0 {
					n.Watch().AwaitChanges(t.Context(), &op.Changes{Space: op.SpaceKey, Since: since, Limit: 1, MaxBytes: 1}, nil,
						func(out op.Outcome) { feeds <- out })
				}
			}
		}
		time.Sleep(100 * time.Millisecond)
		for i := range c.Nodes {
			c.Net.Isolate(clustertest.Address(i))
		}
		time.Sleep(router.DefaultTimeout - 100*time.Millisecond)
		if len(feeds) > 0 || slices.ContainsFunc(locks, func(got <-chan op.Outcome) bool { return len(got) > 0 }) {
			t.Error("a wait ended before the request timeout")
		}
		time.Sleep(4 * time.Second)
		for i, got := range locks {
			want := router.ErrUncertain                   // The leader may have granted the lock.
			if i%len(c.Nodes) == at || i < len(c.Nodes) { // A watch changes nothing.
				want = router.ErrClusterDown
			}
			if len(got) == 0 {
				t.Errorf("lock wait %d has not ended", i)
			} else if out := <-got; !errors.Is(out.Err, want) {
				t.Errorf("lock wait %d ended with %v, want %v", i, out.Err, want)
			}
		}
		if len(feeds) != len(c.Nodes) {
			t.Errorf("%d of %d change feed waits have ended", len(feeds), len(c.Nodes))
		}
		for range len(feeds) {
			if out := <-feeds; !errors.Is(out.Err, router.ErrClusterDown) {
				t.Errorf("a change feed wait ended with %v", out.Err)
			}
		}
		c.Net.Heal()
	})
}

// A grant whose response is lost and whose TTL ends before the waiter learns of it is neither a token nor a refusal.
func TestLostGrantIsUncertain(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		at := c.AwaitLeader(1)
		near, l := (at+1)%3, newQueue(t, c, "l")
		short := l.ask("short")
		short.TTLMilli = 100
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		got := awaitLock(ctx, c, near, short)
		time.Sleep(time.Second)
		next := awaitLock(t.Context(), c, at, l.ask("next"))
		c.Net.Cut(clustertest.Address(at), clustertest.Address(near))
		c.Do(at, &op.LockRelease{Name: l.name, Owner: []byte("first")})
		<-next
		c.Net.Heal()
		if out := <-got; !errors.Is(out.Err, router.ErrUncertain) {
			t.Errorf("the wait ended with %v, granted %v", out.Err, out.Done)
		}
	})
}

// A pessimistic lock request moves from an unreachable leader to the new one at once.
func TestBlockingReadFollowsNewLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		old := c.AwaitLeader(1)
		via, txn := c.Nodes[(old+1)%3], clustertest.Now(t, c.Nodes[old])
		c.Net.Isolate(clustertest.Address(old))
		o := &op.PessimisticLock{Txn: txn, Names: []op.Name{op.Lock([]byte("k"))}, WaitMilli: 1000, TTLMilli: 10_000}
		if out := via.Router().Do(t.Context(), []op.Op{o})[0]; out.Err != nil || !out.Done {
			t.Errorf("the request ended with %v, granted %v", out.Err, out.Done)
		}
	})
}
