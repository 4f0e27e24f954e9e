package wait_test

import (
	"context"
	"testing"
	"time"

	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
)

// sliceTest has a lock that the owner "first" holds, and starts waits for it at one node.
type sliceTest struct {
	*testing.T
	c    *clustertest.Cluster
	node int
}

func ownerAsks(owner string) *op.LockAcquire {
	return &op.LockAcquire{Name: []byte("l"), Owner: []byte(owner), TTLMilli: 600_000}
}

// runSliceTest runs a test at the leader and at a follower.
func runSliceTest(t *testing.T, test func(s sliceTest)) {
	for offset, name := range []string{"leader", "follower"} {
		t.Run(name, func(t *testing.T) {
			clustertest.Run(t, 3, 1, func(t *testing.T, c *clustertest.Cluster) {
				c.Do(0, ownerAsks("first"))
				test(sliceTest{t, c, (c.AwaitLeader(1) + offset) % 3})
			})
		})
	}
}

// start begins a wait and returns when it is queued.
func (s sliceTest) start(owner string, timeout time.Duration, slice wait.Lock) (<-chan op.Outcome, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(s.Context(), timeout)
	s.Cleanup(cancel)
	got := make(chan op.Outcome, 1)
	slice.Acquire = ownerAsks(owner)
	s.c.Nodes[s.node].Waits().AwaitLock(ctx, slice, func(out op.Outcome) { got <- out })
	time.Sleep(100 * time.Millisecond)
	return got, cancel
}

func (s sliceTest) release(owner string) {
	s.c.Do(0, &op.LockRelease{Name: []byte("l"), Owner: []byte(owner)})
	time.Sleep(100 * time.Millisecond)
}

func (s sliceTest) expectGrant(owner string, got <-chan op.Outcome) {
	s.Helper()
	select {
	case out := <-got:
		if !out.Done {
			s.Fatalf("%s got %+v", owner, out)
		}
	default:
		s.Fatalf("%s still waits", owner)
	}
}

func TestKeepHoldsThePositionBetweenSlices(t *testing.T) {
	runSliceTest(t, func(s sliceTest) {
		for _, waited := range []time.Duration{0, time.Second} {
			early, _ := s.start("early", time.Second, wait.Lock{Waited: waited, Keep: true})
			late, _ := s.start("late", time.Minute, wait.Lock{})
			<-early
			s.release("first")
			early, _ = s.start("early", time.Second, wait.Lock{Waited: waited + time.Second, Keep: true})
			s.expectGrant("early", early)
			s.release("early")
			s.expectGrant("late", late)
			s.release("late")
			s.c.Do(0, ownerAsks("first"))
		}
	})
}

func TestKeepDoesNotOutlastItsClient(t *testing.T) {
	runSliceTest(t, func(s sliceTest) {
		silent, _ := s.start("silent", time.Second, wait.Lock{Keep: true})
		<-silent
		time.Sleep(time.Second)
		_, cancelDirect := s.start("gone", time.Minute, wait.Lock{Keep: true})
		_, cancelSubscribed := s.start("gone too", time.Minute, wait.Lock{Waited: 2 * time.Second, Keep: true})
		late, _ := s.start("late", time.Minute, wait.Lock{})
		cancelDirect()
		cancelSubscribed()
		s.release("first")
		s.expectGrant("late", late)
	})
}

func TestWaitedRestoresThePosition(t *testing.T) {
	runSliceTest(t, func(s sliceTest) {
		s.start("late", time.Minute, wait.Lock{})
		time.Sleep(10 * time.Second)
		early, _ := s.start("early", time.Minute, wait.Lock{Waited: 11 * time.Second})
		s.release("first")
		s.expectGrant("early", early)
	})
}

// A wait that is refused or times out has left the queue when its outcome arrives.
func TestEndedWaitIsNotCounted(t *testing.T) {
	runSliceTest(t, func(s sliceTest) {
		leader := s.c.AwaitLeader(1)
		s.c.Net.SetFaults(simnet.Faults{Latency: 5 * time.Millisecond})
		for _, permits := range []uint32{0, 2} { // The second clashes with the hold.
			for _, waited := range []time.Duration{0, time.Second} {
				for _, timeout := range []time.Duration{time.Millisecond, 100 * time.Millisecond} {
					ctx, cancel := context.WithTimeout(s.Context(), timeout)
					o, got := ownerAsks("second"), make(chan op.Outcome, 1)
					o.Permits = permits
					s.c.Nodes[s.node].Waits().AwaitLock(ctx, wait.Lock{Acquire: o, Waited: waited}, func(out op.Outcome) { got <- out })
					out := <-got
					cancel()
					if waiters := s.c.Nodes[leader].Replica(1).Locks().WaitersFor(o.Name); out.Done || waiters > 0 {
						s.Errorf("%d permits, %v waited, timeout %v: %d waiters remain after %+v", permits, waited, timeout, waiters, out)
					}
				}
			}
		}
	})
}
