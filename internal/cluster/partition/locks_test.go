package partition

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/partition/locktable"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// Wait is Table.Wait for a caller that blocks.
func (r *Replica) Wait(ctx context.Context, o *op.LockAcquire) (op.Result, error) {
	got := make(chan op.Outcome, 1)
	r.locks.Wait(ctx, locktable.Call{Acquire: o}, func(res op.Result, err error) { got <- op.Outcome{Result: res, Err: err} })
	out := <-got
	return out.Result, out.Err
}

var testLock = []byte("l")

func exclusive(owner string) *op.LockAcquire {
	return &op.LockAcquire{Name: testLock, Owner: []byte(owner), TTLMilli: 1000}
}

// onLeader runs a test on a replica that leads.
func onLeader(t *testing.T, test func(t *testing.T, r *Replica)) {
	onReplica(t, &counterClock{}, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		test(t, r)
	})
}

func (r *Replica) mustWrite(t *testing.T, o op.Op) op.Result {
	t.Helper()
	res, err := r.Write(t.Context(), fsm.RequestBatch{o})
	if err != nil {
		t.Fatal(err)
	}
	return res[0]
}

func (r *Replica) lockInfo(t *testing.T) op.Result {
	t.Helper()
	res, err := r.Read(t.Context(), mvcc.Latest, []op.Op{&op.LockInfo{Name: testLock}})
	if err != nil {
		t.Fatal(err)
	}
	return res[0]
}

func withTTL(o *op.LockAcquire, milli int64) *op.LockAcquire {
	o.TTLMilli = milli
	return o
}

// Fifty owners get the lock in order, by release and by expiry. Nothing is written while they wait.
func TestWaitPassesTheLockOn(t *testing.T) {
	onLeader(t, func(t *testing.T, r *Replica) {
		r.mustWrite(t, withTTL(exclusive("o"), 60_000))
		var mu sync.Mutex
		var order []string
		for i := range 50 {
			go func() {
				owner := fmt.Sprintf("%02d", i)
				res, err := r.Wait(t.Context(), withTTL(exclusive(owner), 1000))
				if err != nil || !res.Done {
					t.Errorf("%s: %+v, %v", owner, res, err)
				}
				mu.Lock()
				order = append(order, owner)
				mu.Unlock()
				if i%2 == 0 {
					r.Write(t.Context(), fsm.RequestBatch{&op.LockRelease{Name: testLock, Owner: []byte(owner)}})
				}
			}()
			synctest.Wait()
		}
		if info := r.lockInfo(t); info.Int != 50 || string(info.Lock.Holds[0].Owner) != "o" {
			t.Errorf("%d wait for %+v", info.Int, info.Lock)
		}
		entries := r.stats.entries.Load()
		time.Sleep(59 * time.Second)
		if n := r.stats.entries.Load(); n != entries {
			t.Errorf("%d log entries while nothing happened", n-entries)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		if len(order) != 50 {
			t.Fatalf("%d of 50 got the lock", len(order))
		}
		for i, owner := range order {
			if owner != fmt.Sprintf("%02d", i) {
				t.Fatalf("the order was %v", order)
			}
		}
		if r.locks.Waiters() != 0 {
			t.Errorf("%d wait", r.locks.Waiters())
		}
	})
}

// The lease begins with the grant, not with the wait.
func TestLeaseOfAWaitBeginsWithTheGrant(t *testing.T) {
	onLeader(t, func(t *testing.T, r *Replica) {
		r.mustWrite(t, withTTL(exclusive("o"), 10_000))
		begun := time.Now()
		if res, err := r.Wait(t.Context(), withTTL(exclusive("w"), 5000)); err != nil || !res.Done {
			t.Fatalf("%+v, %v", res, err)
		}
		if waited := time.Since(begun); waited < 10*time.Second {
			t.Errorf("granted after %v", waited)
		}
		if left := r.lockInfo(t).Lock.Holds[0].TTLMilli; left < 4900 {
			t.Errorf("%d ms are left", left)
		}
	})
}

// A wait that times out reports failure, and a wait made of several calls keeps its position.
func TestWaitInSlices(t *testing.T) {
	onLeader(t, func(t *testing.T, r *Replica) {
		r.mustWrite(t, withTTL(exclusive("o"), 20_500))
		go func() {
			time.Sleep(time.Second)
			if res, err := r.Wait(t.Context(), withTTL(exclusive("v"), 1000)); err != nil || !res.Done {
				t.Errorf("v: %+v, %v", res, err)
			}
		}()
		begun := time.Now()
		for slices := 1; ; slices++ {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			res, err := r.Wait(ctx, withTTL(exclusive("w"), 1000))
			cancel()
			if err != nil {
				t.Fatal(err)
			}
			if res.Done {
				if slices != 5 || time.Since(begun) < 20*time.Second {
					t.Errorf("granted in slice %d after %v", slices, time.Since(begun))
				}
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
	})
}

// A caller that leaves at any stage of its grant learns of it.
func TestCancelDuringGrant(t *testing.T) {
	longtest.SkipIfShort(t)
	for after := range 8 {
		onLeader(t, func(t *testing.T, r *Replica) {
			r.mustWrite(t, withTTL(exclusive("o"), 60_000))
			ctx, cancel := context.WithCancel(t.Context())
			notified := make(chan bool, 1) // the client knows that it has the lock
			go func() {
				res, err := r.Wait(ctx, withTTL(exclusive("w"), 3_600_000))
				if res.Done == errors.Is(err, context.Canceled) {
					t.Errorf("%+v, %v", res, err)
				}
				notified <- res.Done
			}()
			synctest.Wait()
			p, err := r.Submit(fsm.RequestBatch{&op.LockRelease{Name: testLock, Owner: []byte("o")}})
			if err != nil {
				t.Fatal(err)
			}
			if after > 0 {
				<-p.Done()
			}
			for range after {
				yieldOnce()
			}
			cancel()
			time.Sleep(time.Second)
			if info := r.lockInfo(t); info.Found != <-notified {
				t.Errorf("%d yields after the release: held, and the client does not know, or the other way round: %+v", after, info.Lock)
			}
		})
	}
}

func yieldOnce() {
	c := make(chan struct{})
	go close(c)
	<-c
}

// Waiters get ErrStopped when the replica closes.
func TestCloseEndsWaits(t *testing.T) {
	onLeader(t, func(t *testing.T, r *Replica) {
		r.mustWrite(t, withTTL(exclusive("o"), 60_000))
		ended := make(chan error, 1)
		go func() {
			_, err := r.Wait(t.Context(), exclusive("w"))
			ended <- err
		}()
		synctest.Wait()
		r.Close()
		if err := <-ended; !errors.Is(err, ErrStopped) {
			t.Error(err)
		}
		if _, err := r.Wait(t.Context(), exclusive("w")); err == nil {
			t.Error("it takes callers when it is closed")
		}
	})
}

// A returning waiter is told that it did not get the lock only after the leadership is confirmed.
func TestTimeoutConfirmsLeadership(t *testing.T) {
	onLeader(t, func(t *testing.T, r *Replica) {
		r.mustWrite(t, withTTL(exclusive("o"), 60_000))
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if res, err := r.Wait(ctx, exclusive("w")); err != nil || res.Done {
				t.Errorf("%+v, %v", res, err)
			}
			cancel()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go func() {
			time.Sleep(500 * time.Millisecond)
			r.group.Close() // the replica loses the leadership without noticing
		}()
		if res, err := r.Wait(ctx, exclusive("w")); err == nil {
			t.Errorf("it answers %+v without leading", res)
		}
	})
}

// When a waiter that has timed out asks again, the lease runs from that call, even if the owner has acquired the lock by another request.
func TestEarlierGrantRestartsLease(t *testing.T) {
	for _, other := range []bool{false, true} {
		onLeader(t, func(t *testing.T, r *Replica) {
			r.mustWrite(t, withTTL(exclusive("o"), 60_000))
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if res, err := r.Wait(ctx, withTTL(exclusive("w"), 1000)); err != nil || res.Done {
				t.Fatalf("%+v, %v", res, err)
			}
			r.mustWrite(t, &op.LockRelease{Name: testLock, Owner: []byte("o")})
			if other {
				r.mustWrite(t, withTTL(exclusive("w"), 1000))
			}
			time.Sleep(900 * time.Millisecond) // The waiter still has its position.
			res, err := r.Wait(t.Context(), withTTL(exclusive("w"), 1000))
			if err != nil || !res.Done {
				t.Fatalf("%+v, %v", res, err)
			}
			if hold := r.lockInfo(t).Lock.Holds[0]; hold.TTLMilli < 990 || hold.Token != op.Timestamp(res.Int) {
				t.Errorf("%d ms are left, with the token %d, not %d", hold.TTLMilli, hold.Token, res.Int)
			}
		})
	}
}
