package wait_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// A waiter at its own node has no call that would time out. It would sleep for ever in a table that
// no longer sees the changes of its key.
func TestLocalWaitersFollowTheirKey(t *testing.T) {
	const events = "{q}events"
	for _, split := range []bool{false, true} {
		clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
			old := jobsLeader(c)
			pop, read := blockOn(t, c, old)[0], await(t.Context(), c, old, readFrom(events, 1, 0))
			read.wantNone(t)
			if split && c.Split(old, 1, clustertest.Position(events)) != jobsPartitionAt(c, old) {
				t.Fatal("the keys have stayed in the parent")
			}
			moveLeader(t, c, jobs, (old+1)%3)
			c.Do(old, pushOp(jobs, "a"), addEntry(events, 1))
			pop.want(t, "a", 2*promptly)
			read.want(t, "[1]", promptly)
		})
	}
}

func jobsPartitionAt(c *clustertest.Cluster, node int) uint32 {
	return c.Nodes[node].Router().Partition(op.Key([]byte(jobs)))
}

// A request can reach a replica after PartitionChanged has evicted the other waiters.
func TestOnlyTheLeaderOfAKeyQueuesWaiters(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		c.Split(0, 1, clustertest.Position(jobs))
		leader := c.AwaitLeader(1)
		for _, i := range []int{leader, (leader + 1) % 3} {
			s, replica := c.Nodes[i].Waits(), c.Nodes[i].Replica(1)
			for _, call := range []wait.Call{s.EnterList(t.Context(), replica, jobs, "n", 1), s.EnterStream(t.Context(), replica, jobs)} {
				if len(call.Outcome) == 0 {
					t.Fatalf("node %d has queued a waiter for a key of another partition", i)
				}
				if out := <-call.Outcome; i == leader && out.Status != op.Moved || i != leader && !errors.Is(out.Err, partition.ErrNotLeader) {
					t.Errorf("node %d, where node %d leads, returned %+v", i, leader, out)
				}
			}
		}
	})
}

// table drives the queue of the key jobs on a single node.
type table struct {
	t *testing.T
	n *node.Node
}

func onTable(t *testing.T, test func(q table)) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		time.Sleep(time.Second) // The grace period of the new leader ends.
		test(table{t, n})
	})
}

func (q table) enter(ctx context.Context, node string, ticket op.Timestamp) wait.Call {
	return q.n.Waits().EnterList(ctx, q.n.Replica(1), jobs, node, ticket)
}

func (q table) push() { clustertest.Do(q.t, q.n, pushOp(jobs, "a")) }

// expect checks what has happened to a call a moment later.
func (q table) expect(step string, call wait.Call, want string) {
	q.t.Helper()
	time.Sleep(10 * time.Millisecond)
	got := "waiting"
	select {
	case out := <-call.Outcome:
		switch {
		case out.Done:
			got = "woken"
		case out.Status == op.Again:
			got = "removed"
		default:
			got = "timed out"
		}
	default:
	}
	if got != want {
		q.t.Errorf("%s: the waiter is %s, want %s", step, got, want)
	}
}

func TestWaiterKeepsItsPositionBetweenCalls(t *testing.T) {
	onTable(t, func(q table) {
		slice := func(ticket op.Timestamp) wait.Call {
			ctx, cancel := context.WithTimeout(q.t.Context(), time.Millisecond)
			q.t.Cleanup(cancel)
			return q.enter(ctx, "n", ticket)
		}
		first, second, third := slice(1), slice(2), q.enter(q.t.Context(), "n", 3)
		q.expect("after its slice", first, "timed out")
		q.expect("after its slice", second, "timed out")
		q.push()
		q.expect("behind detached waiters", third, "waiting")
		first = q.enter(q.t.Context(), "n", 1)
		q.expect("back in its position", first, "woken")
		third.Leave() // It stands for a message that is late for an earlier call.
		first.Leave()
		q.expect("behind the second", third, "waiting")
		time.Sleep(wait.WakeTimeout)
		q.expect("after the second has not returned", third, "woken")
		third.Leave()
		if size := q.n.Waits().Keys().Size(); size != 0 {
			q.t.Errorf("the table still has %d queues", size)
		}
	})
}

func TestNewCallReplacesTheOldOne(t *testing.T) {
	onTable(t, func(q table) {
		ctx, cancel := context.WithCancel(q.t.Context())
		defer cancel()
		old, again := q.enter(ctx, "n", 1), q.enter(q.t.Context(), "n", 1)
		q.expect("the old call", old, "removed")
		cancel()
		q.expect("after the old call has ended", again, "waiting")
		q.push()
		q.expect("after a push", again, "woken")
	})
}

// A node that does not use a wake-up may be frozen. Each of its waiters would delay the others.
func TestUnusedWakeUpEvictsTheWaitersOfItsNode(t *testing.T) {
	onTable(t, func(q table) {
		ctx := q.t.Context()
		first, second, other := q.enter(ctx, "frozen", 1), q.enter(ctx, "frozen", 2), q.enter(ctx, "other", 3)
		q.push()
		q.expect("the first", first, "woken")
		q.expect("the second", second, "waiting")
		time.Sleep(wait.WakeTimeout)
		q.expect("the second, later", second, "removed")
		q.expect("another node's", other, "woken")
	})
}

// The waiters of the previous leader return in any order.
func TestNewLeaderWaitsForEarlierTickets(t *testing.T) {
	onTable(t, func(q table) {
		q.push()
		q.n.Waits().Keys().PartitionChanged(1)
		later := q.enter(q.t.Context(), "n", 2)
		q.expect("in the grace period", later, "waiting")
		earlier := q.enter(q.t.Context(), "n", 1)
		time.Sleep(promptly)
		q.expect("the earlier ticket", earlier, "woken")
		q.expect("the later ticket", later, "waiting")
	})
}

// On slow links, the waiters of the previous leader get four more round trips.
func TestGracePeriodFollowsThePace(t *testing.T) {
	for roundTrip, grace := range map[time.Duration]time.Duration{0: 150 * time.Millisecond, 200 * time.Millisecond: 950 * time.Millisecond} {
		onTable(t, func(q table) {
			q.push()
			synctest.Wait() // The node may be about to record its own reading.
			q.n.Router().Pace().Set(pace.Reading{QuorumRoundTrip: roundTrip})
			q.n.Waits().Keys().PartitionChanged(1)
			began := time.Now()
			later := q.enter(q.t.Context(), "n", 2)
			time.Sleep(grace - time.Millisecond)
			if len(later.Outcome) > 0 {
				q.t.Fatalf("with round trips of %v, a waiter was woken before %v", roundTrip, grace)
			}
			if out := <-q.enter(q.t.Context(), "n", 1).Outcome; !out.Done || time.Since(began) != grace {
				q.t.Errorf("with round trips of %v, the earlier ticket got %+v after %v, want %v", roundTrip, out, time.Since(began), grace)
			}
		})
	}
}

// The timer of a queue's grace period outlives the queue, and must leave its successor alone.
func TestUnrelatedEventsKeepTheWaiters(t *testing.T) {
	onTable(t, func(q table) {
		keys := q.n.Waits().Keys()
		keys.PartitionChanged(1)
		ctx, cancel := context.WithCancel(q.t.Context())
		gone := q.enter(ctx, "n", 1)
		cancel()
		q.expect("after its cancellation", gone, "removed")
		if keys.Size() > 0 {
			q.t.Error("the empty queue was kept")
		}
		list, stream := q.enter(q.t.Context(), "n", 2), q.n.Waits().EnterStream(q.t.Context(), q.n.Replica(1), "events")
		gone.Leave()
		keys.PartitionChanged(1)
		time.Sleep(promptly)
		clustertest.Do(q.t, q.n, pushOp("other", "a"))
		q.expect("a list", list, "waiting")
		q.expect("a stream", stream, "waiting")
		clustertest.Do(q.t, q.n, pushOp(jobs, "a"), addEntry("events", 1))
		q.expect("a list after a push", list, "woken")
		q.expect("a stream after an entry", stream, "woken")
	})
}

func TestOnlyElementsOfItsTypeWakeAWaiter(t *testing.T) {
	onTable(t, func(q table) {
		clustertest.Do(q.t, q.n, clustertest.Set(jobs, "v"))
		list, stream := q.enter(q.t.Context(), "n", 1), q.n.Waits().EnterStream(q.t.Context(), q.n.Replica(1), jobs)
		for _, o := range []op.Op{
			clustertest.Get(jobs), clustertest.Set(jobs, "w"), &op.Delete{Key: []byte(jobs)},
			&op.ListPush{Key: []byte(jobs), Elements: [][]byte{{1}}, IfExists: true},
		} {
			clustertest.Do(q.t, q.n, o)
			q.expect("a list", list, "waiting")
			q.expect("a stream", stream, "waiting")
		}
		q.push()
		q.expect("after a push", list, "woken")
		clustertest.Do(q.t, q.n, &op.LockAcquire{Name: []byte(jobs), Owner: []byte("o"), TTLMilli: 1000})
		next := q.enter(q.t.Context(), "n", 2)
		list.Leave()
		q.expect("after a change of the lock with that name", next, "woken")
	})
}

// The expiry of a key is not a change, so the queue learns of it from the waiter that has found nothing.
func TestWaiterIsNotWokenAgainForAnExpiredKey(t *testing.T) {
	onTable(t, func(q table) {
		call := q.enter(q.t.Context(), "n", 1)
		clustertest.Do(q.t, q.n, pushOp(jobs, "a"), &op.Expire{Key: []byte(jobs), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1}})
		q.expect("after a push", call, "woken")
		q.expect("after the expiry", q.enter(q.t.Context(), "n", 1), "waiting")
	})
}

// A command that times out has no error, and one that is cancelled makes no attempt.
func TestEndOfAKeyWait(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		attempts := 0
		command := wait.KeyCommand{Keys: [][]byte{[]byte(jobs)}, Type: op.TypeList, Try: func([][]byte, []bool) wait.TryResult {
			attempts++
			return wait.Empty
		}}
		block, err := n.Waits().TryKeys(t.Context(), command)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		done := make(chan error, 1)
		block(ctx, func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Errorf("the timeout is reported as %v", err)
		}
		clustertest.Do(t, n, pushOp(jobs, "a"), &op.GetRaw{Key: []byte(jobs)})
		attempts = 0
		if _, err := n.Waits().TryKeys(ctx, command); err == nil || attempts > 0 {
			t.Errorf("a command whose context has ended made %d attempts, and returned %v", attempts, err)
		}
	})
}

// A command that has taken an element must reply with it, even if it was cancelled meanwhile.
func TestCompletedCommandIsNotCancelled(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		p := blockOn(t, c, 0)[0]
		p.before = p.cancel
		c.Do(0, pushOp(jobs, "a"))
		p.want(t, "a", promptly)
	})
}

// A consumer registers itself, or learns that a group is missing, only in an attempt on all its streams.
func TestConsumerTriesAllItsStreams(t *testing.T) {
	clustertest.RunNode(t, 1, func(t *testing.T, n *node.Node) {
		for _, keys := range [][][]byte{{[]byte("a")}, {[]byte("a"), []byte("b")}} {
			attempts := 0
			try := func(tried [][]byte, _ []bool) wait.TryResult {
				attempts++
				if len(tried) != len(keys) {
					t.Errorf("attempt %d is on %q of %q", attempts, tried, keys)
				}
				if attempts < 9 {
					return wait.Empty
				}
				return wait.Complete
			}
			block, err := n.Waits().TryKeys(t.Context(), wait.KeyCommand{Keys: keys, Type: op.TypeStream, Group: []byte("g"), Try: try})
			if err != nil || attempts != 1 {
				t.Fatalf("the command has blocked after %d attempts, %v", attempts, err)
			}
			done := make(chan error, 1)
			block(t.Context(), func(err error) { done <- err }) // A missing group wakes its consumers.
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}

// A command blocks without an attempt only if all its keys are absent.
func TestOneAbsentKeyDoesNotBlockACommand(t *testing.T) {
	const filled, absent = "{a}jobs", "{b}jobs"
	withHooks(t, 2, func(t *testing.T, c *clustertest.Cluster, _ func(*callHook)) {
		moveLeader(t, c, filled, 0)
		moveLeader(t, c, absent, 1)
		time.Sleep(promptly)
		newPopper(c, 1, absent).start(t, c.Nodes[1].Waits()) // The leader reads a key that has a waiter.
		for _, keys := range [][]string{{filled, absent}, {absent, filled}} {
			c.Do(0, pushOp(filled, "a"))
			if p := newPopper(c, 0, keys...).start(t, c.Nodes[0].Waits()); p.blocked {
				t.Fatalf("the command on %q has blocked", keys)
			}
		}
	})
}

// A confirmation of the term proves nothing about a read that follows it.
func TestConfirmationFollowsTheLocalRead(t *testing.T) {
	const local, remote = "{a}jobs", "{b}jobs"
	withHooks(t, 2, func(t *testing.T, c *clustertest.Cluster, set func(*callHook)) {
		moveLeader(t, c, local, 0)
		moveLeader(t, c, remote, 1)
		time.Sleep(2 * promptly)
		n := c.Nodes[0]
		earlier := n.Waits().EnterList(t.Context(), n.Replica(n.Router().Partition(op.Key([]byte(local)))), local, "n", 1)
		c.Do(0, pushOp(local, "a"))
		<-earlier.Outcome
		// The local admission lasts until the earlier waiter has left.
		began := time.Now()
		time.AfterFunc(promptly, earlier.Leave)
		set(&callHook{rpc.WaitAdmit, func(call func()) {
			if time.Since(began) < promptly {
				t.Error("the other node was asked before the local admission had ended")
			}
			call()
		}})
		newPopper(c, 0, local, remote).start(t, n.Waits()).want(t, "a", promptly)
	})
}
