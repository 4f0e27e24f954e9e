package partition

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A frozen leader accepts no writes, closes no timestamps, changes no members and fails its lock
// waiters. After Unfreeze it resumes, and leases restart at their full length.
func TestFrozenLeader(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		lock := &op.LockAcquire{Name: []byte("l"), Owner: []byte("a"), TTLMilli: 10_000}
		if _, err := r.Write(t.Context(), []op.Op{lock}); err != nil {
			t.Fatal(err)
		}
		waited := make(chan error, 1)
		go func() {
			_, err := r.Wait(context.Background(), &op.LockAcquire{Name: []byte("l"), Owner: []byte("b"), TTLMilli: 10_000})
			waited <- err
		}()
		time.Sleep(8 * time.Second)
		members, err := r.Freeze(t.Context(), &op.Freeze{By: 7, Left: 4, Epoch: 1})
		if err != nil || len(members) != 1 || members[0] != "n" {
			t.Fatalf("%v, %v", members, err)
		}
		if err := <-waited; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the waiter got %v", err)
		}
		if _, err := r.Submit(setTo("a", "1")); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a write: %v", err)
		}
		if index, err := r.CloseAt(t.Context(), Confirmer{}, 1000); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a timestamp was closed at %d, %v", index, err)
		}
		if err := r.Configure(t.Context(), func() error { t.Error("its members are changed"); return nil }); !errors.Is(err, ErrFrozen) {
			t.Error(err)
		}
		if res, err := r.Read(t.Context(), 0, []op.Op{&op.Get{Key: []byte("a")}}); err != nil || res[0].Status != op.Moved {
			t.Errorf("%+v, %v", res, err)
		}
		if err := r.Unfreeze(t.Context(), 7, 3); err == nil {
			t.Error("it was unfrozen for an earlier attempt")
		}
		if err := r.Unfreeze(t.Context(), 7, 4); err != nil {
			t.Fatal(err)
		}
		time.Sleep(7 * time.Second) // the lease has restarted
		info := func() *op.LockState {
			res, err := r.Read(t.Context(), 0, []op.Op{&op.LockInfo{Name: []byte("l")}})
			if err != nil {
				t.Fatal(err)
			}
			return res[0].Lock
		}
		if s := info(); s == nil || len(s.Holds) != 1 || s.Holds[0].TTLMilli > 3000 || s.Holds[0].TTLMilli < 2000 {
			t.Errorf("%+v", s)
		}
		time.Sleep(5 * time.Second)
		if s := info(); s != nil && len(s.Holds) > 0 {
			t.Errorf("the lease did not end: %+v", s)
		}
		if err := r.Configure(t.Context(), func() error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

// An expiry in flight during a freeze has no effect, and the lease expires after Unfreeze.
func TestLeaseThatRanOutWhileFrozen(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		granted, err := r.Write(t.Context(), []op.Op{&op.LockAcquire{Name: []byte("l"), Owner: []byte("a"), TTLMilli: 10_000}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Freeze(t.Context(), &op.Freeze{By: 7, Left: 4, Epoch: 1}); err != nil {
			t.Fatal(err)
		}
		end := &op.LockExpire{Name: []byte("l"), Owner: []byte("a"), Granted: op.Timestamp(granted[0].Int)}
		late := proposal.New(fsm.RequestBatch{end})
		if err := r.proposer.queue.Put(late); err != nil { // it passed the check just before the freeze was applied
			t.Fatal(err)
		}
		<-late.Done()
		results, err := late.Result()
		if err != nil || results[0].Status != op.Moved {
			t.Fatalf("%+v, %v", results, err)
		}
		if err := r.Unfreeze(t.Context(), 7, 4); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		time.Sleep(11 * time.Second)
		other := &op.LockAcquire{Name: []byte("l"), Owner: []byte("b"), TTLMilli: 10_000}
		if res, err := r.Write(t.Context(), []op.Op{other}); err != nil || !res[0].Done {
			t.Errorf("the lease did not expire: %+v, %v", res, err)
		}
	})
}

// A write in flight when the partition is subsumed gets a retryable outcome, not ErrUncertain or
// ErrStopped.
func TestSubsumedReplicaIsNotUncertain(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		if _, err := r.Freeze(t.Context(), &op.Freeze{By: 7, Left: 4, Epoch: 1}); err != nil {
			t.Fatal(err)
		}
		late := proposal.New(setTo("a", "1"))
		if err := r.proposer.queue.Put(late); err != nil { // it passed the check just before the freeze was applied
			t.Fatal(err)
		}
		if err := r.CloseSubsumed(); err != nil {
			t.Fatal(err)
		}
		<-late.Done()
		if res, err := late.Result(); err == nil && res[0].Status != op.Moved || err != nil && !errors.Is(err, ErrNotLeader) {
			t.Errorf("%+v, %v", res, err)
		}
	})
}

// An entry applied just before the partition is subsumed is reported with its results, and not as
// never applied.
func TestSubsumedReplicaReportsAppliedEntry(t *testing.T) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		if _, err := r.Freeze(t.Context(), &op.Freeze{By: 7, Left: 4, Epoch: 1}); err != nil {
			t.Fatal(err)
		}
		e := entry{tracked: r.proposer.inDoubt.begin(1000, r.group.Status().Term, r.machine.Restores())}
		ended := make(chan error, 1)
		var results []op.Result
		go func() {
			var err error
			results, err = r.proposer.awaitOutcome(e, errors.New("the leadership was lost"))
			ended <- err
		}()
		synctest.Wait() // between two polls
		r.proposer.inDoubt.applied(e.tracked.id, []op.Result{{Int: 1}})
		if err := r.CloseSubsumed(); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; err != nil || len(results) != 1 || results[0].Int != 1 {
			t.Errorf("%+v, %v", results, err)
		}
	})
}
