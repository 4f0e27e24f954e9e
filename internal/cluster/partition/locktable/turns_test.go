package locktable

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/cluster/pace"
	"kahuna/internal/op"
)

func TestWatchProposesNothing(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w, v := r.watch("w", false), r.wait("v")
	r.unlock("o")
	r.want(w, "turn")
	r.wantHolders("")
	if res := r.lock(exclusive("p")); res.Done {
		t.Error("another owner has taken the turn")
	}
	if res := r.lock(exclusive("w")); !res.Done {
		t.Errorf("the woken owner got %+v", res)
	}
	r.want(v, "")
	r.unlock("w")
	r.want(v, "token")
	r.wantEmpty()
}

func TestWokenWaiterThatDoesNotWriteIsSkipped(t *testing.T) {
	for _, leaves := range []bool{false, true} {
		r := newHarness(t)
		r.lock(exclusive("o"))
		r.watch("w", false)
		v := r.wait("v")
		r.unlock("o")
		r.pass(turnTimeout - 1)
		r.drain()
		r.want(v, "")
		if leaves {
			r.w.leave(testLock, []byte("w"))
		} else {
			r.pass(1)
		}
		r.drain()
		r.want(v, "token")
	}
}

// If every write takes longer than turnTimeout, some owner must still get the lock.
func TestSlowWriteKeepsItsTurnWhileTheLockIsFree(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	r.watch("w", false)
	v := r.watch("v", false)
	r.unlock("o")
	r.pass(turnTimeout)
	r.want(v, "turn")
	if res := r.lock(exclusive("w")); !res.Done {
		t.Errorf("the first owner got %+v", res)
	}
}

func TestNextWatchIsWokenEarly(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w, v, u := r.wait("w"), r.watch("v", true), r.watch("u", true)
	r.want(v, "")
	r.unlock("o")
	r.want(w, "token")
	r.want(v, "soon")
	r.want(u, "")
	v = r.wait("v")
	r.release("w")
	if len(r.log) != 2 {
		t.Errorf("the release has %d proposals behind it, want 1", len(r.log)-1)
	}
	r.drain()
	r.want(v, "token")
	r.want(u, "soon")
}

func TestWriteCarriesItsRequestID(t *testing.T) {
	r := newHarness(t)
	r.add(Call{Acquire: exclusive("w"), Request: &op.RequestID{Incarnation: 5, Slot: 6, Seq: 7}})
	if id := r.log[0].id; id == nil || id.Incarnation != 5 || id.Slot != 6 || id.Seq != 7 {
		t.Errorf("the proposal has the request ID %+v", id)
	}
}

// The log returns the recorded result for a write that has run before, and changes nothing.
func TestLateWriteDoesNotStopTheQueue(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	r.add(Call{Acquire: exclusive("late"), Request: &op.RequestID{Incarnation: 1, Seq: 1}})
	v := r.wait("v")
	r.plain(&op.LockRelease{Name: testLock, Owner: []byte("o")})
	r.apply()
	late := r.log[0]
	r.log = nil
	late.ended([]op.Result{{Done: true, Int: 1}}, nil)
	r.drain()
	r.want(v, "token")
	r.wantEmpty()
}

func TestLateWriteDoesNotEndAWaitInAnotherMode(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	live := r.wait("w")
	r.want(r.add(Call{Acquire: shared("w"), Request: &op.RequestID{Incarnation: 1, Seq: 1}}), "retry")
	r.unlock("o")
	r.want(live, "token")
}

// The caller must learn of the grant, so that it can release it.
func TestProposedWriteOutlastsItsCaller(t *testing.T) {
	r := newHarness(t)
	w := r.enter(exclusive("w"))
	r.end(w, true)
	r.want(w, "")
	r.drain()
	r.want(w, "token")
	r.wantEmpty()
}

// UNLOCK with HOLDER is such a transaction.
func TestReleaseInATransactionIsAnticipated(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	r.wait("w")
	r.w.anticipate([]op.Op{&op.Multi{Ops: []op.Op{&op.LeaseHeld{}, &op.LockRelease{Name: testLock, Owner: []byte("o")}}}})
	if len(r.log) != 1 {
		t.Errorf("%d proposals follow the release, want 1", len(r.log))
	}
}

func TestReadersThatNeedTransactionsAreWokenAFewAtATime(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	var readers []*caller
	for i := range 3 * transactionsMax {
		readers = append(readers, r.add(Call{Acquire: shared(fmt.Sprint(i)), Watch: true}))
	}
	r.unlock("o")
	for i, c := range readers {
		if i+transactionsMax < len(readers) {
			r.want(readers[i+transactionsMax], "")
		}
		r.want(c, "turn")
		r.lock(c.Acquire)
	}
	r.wantEmpty()
}

func TestOwnerThatHasLeftLosesItsTurn(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	r.watch("w", false)
	r.watch("v", false)
	r.unlock("o")
	r.w.leave(testLock, []byte("w"))
	if res := r.lock(exclusive("w")); res.Done {
		t.Error("it has passed the next waiter")
	}
}

// The cluster slows down after the waiter's time has begun.
func TestWaiterHasTheTimeOfASlowCluster(t *testing.T) {
	slow := new(pace.Meter)
	slow.Set(pace.Reading{Sync: 900 * time.Millisecond})
	for early, grace := range map[bool]time.Duration{false: turnTimeout + 2*slow.Commit(), true: detachedTimeout + slow.Write()} {
		r := newHarness(t)
		r.lock(exclusive("o"))
		r.wait("first")
		r.watch("w", early)
		v := r.wait("v")
		r.unlock("o")
		r.unlock("first")
		r.w.pace = slow
		r.pass(grace - 1)
		r.drain()
		r.want(v, "")
		r.pass(1)
		r.drain()
		r.want(v, "token")
	}
}

func TestNewLeaderWaitsForDistantWaiters(t *testing.T) {
	const roundTrip = 200 * time.Millisecond
	r := newHarness(t)
	r.pass(time.Hour)
	r.w.pace = new(pace.Meter)
	r.w.pace.Set(pace.Reading{QuorumRoundTrip: roundTrip})
	r.w.lead()
	near := r.add(Call{Acquire: exclusive("near"), Waited: time.Minute})
	r.pass(FailoverGrantDelay + failoverRoundTrips*roundTrip - 1)
	r.drain()
	r.want(near, "")
	r.pass(1)
	r.drain()
	r.want(near, "token")
}

func TestLongestWait(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("holder"))
	first := r.wait("first")
	r.pass(3 * time.Second)
	second := r.wait("second")
	r.pass(time.Second)
	for i, want := range []time.Duration{4 * time.Second, time.Second, 0} {
		if got := r.w.longestWait(); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
		if i < 2 {
			r.end([]*caller{first, second}[i], true)
		}
	}
}

func TestEndOfALeaseIsAnticipated(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	r.wait("w")
	r.w.anticipate([]op.Op{op.NewLeaseEnd(&op.LeaseSeal{}, []op.Name{op.Key(testLock), op.Holder(testLock, []byte("o"))})})
	if len(r.log) != 1 {
		t.Errorf("%d proposals follow the end, want 1", len(r.log))
	}
}
