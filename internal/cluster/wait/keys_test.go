package wait_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/raftgroup/simnet"
)

const jobs = "{q}jobs"

// popper is a blocking command that pops one element.
type popper struct {
	router *router.Router
	keys   [][]byte
	cancel context.CancelFunc
	// before runs at the start of each attempt after the command has blocked.
	before   func()
	blocked  bool
	wakeUps  atomic.Int32 // attempts since it has blocked
	reserved []bool       // of the last attempt
	got      string
	done     chan error
}

func newPopper(c *clustertest.Cluster, node int, keys ...string) *popper {
	p := &popper{router: c.Nodes[node].Router(), before: func() {}, done: make(chan error, 1)}
	for _, key := range keys {
		p.keys = append(p.keys, []byte(key))
	}
	return p
}

// start makes the first attempt, and blocks the command if that finds nothing.
func (p *popper) start(t *testing.T, s *wait.Service) *popper {
	t.Helper()
	block, err := s.TryKeys(t.Context(), wait.KeyCommand{Keys: p.keys, Type: op.TypeList, Try: p.try, TryLast: p.tryLast})
	if block == nil {
		p.done <- err
		return p
	}
	p.blocked = true
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(t.Context())
	block(ctx, func(err error) { p.done <- err })
	return p
}

func (p *popper) try(keys [][]byte, reserved []bool) wait.TryResult {
	p.reserved = reserved
	if p.blocked {
		p.wakeUps.Add(1)
		p.before()
	}
	for i, key := range keys {
		if reserved[i] {
			if p.router.Do(context.Background(), []op.Op{&op.GetRaw{Key: key}})[0].Found {
				return wait.Reserved
			}
			continue
		}
		out := p.router.Do(context.Background(), []op.Op{&op.ListPop{Key: key, Left: true, Count: 1}})[0]
		if all, _ := collection.FlatStrings(out.Value); len(all) > 0 {
			p.got = string(all[0])
			return wait.Complete
		}
	}
	return wait.Empty
}

func (p *popper) tryLast(keys [][]byte) wait.TryResult {
	last, multi := len(keys)-1, &op.Multi{}
	p.reserved = append(slices.Repeat([]bool{true}, last), false)
	p.wakeUps.Add(1)
	p.before()
	for _, key := range keys[:last] {
		multi.Ops = append(multi.Ops, &op.Absent{Key: key})
	}
	multi.Ops = append(multi.Ops, &op.ListPop{Key: keys[last], Left: true, Count: 1})
	out := p.router.Do(context.Background(), []op.Op{multi})[0]
	if !out.Done {
		return wait.Reserved
	}
	if all, _ := collection.FlatStrings(out.Sub[last].Value); len(all) > 0 {
		p.got = string(all[0])
		return wait.Complete
	}
	return wait.Empty
}

// want checks that the command gets an element within the given time.
func (p *popper) want(t *testing.T, element string, within time.Duration) {
	t.Helper()
	select {
	case err := <-p.done:
		if err != nil || p.got != element {
			t.Errorf("got %q, %v; want %q", p.got, err, element)
		}
	case <-time.After(within):
		t.Fatalf("the waiter for %q was not served within %v", element, within)
	}
}

// promptly is shorter than any timeout that could hide a lost wake-up.
const promptly = 500 * time.Millisecond

// blockOn blocks one command on each of the nodes, in order.
func blockOn(t *testing.T, c *clustertest.Cluster, nodes ...int) (all []*popper) {
	for _, node := range nodes {
		all = append(all, newPopper(c, node, jobs).start(t, c.Nodes[node].Waits()))
	}
	time.Sleep(promptly)
	return all
}

func pushOp(key string, elements ...string) *op.ListPush {
	o := &op.ListPush{Key: []byte(key)}
	for _, e := range elements {
		o.Elements = append(o.Elements, []byte(e))
	}
	return o
}

// serveInOrder pushes one element for each waiter at once, and checks that each gets its own after
// one wake-up.
func serveInOrder(t *testing.T, c *clustertest.Cluster, through int, waiters []*popper) {
	t.Helper()
	var elements []string
	for i := range waiters {
		elements = append(elements, fmt.Sprint(i))
	}
	c.Do(through, pushOp(jobs, elements...))
	for i, p := range waiters {
		p.want(t, elements[i], promptly)
		if n := p.wakeUps.Load(); n != 1 {
			t.Errorf("waiter %d was woken %d times", i, n)
		}
	}
}

func jobsPartition(c *clustertest.Cluster) uint32 {
	return c.Nodes[0].Router().Partition(op.Key([]byte(jobs)))
}

// Waiters are served in order across nodes, during the first poll and later ones. A cancelled
// waiter takes nothing.
func TestKeyWaitersAreServedInOrder(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		for _, idle := range []time.Duration{0, 12 * time.Second} {
			all := blockOn(t, c, 2, 0, 1, 2, 0, 1, 2, 1, 0, 2)
			time.Sleep(idle)
			for _, p := range all[:3] {
				p.cancel()
				if err := <-p.done; !errors.Is(err, router.ErrTryAgain) || p.wakeUps.Load() != 0 {
					t.Errorf("a cancelled wait ended with %v after %d wake-ups", err, p.wakeUps.Load())
				}
			}
			serveInOrder(t, c, 1, all[3:])
		}
		for i, n := range c.Nodes {
			if left := n.Waits().KeyWaiters(); left != 0 {
				t.Errorf("node %d still counts %d waiters", i, left)
			}
		}
	})
}

// A new command does not take the element of a waiter that is slow to pop.
func TestNewCommandDoesNotOvertake(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		for node := range 3 {
			first := newPopper(c, 1, jobs)
			first.before = func() { time.Sleep(200 * time.Millisecond) }
			first.start(t, c.Nodes[1].Waits())
			time.Sleep(promptly)
			c.Do(0, pushOp(jobs, "a"))
			second := newPopper(c, node, jobs).start(t, c.Nodes[node].Waits())
			first.want(t, "a", promptly)
			c.Do(0, pushOp(jobs, "b"))
			second.want(t, "b", promptly)
		}
	})
}

// A key that has waiters and then gets another type is not reported as absent, so that the command
// can find the type error.
func TestReservedKeyOfAnotherType(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		blockOn(t, c, 0)
		for _, exists := range []bool{false, true} {
			if exists {
				c.Do(0, clustertest.Set(jobs, "text"))
			}
			var tried []bool
			_, err := c.Nodes[1].Waits().TryKeys(t.Context(), wait.KeyCommand{Keys: [][]byte{[]byte(jobs)}, Type: op.TypeList, Try: func(_ [][]byte, reserved []bool) wait.TryResult {
				tried = reserved
				return wait.Complete
			}})
			if err != nil || slices.Equal(tried, []bool{true}) != exists {
				t.Errorf("exists %v: tried with %v, %v", exists, tried, err)
			}
		}
	})
}

// A waiter takes from the first of its keys that has an element left by earlier waiters, whichever
// key wakes it.
func TestWaiterTakesFromFirstKey(t *testing.T) {
	const high, low = "{q}high", "{q}low"
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		for node := range 3 {
			slow := newPopper(c, 0, high)
			slow.before = func() { time.Sleep(100 * time.Millisecond) } // The other key wakes the next waiter first.
			slow.start(t, c.Nodes[0].Waits())
			second := newPopper(c, node, high, low).start(t, c.Nodes[node].Waits())
			third := newPopper(c, 1, high, low).start(t, c.Nodes[1].Waits())
			time.Sleep(promptly)
			c.Do(2, &op.Multi{Ops: []op.Op{pushOp(low, "low"), pushOp(high, "high 1", "high 2")}})
			slow.want(t, "high 1", promptly)
			second.want(t, "high 2", promptly)
			third.want(t, "low", promptly)
		}
	})
}

const roundTrip = 20 * time.Millisecond

// A waiter begins its attempt before the push has committed if its keys are in one partition, and
// otherwise one read later. The tags a and b are in different ones.
func TestWokenWaiterNeedsNoAdmission(t *testing.T) {
	clustertest.RunSteady(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		const low = "{a}low"
		c.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
		leader := c.AwaitLeader(c.Nodes[0].Router().Partition(op.Key([]byte(low))))
		follower := (leader + 1) % 3
		for high, reserved := range map[string][]bool{"{a}high": {true, false}, "{b}high": {false}} {
			limit := time.Duration(2-len(reserved)) * roundTrip
			var began time.Time
			var workers []*popper
			for range 3 {
				p := newPopper(c, follower, high, low)
				p.before = func() { began = time.Now() }
				workers = append(workers, p.start(t, c.Nodes[follower].Waits()))
			}
			for i, p := range workers {
				time.Sleep(promptly)
				c.Do(leader, pushOp(low, "a"))
				pushed := time.Now()
				p.want(t, "a", promptly)
				if delay := began.Sub(pushed); delay > limit || !slices.Equal(p.reserved, reserved) {
					t.Errorf("%s: worker %d began its attempt %v after the push, with %v reserved", high, i, delay, p.reserved)
				}
			}
		}
	})
}

// A waiter that is woken for a later key takes from an earlier one in another partition, if that had
// elements at the time of the push.
func TestWaiterTakesFromFirstKeyOfAnotherPartition(t *testing.T) {
	const high, low = "{b}high", "{a}low"
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		for node := range 3 {
			slow := newPopper(c, 0, high)
			slow.before = func() { time.Sleep(100 * time.Millisecond) } // The other key wakes the next waiter first.
			slow.start(t, c.Nodes[0].Waits())
			second := newPopper(c, node, high, low).start(t, c.Nodes[node].Waits())
			third := newPopper(c, node, high, low).start(t, c.Nodes[node].Waits())
			time.Sleep(promptly)
			c.Do(2, pushOp(high, "high 1", "high 2"))
			c.Do(2, pushOp(low, "low"))
			slow.want(t, "high 1", promptly)
			second.want(t, "high 2", promptly)
			third.want(t, "low", promptly)
		}
	})
}

// A push that leaves no element wakes a waiter for nothing. The waiter keeps its position and its priorities.
func TestWakeUpByPushWithoutEffect(t *testing.T) {
	const low = "{a}low"
	clustertest.Run(t, 3, 2, func(t *testing.T, c *clustertest.Cluster) {
		for node := range 3 {
			for _, high := range []string{"{a}high", "{b}high"} {
				first := newPopper(c, node, high, low)
				first.before = func() { time.Sleep(100 * time.Millisecond) } // The real pushes come first.
				first.start(t, c.Nodes[node].Waits())
				second := newPopper(c, 0, high, low).start(t, c.Nodes[0].Waits())
				time.Sleep(promptly)
				c.Do(1, pushAndDelete(low))
				time.Sleep(50 * time.Millisecond)
				if high == "{b}high" && first.wakeUps.Load() != 0 {
					t.Error("the waiter made an attempt although its read found nothing")
				}
				c.Do(1, pushOp(high, "high"))
				c.Do(1, pushOp(low, "low"))
				first.want(t, "high", promptly)
				second.want(t, "low", promptly)
			}
		}
	})
}

func pushAndDelete(key string) op.Op {
	return &op.Multi{Ops: []op.Op{pushOp(key, "deleted"), &op.Delete{Key: []byte(key)}}}
}

// A waiter that was woken for several keys and finds the first one empty tries all keys. If it entered
// the queues again, further pushes without effect could keep it from the later key.
func TestWakeUpsDoNotStarveLaterKey(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		p := newPopper(c, 0, "high", "middle", "low")
		p.before = sync.OnceFunc(func() { c.Do(0, pushAndDelete("middle"), pushOp("low", "a")) })
		p.start(t, c.Nodes[0].Waits())
		time.Sleep(promptly)
		c.Do(0, pushAndDelete("high"))
		p.want(t, "a", promptly)
		if !slices.Equal(p.reserved, []bool{false, false, false}) {
			t.Errorf("the last attempt had %v reserved", p.reserved)
		}
	})
}

// A waiter makes no attempt for a push that may wait for a transaction.
func TestNoEarlyWakeUpBesideIntents(t *testing.T) {
	clustertest.Run(t, 1, 1, func(t *testing.T, c *clustertest.Cluster) {
		p := blockOn(t, c, 0)[0]
		write := op.Multi{Ops: []op.Op{clustertest.Set("a", "0")}}
		c.Do(0, &op.Prepare{Multi: write, Txn: clustertest.Now(t, c.Nodes[0]), Primary: op.Key([]byte("p"))})
		c.Do(0, pushAndDelete(jobs))
		time.Sleep(promptly)
		serveInOrder(t, c, 0, []*popper{p})
	})
}

// A failed push wakes a waiter at most once, and one that cannot create the key does not.
func TestFailedPushWakesOnce(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		p := blockOn(t, c, 1)[0]
		c.Do(0, clustertest.Set(jobs, "text"))
		for want, ifExists := range []bool{true, false} {
			push := pushOp(jobs, "a")
			push.IfExists = ifExists
			c.Nodes[0].Router().Do(t.Context(), []op.Op{push})
			time.Sleep(promptly)
			if got := int(p.wakeUps.Load()); got != want {
				t.Errorf("IfExists %v: %d wake-ups, want %d", ifExists, got, want)
			}
		}
	})
}

// A waiter that its node has not sent yet keeps its position when the one before it is served or
// withdrawn.
func TestDelayedUpdateKeepsTheOrder(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(jobsPartition(c))
		follower := (leader + 1) % 3
		c.Net.SetFaults(simnet.Faults{Latency: time.Microsecond})
		start := func(node int) *popper { return newPopper(c, node, jobs, "{q}other").start(t, c.Nodes[node].Waits()) }
		for _, withdrawn := range []bool{false, true} {
			first := start(follower)
			time.Sleep(promptly)
			waiters := []*popper{first, start(follower), start(leader)}
			if withdrawn {
				first.cancel()
				<-first.done
				waiters = waiters[1:]
			}
			serveInOrder(t, c, leader, waiters)
		}
	})
}

// A command whose only key does not exist blocks without an attempt, which would write to the log.
func TestNoAttemptOnAbsentKey(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		for node := range 3 {
			time.Sleep(promptly)
			waiters := blockOn(t, c, node)
			if waiters[0].reserved != nil {
				t.Errorf("node %d made an attempt", node)
			}
			serveInOrder(t, c, node, waiters)
		}
	})
}

// If elements arrive while a command is admitted, it makes an attempt only if earlier waiters leave one.
func TestPushDuringAdmission(t *testing.T) {
	clustertest.RunSteady(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(jobsPartition(c))
		waiters := blockOn(t, c, leader, leader)
		c.Net.SetFaults(simnet.Faults{Latency: roundTrip / 2})
		startDuringPush := func(elements ...string) *popper {
			time.Sleep(promptly)
			follower := c.Nodes[(leader+1)%3].Replica(jobsPartition(c)).Group()
			before := follower.Status().Last
			go c.Do(leader, pushOp(jobs, elements...))
			// The push commits half a round trip after a follower has it, and the admission's read takes a whole one.
			for follower.Status().Last == before {
				time.Sleep(time.Millisecond)
			}
			return newPopper(c, leader, jobs).start(t, c.Nodes[leader].Waits())
		}
		third := startDuringPush("a")
		if !third.blocked || third.reserved != nil {
			t.Errorf("behind a waiter: blocked is %v after an attempt with %v reserved", third.blocked, third.reserved)
		}
		fourth := startDuringPush("b", "c", "d")
		if fourth.blocked {
			t.Error("the command has blocked although an element was left")
		}
		for i, p := range append(waiters, third, fourth) {
			p.want(t, "abcd"[i:i+1], promptly)
		}
	})
}

// A command that waits for several keys leaves all their queues, so it delays no later waiter.
func TestWaiterLeavesAllQueues(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		for node := range 3 {
			served := newPopper(c, node, jobs, "{q}other").start(t, c.Nodes[node].Waits())
			cancelled := newPopper(c, node, "{q}other", jobs).start(t, c.Nodes[node].Waits())
			next := blockOn(t, c, (node+1)%3)[0]
			other := newPopper(c, node, "{q}other").start(t, c.Nodes[node].Waits())
			cancelled.cancel()
			<-cancelled.done
			c.Do(0, pushOp(jobs, "a", "b"))
			served.want(t, "a", promptly)
			next.want(t, "b", promptly)
			c.Do(0, pushOp("{q}other", "c"))
			other.want(t, "c", promptly)
		}
	})
}

// A waiter whose node was unreachable during a push is served as soon as the node is back.
func TestKeyWaiterWakesAfterBrokenLink(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		for _, idle := range []time.Duration{0, 6 * time.Second} { // During the first poll, and a later one.
			leader := c.AwaitLeader(jobsPartition(c))
			node := (leader + 1) % 3
			waiters := blockOn(t, c, node)
			time.Sleep(idle)
			c.Net.Down(clustertest.Address(node))
			c.Do(leader, pushOp(jobs, "a"))
			time.Sleep(100 * time.Millisecond)
			c.Net.Up(clustertest.Address(node))
			waiters[0].want(t, "a", promptly)
		}
	})
}

// Changes of the layout give no error and keep the order, also for a push that follows at once.
func TestKeyWaitersSurviveLayoutChanges(t *testing.T) {
	longtest.SkipIfShort(t)
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		var child uint32
		transfer := func() {
			id := jobsPartition(c)
			old := c.AwaitLeader(id)
			if err := c.Nodes[old].Replica(id).Group().TransferLeadership(t.Context(), c.Nodes[(old+1)%3].Stats().NodeID); err != nil {
				t.Fatal(err)
			}
		}
		for _, idle := range []time.Duration{0, 6 * time.Second} {
			for _, change := range []func(){
				transfer,
				func() { child = c.Split(0, 1, clustertest.Position(jobs)) },
				transfer,
				func() { c.Merge(0, 1, child) },
			} {
				waiters := blockOn(t, c, 2, 1, 0, 0, 1, 2)
				time.Sleep(idle)
				change()
				synctest.Wait() // Until the former leader knows, it wakes a waiter for a push that Raft then refuses.
				serveInOrder(t, c, 0, waiters)
			}
		}
	})
}

// The waiters of a stopped leader get an error, and the others keep their order.
func TestKeyWaitersSurviveTheLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		old := c.AwaitLeader(jobsPartition(c))
		a, b := (old+1)%3, (old+2)%3
		waiters := blockOn(t, c, old, b, a, b)
		c.Stop(old)
		if err := <-waiters[0].done; !errors.Is(err, router.ErrTryAgain) {
			t.Errorf("the wait on the stopped node ended with %v", err)
		}
		serveInOrder(t, c, a, waiters[1:])
	})
}

// A node that does not answer delays the other waiters once, however many waiters it has. Its own
// waiters fail when it has had no leader for the request timeout.
func TestSilentNodeIsSkipped(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		leader := c.AwaitLeader(jobsPartition(c))
		silent := (leader + 1) % 3
		waiters := blockOn(t, c, silent, silent, silent, silent, (leader+2)%3)
		c.Net.Isolate(clustertest.Address(silent))
		c.Do(leader, pushOp(jobs, "a"))
		waiters[4].want(t, "a", time.Second+promptly)
		for _, p := range waiters[:4] {
			if err := <-p.done; !errors.Is(err, router.ErrClusterDown) {
				t.Errorf("a wait on the isolated node ended with %v", err)
			}
		}
	})
}

// A command makes no attempt while its leader does not answer, so a client that leaves meanwhile has
// no write in flight.
func TestNoAttemptWithoutLeader(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		id := jobsPartition(c)
		old := c.AwaitLeader(id)
		n := c.Nodes[(old+1)%3]
		oldID := c.Nodes[old].Stats().NodeID
		c.Stop(old)
		_, err := n.Waits().TryKeys(t.Context(), wait.KeyCommand{Keys: [][]byte{[]byte(jobs)}, Type: op.TypeList, Try: func([][]byte, []bool) wait.TryResult {
			if leader := n.Router().KnownLeader(id); leader == "" || leader == oldID {
				t.Errorf("an attempt began with the leader %q", leader)
			}
			return wait.Complete
		}})
		if err != nil {
			t.Error(err)
		}
	})
}

// A waiter that finds nothing keeps its position, and sleeps until the next push.
func TestWokenWaiterKeepsItsPosition(t *testing.T) {
	clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
		first := newPopper(c, 1, jobs)
		first.before = func() { time.Sleep(200 * time.Millisecond) }
		first.start(t, c.Nodes[1].Waits())
		second := blockOn(t, c, 2)[0]
		c.Do(0, pushOp(jobs, "taken"))
		c.Do(0, &op.ListPop{Key: []byte(jobs), Count: 1})
		time.Sleep(3 * time.Second)
		if n := first.wakeUps.Load(); n != 1 {
			t.Errorf("the first waiter was woken %d times", n)
		}
		c.Do(0, pushOp(jobs, "a", "b"))
		first.want(t, "a", promptly)
		second.want(t, "b", promptly)
	})
}
