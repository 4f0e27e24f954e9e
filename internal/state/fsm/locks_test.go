package fsm

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/locks"
	"kahuna/mvcc"
)

var testLock = []byte("lock")

// elapse applies an empty entry of a leader that has served for milli more milliseconds.
func (r *replica) elapse(milli int64) {
	r.served += milli
	r.do()
}

// withLeaseClock runs a test at each version that has a lease clock. The clock has already run, so a
// hold without a start of its own has ended.
func withLeaseClock(t *testing.T, test func(t *testing.T, r *replica)) {
	for _, v := range []op.ClusterVersion{op.V2, op.V3} {
		t.Run(v.String(), func(t *testing.T) {
			r := newReplica(t, op.Position{}, op.Position{})
			r.rules = v
			r.one(&op.LockAcquire{Name: []byte("other"), Owner: []byte("other"), TTLMilli: 1})
			r.elapse(5000)
			test(t, r)
		})
	}
}

// share grants testLock for 100 ms to an owner with a name of 36 bytes, and returns the token.
func (r *replica) share(owner int) op.Timestamp {
	r.t.Helper()
	res := r.one(&op.LockAcquire{Name: testLock, Owner: ownerName(owner), TTLMilli: 100, Shared: true})
	if !res.Done {
		r.t.Fatalf("owner %d got %+v", owner, res)
	}
	return op.Timestamp(res.Int)
}

func ownerName(i int) []byte { return fmt.Appendf(nil, "%036d", i) }

// expectEnd advances the clock, and checks that a token holds testLock for exactly milli more
// milliseconds.
func (r *replica) expectEnd(token op.Timestamp, milli int64) {
	r.t.Helper()
	r.elapse(milli - 1)
	if !r.one(&op.LockHeld{Name: testLock, Token: token}).Done {
		r.t.Errorf("the hold has ended in less than %d ms", milli)
	}
	r.elapse(1)
	if r.one(&op.LockHeld{Name: testLock, Token: token}).Done {
		r.t.Errorf("the hold has not ended after %d ms", milli)
	}
}

// A hold lasts 1 ms longer than its TTL, because its start is rounded up. The operations of other
// owners do not restart it, not even those that move it to the holder list.
func TestEachHoldHasItsOwnStart(t *testing.T) {
	for _, others := range []int{0, 100} {
		withLeaseClock(t, func(_ *testing.T, r *replica) {
			first, extended := r.share(0), r.share(1)
			r.elapse(20)
			for i := range others {
				r.share(3 + i)
			}
			later := r.share(2)
			r.elapse(30)
			r.one(&op.LockExtend{Name: testLock, Owner: ownerName(1), TTLMilli: 200})
			r.restart()
			r.expectEnd(first, 51)
			r.expectEnd(later, 20)
			r.expectEnd(extended, 130)
		})
	}
}

func TestHoldOfVersion1StartsAtTheUpgrade(t *testing.T) {
	r := newReplica(t, op.Position{}, op.Position{})
	token := r.share(0)
	rec, err := r.Current(op.Lock(testLock), 0)
	r.must(err)
	if _, err := op.DecodeLock(rec.Value); err != nil || len(r.State().Leases.segments) > 0 {
		t.Errorf("version 1 stored %x (%v) and the clock %+v", rec.Value, err, r.State().Leases)
	}
	r.rules = op.V2
	r.elapse(5000)
	r.expectEnd(token, 101)
}

// A prewrite starts the holds that its transaction has granted, and leaves the older ones.
func TestPrewriteStartsNewHolds(t *testing.T) {
	withLeaseClock(t, func(t *testing.T, r *replica) {
		txn, primary := r.now, op.Key([]byte("key"))
		state := op.LockState{Shared: true, Holds: []op.Hold{
			{Owner: ownerName(0), Token: txn - 1, Granted: txn - 1, TTLMilli: 5010}, // counts from the clock's start
			{Owner: ownerName(1), Token: txn, Granted: txn, TTLMilli: 100},
		}}
		expect(t, r.do(RequestBatch{&op.Prewrite{Txn: txn, Primary: primary, Writes: []op.Write{
			{Name: primary, Type: op.TypeString, Value: []byte("not a lock")},
			{Name: op.Lock([]byte("other")), Deleted: true},
			{Name: op.Lock(testLock), Type: op.TypeString, Value: op.AppendLock(nil, &state)},
		}}}), op.OK)
		r.elapse(5)
		r.one(&op.Resolve{Txn: txn, Names: []op.Name{op.Lock(testLock)}, Committed: true, At: r.now + 1})
		r.expectEnd(txn-1, 6)
		r.expectEnd(txn, 90)
	})
}

func TestLeaseRecordStarts(t *testing.T) {
	withLeaseClock(t, func(t *testing.T, r *replica) {
		const id = op.LeaseID(7)
		r.one(&op.LockBreak{Name: []byte("other"), AnyOwner: true}) // Only the lease keeps the clock.
		imported := op.AppendLease(nil, &op.LeaseState{TTLMilli: 500, Started: 1})
		for _, step := range []struct {
			o    op.Op
			left int64 // 11 ms later
		}{
			{&op.LeaseGrant{ID: id, TTLMilli: 100, SlackMilli: 20}, 110},
			{&op.LeaseAttach{ID: id, Name: op.Key(testLock), Waits: true}, 99},
			{&op.LeaseRenew{ID: id}, 110},
			{&op.LeaseRenew{ID: id, TTLMilli: 300}, 310},
			{&op.Import{Name: id.Name(), Type: op.TypeString, Value: imported, Rev: 9}, 490},
		} {
			expect(t, r.do(RequestBatch{step.o}), op.OK)
			r.elapse(11)
			rec, err := r.Current(id.Name(), 0)
			r.must(err)
			lease, err := op.DecodeLease(rec.Value)
			r.must(err)
			clock := r.State().Leases
			if left := clock.RemainingOf(id.Name().Key, &lease); left != step.left {
				t.Errorf("after %+v the lease has %d ms left, want %d", step.o, left, step.left)
			}
		}
	})
}

// holdersInFeed returns the number of holders in each change of testLock: 0 for a release, and -1 if
// the value is omitted.
func (r *replica) holdersInFeed(since op.Timestamp) (counts []int) {
	r.t.Helper()
	for _, it := range r.read(&op.Changes{Space: op.SpaceLock, Prefix: testLock, Since: since, Limit: 1000}).Items {
		if it.Lost {
			counts = append(counts, -1)
			continue
		}
		var state op.LockState
		if len(it.Value) > 0 {
			var err error
			state, err = op.DecodeLock(it.Value)
			r.must(err)
		}
		counts = append(counts, len(state.Holds))
	}
	return counts
}

func TestChangeFeedShowsHolders(t *testing.T) {
	withLeaseClock(t, func(t *testing.T, r *replica) {
		r.share(0)
		r.share(1)
		if got := r.holdersInFeed(0); !slices.Equal(got, []int{1, 2}) {
			t.Errorf("the changes have %v holders", got)
		}
		for i := range 100 {
			r.share(i)
		}
		since := r.now - 3
		r.one(&op.LockBreak{Name: testLock, AnyOwner: true})
		r.share(0)
		if got := r.holdersInFeed(since); !slices.Equal(got, []int{-1, -1, 100, 0, 1}) {
			t.Errorf("with a holder list, the changes have %v holders", got)
		}
	})
}

func TestExportRefusesALaterHolderList(t *testing.T) {
	r := replicaAt(t, op.V2)
	r.share(0)
	inline, err := r.Current(op.Lock(testLock), 0)
	r.must(err)
	for i := range 100 {
		r.share(i)
	}
	listed, err := r.Current(op.Lock(testLock), 0)
	r.must(err)
	for what, c := range map[string]struct {
		name op.Name
		rec  mvcc.Record
		at   op.Timestamp
		want error
	}{
		"a later list":       {op.Lock(testLock), listed, listed.TS - 1, mvcc.ErrCollected},
		"a list of its time": {op.Lock(testLock), listed, listed.TS, nil},
		"later inline holds": {op.Lock(testLock), inline, 1, nil},
		"a later release":    {op.Lock(testLock), mvcc.Record{TS: 2, Deleted: true}, 1, nil},
		"a later key":        {op.Key(testLock), listed, 1, nil},
		"a damaged lock":     {op.Lock(testLock), mvcc.Record{TS: 2}, 1, locks.ErrDamaged},
	} {
		if err := checkExportedLock(c.name, c.rec, c.at); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", what, err, c.want)
		}
	}
}

func TestLockHistoryEndsAtTheSafePoint(t *testing.T) {
	withLeaseClock(t, func(t *testing.T, r *replica) {
		r.share(0)
		r.one(&op.LockRelease{Name: testLock, Owner: ownerName(0)})
		released := r.now
		for i, want := range []int{1, 0} {
			r.safePoint(released - 1 + op.Timestamp(i))
			if got, _ := r.lockHistoryOf(testLock, 10); len(got) != want {
				t.Errorf("with a release at %d and the safe point %d, the history is %q", released, r.Safe(), got)
			}
		}
	})
}

// Each extension of a shared hold costs one version and one hold.
func TestLockHistoryBoundsItsWork(t *testing.T) {
	r := replicaAt(t, op.V3)
	r.share(0)
	extend := RequestBatch{&op.LockExtend{Name: testLock, Owner: ownerName(0), TTLMilli: 100}}
	r.do(slices.Repeat(extend, lockHistoryWorkMax/2-1))
	for _, want := range []int{1, 2} {
		if _, pages := r.lockHistoryOf(testLock, 10); pages != want {
			t.Errorf("the history has %d pages, want %d", pages, want)
		}
		r.do(extend)
	}
}

// A history with a version that has too many holders to return fails. It does not skip the version.
func TestLockHistoryOfTooManyHolders(t *testing.T) {
	longtest.SkipIfShort(t)
	const ownerBytes = 16 << 10
	r := replicaAt(t, op.V3)
	for i := range locks.InfoBytesMax/ownerBytes + 1 {
		owner := fmt.Appendf(nil, "%0*d", ownerBytes, i)
		expect(t, r.do(RequestBatch{&op.LockAcquire{Name: testLock, Owner: owner, TTLMilli: 100, Shared: true}}), op.OK)
	}
	r.one(&op.LockBreak{Name: testLock, AnyOwner: true})
	if res := r.read(&op.LockHistory{Name: testLock, Limit: 10}); res.Status != op.TooLarge {
		t.Errorf("the history has status %d and %d releases, want TooLarge", res.Status, len(res.Sub))
	}
}

func TestUpgradeToVersion3KeepsTheLeaseClock(t *testing.T) {
	r := replicaAt(t, op.V2)
	r.rules = op.V2
	token := r.share(0)
	r.elapse(40)
	r.rules = op.V3
	r.expectEnd(token, 61)
}
