package locktable

import (
	"fmt"
	"testing"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

func TestFirstComeFirstServed(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	var all []*caller
	for i := range 20 {
		all = append(all, r.wait(fmt.Sprint(i)))
	}
	if n := r.w.waiting(testLock); n != 20 {
		t.Errorf("%d wait", n)
	}
	r.unlock("o")
	for i, c := range all {
		r.want(c, "token")
		r.wantHolders(fmt.Sprint(i, " "))
		for _, later := range all[i+1:] {
			r.want(later, "")
		}
		r.unlock(fmt.Sprint(i))
	}
	r.wantEmpty()
}

// A LockAcquire without waiting does not overtake waiters, also inside a Multi. A current holder
// still succeeds.
func TestPlainLockDoesNotOvertake(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w := r.wait("w")
	release := r.plain(&op.LockRelease{Name: testLock, Owner: []byte("o")})
	plain := r.plain(exclusive("p"))
	batch, _ := r.w.preventOvertaking([]op.Op{&op.Multi{Ops: []op.Op{&op.Get{}, exclusive("p")}}})
	if batch[0].(*op.Multi).Ops[1].Kind() != op.KindLockRenew {
		t.Error("a Multi overtakes")
	}
	r.drain()
	if !release.Done || plain.Done {
		t.Errorf("released: %v, overtaken: %v", release.Done, plain.Done)
	}
	r.want(w, "token")
	x := r.wait("x")
	if res := r.lock(exclusive("w")); !res.Done || !res.Found {
		t.Errorf("the holder is answered %+v", res)
	}
	r.unlock("w")
	r.want(x, "token")
	if res := r.lock(exclusive("p")); res.Done {
		t.Errorf("the lock is held twice: %+v", res)
	}
}

// Requests for a lock without waiters are not rewritten.
func TestNoRewriteWithoutWaiters(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	r.wait("w")
	batch := []op.Op{&op.LockAcquire{Name: []byte("other"), Owner: []byte("p"), TTLMilli: 1}, &op.Multi{Ops: []op.Op{&op.Get{}}}}
	if got, changed := r.w.preventOvertaking(batch); changed || &got[0] != &batch[0] || got[1] != batch[1] {
		t.Errorf("it became %v", got)
	}
	if n := testing.AllocsPerRun(100, func() { r.w.preventOvertaking(batch) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

// Later readers do not overtake a waiting writer, and adjacent readers are granted together.
func TestReadersAndWriters(t *testing.T) {
	r := newHarness(t)
	r.lock(shared("r1"))
	if r.lock(shared("r2")); r.holders() != "r1 r2 " {
		t.Fatal(r.holders())
	}
	w := r.wait("w")
	r3, r4 := r.enter(shared("r3")), r.enter(shared("r4"))
	r.drain()
	r.want(r3, "")
	r.unlock("r1")
	r.wantHolders("r2 ")
	r.unlock("r2")
	r.want(w, "token")
	r.wantHolders("w ")
	w2, r5 := r.wait("w2"), r.enter(shared("r5"))
	r.unlock("w")
	r.want(r3, "token")
	r.want(r4, "token")
	r.wantHolders("r3 r4 ")
	r.unlock("r4")
	r.unlock("r3")
	r.want(w2, "token")
	r.want(r5, "")
}

// When a waiting writer leaves, the readers behind it get the lock.
func TestReadersGoOnWhenTheWriterLeaves(t *testing.T) {
	r := newHarness(t)
	r.lock(shared("r1"))
	w, r2 := r.wait("w"), r.enter(shared("r2"))
	r.drain()
	r.want(r2, "")
	r.end(w, true)
	r.drain()
	r.want(w, "gone")
	r.want(r2, "token")
}

func TestPermits(t *testing.T) {
	r := newHarness(t)
	r.lock(permits("a", 3))
	var all []*caller
	for i := range 8 {
		all = append(all, r.enter(permits(fmt.Sprint(i), 3)))
	}
	r.drain()
	r.wantHolders("a 0 1 ")
	clash := r.enter(permits("x", 4))
	r.drain()
	r.want(clash, "refused")
	r.run(&op.LockBreak{Name: testLock, AnyOwner: true})
	r.wantHolders("2 3 4 ")
	r.unlock("3")
	r.wantHolders("2 4 5 ")
	for i, want := range []string{"token", "token", "token", "token", "token", "token", "", ""} {
		r.want(all[i], want)
	}
}

// A waiter gets Mismatch if the next holders use a different number of permits.
func TestPermitsThatClashLater(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("a"))
	w, v := r.enter(exclusive("w")), r.enter(exclusive("v"))
	r.drain()
	r.view.Begin(r.view.Now() + 1) // a transaction hands the lock on
	r.log = append(r.log, loggedBatch{ops: []op.Op{&op.LockRelease{Name: testLock, Owner: []byte("a")}, permits("t", 5)}})
	r.drain()
	r.want(w, "refused")
	r.want(v, "refused")
	r.wantHolders("t ")
	r.unlock("t")
	r.wantEmpty()
}

// A reader that wants to upgrade does so once it is the only holder, regardless of the waiters
// ahead.
func TestLockUpgrade(t *testing.T) {
	r := newHarness(t)
	r.lock(shared("r1"))
	r.lock(shared("r2"))
	w := r.wait("w")
	up := r.wait("r1")
	r.unlock("r2")
	r.want(up, "token")
	r.wantHolders("r1 ")
	r.want(w, "")
	r.unlock("r1")
	r.want(w, "token")
}

// A holder gets its token at once, regardless of waiters.
func TestHolderWaitsAgain(t *testing.T) {
	r := newHarness(t)
	first := r.lock(exclusive("o"))
	r.wait("w")
	c := r.wait("o")
	if e := <-c.outcome; !e.Done || !e.Found || e.Int != first.Int {
		t.Errorf("%+v after %+v", e, first)
	}
}

// A call that times out keeps its position for a caller that returns in time.
func TestPositionIsKept(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w, v := r.wait("w"), r.wait("v")
	r.end(w, false)
	r.want(w, "no")
	r.pass(detachedTimeout - 1)
	entries := r.view.Now()
	w = r.wait("w")
	if r.view.Now() != entries {
		t.Error("coming back costs a log entry")
	}
	r.pass(time.Hour)
	r.unlock("o")
	r.want(w, "token")
	r.want(v, "")
	r.wantHolders("w ")
}

// A waiter whose call has timed out keeps its position, but gets the lock only if it calls again.
func TestNoGrantAfterRefusal(t *testing.T) {
	for _, ask := range []func(string) *op.LockAcquire{exclusive, shared} {
		r := newHarness(t)
		r.lock(exclusive("o"))
		w, v := r.enter(ask("w")), r.enter(ask("v"))
		r.end(w, false)
		r.want(w, "no")
		r.unlock("o")
		r.wantHolders("")
		r.w.leave(testLock, []byte("w"))
		r.drain()
		r.want(v, "token")
		r.wantHolders("v ")
	}
}

// A disconnected waiter is skipped at once, and regains its position if it returns in time.
func TestDisconnectedWaiterIsSkipped(t *testing.T) {
	for _, back := range []time.Duration{absentTimeout - 1, absentTimeout} {
		r := newHarness(t)
		r.lock(exclusive("o"))
		w, v := r.wait("w"), r.wait("v")
		r.end(w, true)
		if n := r.w.waiting(testLock); n != 1 {
			t.Errorf("%d wait", n)
		}
		r.pass(back)
		again := r.wait("w")
		r.unlock("o")
		if back < absentTimeout {
			r.want(again, "token")
			r.want(v, "")
		} else {
			r.want(v, "token")
			r.want(again, "")
		}
		r.want(w, "gone")
	}
}

// release proposes a release and the grants that it allows, as Submit does.
func (r *harness) release(owner string) {
	batch := []op.Op{&op.LockRelease{Name: testLock, Owner: []byte(owner)}}
	r.plain(batch[0])
	r.w.anticipate(batch)
}

// A release and the next grant share one log entry.
func TestReleaseAndGrantShareAnEntry(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w, v := r.wait("w"), r.wait("v")
	r.release("o")
	if len(r.log) != 2 || ownerOf(r.log[1].ops[0]) != "w" {
		t.Fatalf("proposed behind it: %+v", r.log)
	}
	r.want(w, "")
	r.drain()
	r.want(w, "token")
	r.want(v, "")
	r.wantHolders("w ")
}

// A release by a non-holder anticipates no grant. Otherwise the first waiter would be refused, and
// could be overtaken if the lock were released before that result is delivered.
func TestReleaseByNonHolder(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	first := r.enter(shared("first"))
	r.release("nobody")
	for r.apply() {
	}
	second := r.enter(shared("second"))
	r.plain(&op.LockRelease{Name: testLock, Owner: []byte("o")})
	for r.apply() {
	}
	r.wantHolders("first second ")
	r.drain()
	r.want(first, "token")
	r.want(second, "token")
}

// An absent waiter blocks no one.
func TestAbsentOwnerDoesNotBlock(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w := r.wait("w")
	r.end(w, false)
	r.w.leave(testLock, []byte("w"))
	r.unlock("o")
	r.wantHolders("")
	if res := r.lock(exclusive("p")); !res.Done {
		t.Errorf("%+v", res)
	}
	r.pass(absentTimeout)
	r.wantEmpty()
}

// An absent owner that has acquired the lock in the meantime does not wait for itself when it
// returns.
func TestAbsentOwnerTakesItWithoutWaiting(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	r.end(r.wait("w"), true)
	r.unlock("o")
	r.lock(exclusive("w"))
	r.want(r.wait("w"), "token")
}

// When the leadership ends, idle waiters fail at once, and those with proposals in flight get their
// results.
func TestLeadershipEnds(t *testing.T) {
	for _, end := range []error{nil, proposal.ErrNotLeader, proposal.ErrUncertain} {
		r := newHarness(t)
		r.lock(exclusive("o"))
		w, v := r.wait("w"), r.wait("v")
		r.plain(&op.LockRelease{Name: testLock, Owner: []byte("o")})
		r.apply()
		r.deliver()
		r.w.follow(proposal.ErrNotLeader)
		r.want(v, proposal.ErrNotLeader.Error())
		r.want(w, "")
		want := "token"
		if end == nil {
			r.drain()
		} else {
			want = end.Error()
			r.log[0].ended(nil, end)
			r.log = nil
		}
		r.want(w, want)
		r.drain()
		r.wantEmpty()
		r.want(r.enter(exclusive("x")), proposal.ErrNotLeader.Error())
		r.w.lead()
		x := r.wait("x")
		r.pass(time.Hour)
		r.unlock("w")
		r.unlock("x")
		if got := x.got(); got != "token" {
			t.Errorf("the next leader returns %q", got)
		}
	}
}

// A refused proposal ends the call. The waiter keeps its position.
func TestRefusedProposal(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w, v := r.wait("w"), r.wait("v")
	r.plain(&op.LockRelease{Name: testLock, Owner: []byte("o")})
	r.refuse = proposal.ErrQueueFull
	r.drain()
	r.want(w, proposal.ErrQueueFull.Error())
	r.want(v, "")
	r.refuse = nil
	r.wantHolders("")
	w = r.wait("w")
	r.want(w, "token")
	r.unlock("w")
	r.want(v, "token")
}

// If the caller of a rejected write does not return, the next waiter is served.
func TestDetachedWaiterTimesOut(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w, v := r.wait("w"), r.wait("v")
	r.plain(&op.LockRelease{Name: testLock, Owner: []byte("o")})
	r.apply()
	r.log[0].ended([]op.Result{{Status: op.Blocked, Intent: &op.Intent{}}}, nil)
	r.log = r.log[1:]
	if len(r.log) != 0 {
		t.Error("a rejected proposal is retried at once")
	}
	r.drain()
	r.want(w, "retry")
	r.want(v, "")
	r.pass(detachedTimeout)
	r.drain()
	r.want(v, "token")
}

// An owner that requests a different mode loses its position.
func TestOwnerChangesMode(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	w, v := r.wait("w"), r.wait("v")
	other := r.enter(shared("w"))
	r.drain()
	r.want(w, "no")
	r.unlock("o")
	r.want(v, "token")
	r.unlock("v")
	r.want(other, "token")
	r.unlock("w")
	r.wantEmpty()
}

func TestLimitsOfWaiters(t *testing.T) {
	r := newHarness(t)
	r.w.perLock, r.w.quota.Max = 2, 3
	r.lock(exclusive("o"))
	first := r.wait("1")
	r.wait("2")
	r.want(r.wait("3"), ErrTooManyWaiters.Error())
	r.wait("1") // again
	other := func(name string) *caller {
		return r.enter(&op.LockAcquire{Name: []byte(name), Owner: []byte("x"), TTLMilli: 1})
	}
	r.want(other("m"), "")
	r.want(other("n"), ErrTooManyWaiters.Error())
	if r.w.quota.taken.Load() != 3 {
		t.Errorf("%d taken", r.w.quota.taken.Load())
	}
	r.want(first, "")
}

// Waiting for, acquiring and releasing many different locks leaves no state behind.
func TestManyNamesLeaveNothing(t *testing.T) {
	r := newHarness(t)
	for i := range 20_000 {
		c := r.enter(&op.LockAcquire{Name: fmt.Append(nil, i), Owner: []byte("o"), TTLMilli: 1})
		for _, u := range r.log {
			u.ended([]op.Result{{Done: true, Int: 1}}, nil)
		}
		r.log = nil
		r.want(c, "token")
	}
	r.wantEmpty()
}

// Waiting for a held lock proposes nothing, and the grant shares an entry with the release.
func TestWaitingCostsNoEntry(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("h"))
	w := r.enter(exclusive("w"))
	if len(r.log) != 0 {
		t.Errorf("%d proposals for a plain waiter", len(r.log))
	}
	unlock := fsm.RequestBatch{&op.LockRelease{Name: testLock, Owner: []byte("h")}}
	r.log = append(r.log, loggedBatch{ops: unlock, plain: true})
	r.w.anticipate(unlock)
	if len(r.log) != 2 {
		t.Errorf("%d proposals for a release", len(r.log))
	}
	r.drain()
	r.want(w, "token")
	r.unlock("w")
	r.wantEmpty()
}

// A waiter behind others gets its token if another request of its owner, already in flight,
// acquires the lock.
func TestHolderByAnotherRequest(t *testing.T) {
	r := newHarness(t)
	r.lock(shared("r"))
	r.plain(shared("a"))
	w, a := r.enter(exclusive("w")), r.enter(shared("a"))
	r.want(a, "")
	r.drain()
	r.want(a, "token")
	r.want(w, "")
	r.unlock("a")
	r.unlock("r")
	r.want(w, "token")
	r.unlock("w")
	r.wantEmpty()
}

// A request without waiting gets a free permit, even while the last waiter's grant is applied but
// undelivered.
func TestFreePermitDuringGrant(t *testing.T) {
	r := newHarness(t)
	r.lock(permits("a", 2))
	r.lock(permits("b", 2))
	w := r.enter(permits("w", 2))
	r.plain(&op.LockRelease{Name: testLock, Owner: []byte("a")})
	r.plain(&op.LockRelease{Name: testLock, Owner: []byte("b")})
	for r.holders() != "w " {
		if !r.apply() {
			t.Fatal("w does not get the lock")
		}
	}
	if res := r.lock(permits("p", 2)); !res.Done {
		t.Errorf("one of two is taken, and the other is refused: %+v", res)
	}
	r.want(w, "token")
	r.unlock("w")
	r.unlock("p")
	r.wantEmpty()
}

// After a merge, a free lock goes to the longest waiter and not to the first one to return.
func TestQueueOrderAfterMerge(t *testing.T) {
	r := newHarness(t)
	r.pass(time.Hour)
	came := &span{}
	r.w.block(came)
	r.w.unblock(came)
	back := func(owner string, waited time.Duration) *caller {
		c := r.add(Call{Acquire: exclusive(owner), Waited: waited})
		r.drain()
		return c
	}
	b := back("b", time.Minute)
	r.pass(FailoverGrantDelay / 2)
	a := back("a", 2*time.Minute)
	r.want(b, "")
	r.pass(FailoverGrantDelay)
	r.drain()
	r.want(a, "token")
	r.want(b, "")
}

// After a leader change, the longest waiters get a free lock first even if they return last. New
// waiters and calls that time out are not delayed.
func TestQueueOrderAfterLeaderChange(t *testing.T) {
	change := func(t *testing.T) (r *harness, back func(owner string, waited time.Duration) *caller) {
		r = newHarness(t)
		r.pass(time.Hour)
		r.w.follow(proposal.ErrNotLeader)
		r.w.lead()
		return r, func(owner string, waited time.Duration) *caller {
			c := r.add(Call{Acquire: exclusive(owner), Waited: waited})
			r.drain()
			return c
		}
	}
	r, back := change(t)
	r.pass(FailoverGrantDelay / 3)
	b := back("b", time.Minute)
	r.want(b, "")
	if res := r.lock(exclusive("p")); res.Done {
		t.Error("a request without waiting overtakes the queue")
	}
	r.pass(FailoverGrantDelay / 3)
	a := back("a", 2*time.Minute)
	r.pass(FailoverGrantDelay)
	r.drain()
	r.want(a, "token")
	r.want(b, "")
	r.unlock("a")
	r.want(b, "token")
	r.unlock("b")
	r.wantEmpty()

	r, back = change(t)
	r.pass(1)
	r.want(r.wait("new"), "token")
	r.unlock("new")
	b = back("b", time.Minute)
	r.want(b, "")
	r.end(b, false)
	r.drain()
	r.want(b, "token")

	r, back = change(t)
	r.pass(FailoverGrantDelay)
	r.want(back("late", time.Minute), "token")
}

// A call that arrives just after its owner's grant, for example after a leader stall, gets a lease
// that starts no earlier than the call.
func TestCallAfterGrantRestartsLease(t *testing.T) {
	for _, stays := range []bool{true, false} {
		r := newHarness(t)
		r.lock(exclusive("o"))
		first := r.wait("w")
		r.plain(&op.LockRelease{Name: testLock, Owner: []byte("o")})
		r.apply()
		r.deliver()
		r.apply()
		r.wantHolders("w ")
		granted := r.state().Holds[0].Granted
		r.clock.mono += 900 * time.Millisecond
		second := r.enter(exclusive("w"))
		if !stays {
			r.end(first, true)
		}
		r.drain()
		r.want(second, "token")
		if r.state().Holds[0].Granted == granted {
			t.Error("the lease began before the second one asked")
		}
	}
}

// An owner that waits through two calls gets a lease long enough for both.
func TestLeaseOfTwoCalls(t *testing.T) {
	r := newHarness(t)
	r.lock(exclusive("o"))
	long := exclusive("w")
	long.TTLMilli = 60_000
	first, second := r.enter(long), r.enter(exclusive("w"))
	r.unlock("o")
	r.want(first, "token")
	r.want(second, "token")
	if ttl := r.state().Holds[0].TTLMilli; ttl != 60_000 {
		t.Errorf("the lease lasts %d ms", ttl)
	}
}

// No waiter is accepted in a gained range until its leases are loaded.
func TestNoWaitersUntilLeasesAreLoaded(t *testing.T) {
	r, gained := newHarness(t), &span{}
	r.w.block(gained)
	r.want(r.wait("w"), proposal.ErrNotLeader.Error())
	r.w.unblock(gained)
	r.want(r.wait("w"), "token")
}

// A transaction learns of a waiter also while its grant is in flight.
func TestListCountsProposedGrants(t *testing.T) {
	r := newHarness(t)
	want := func(when string, listed int, proposed int64) {
		if waiters, n := r.w.list(testLock, 10); len(waiters) != listed || n != proposed {
			t.Errorf("%s: %d waiters and %d proposed grants, want %d and %d", when, len(waiters), n, listed, proposed)
		}
	}
	r.lock(exclusive("o"))
	r.wait("w")
	want("waiting", 1, 0)
	r.plain(&op.LockRelease{Name: testLock, Owner: []byte("o")})
	r.apply()
	want("proposed", 0, 1)
	for r.apply() {
	}
	want("applied", 0, 0)
}

// A call does not share the waiter of one with another condition, whose request it would then get.
func TestReplacementHasItsOwnWaiter(t *testing.T) {
	for _, token := range []op.Timestamp{0, 7} {
		r := newHarness(t)
		r.lock(exclusive("o"))
		earlier, later := exclusive("w"), exclusive("w")
		earlier.Replace, earlier.Token = token != 0, token
		later.Replace = true
		first := r.enter(earlier)
		r.enter(later)
		r.drain()
		r.want(first, "no")
	}
}
