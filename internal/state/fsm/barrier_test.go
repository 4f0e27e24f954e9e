package fsm

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/locks"
)

func withBarriers(t *testing.T) (r *replica, acquire func(owner string, since op.Timestamp) *op.LockAcquire) {
	r = newReplica(t, op.Position{}, op.Position{})
	r.rules = op.V6
	return r, func(owner string, since op.Timestamp) *op.LockAcquire {
		return &op.LockAcquire{Name: testLock, Owner: []byte(owner), TTLMilli: 1000, Shared: true, Since: since}
	}
}

func release(owner string) *op.LockRelease {
	return &op.LockRelease{Name: testLock, Owner: []byte(owner)}
}

func TestBarrierRefusesEarlierRequestsOfItsOwner(t *testing.T) {
	r, acquire := withBarriers(t)
	barrier := r.one(release("a")).TS
	r.restart()
	late := acquire("a", barrier-1)
	// The leader may have turned the request into a LockRenew, which could convert a later hold.
	for _, o := range []op.Op{late, (*op.LockRenew)(late), &op.Multi{Ops: []op.Op{acquire("b", barrier-1), late}}} {
		if res := r.one(o); res.Status != op.Barred || res.TS <= barrier || r.read(&op.LockInfo{Name: testLock}).Found {
			t.Errorf("a request from before the barrier at %d got %+v", barrier, res)
		}
	}
	for _, o := range []*op.LockAcquire{acquire("b", barrier-1), acquire("a", barrier), acquire("a", 0)} {
		if res := r.one(o); !res.Done {
			t.Errorf("%+v got %+v", o, res)
		}
	}
}

func TestOnlyAReleaseThatFindsNothingRaisesABarrier(t *testing.T) {
	r, acquire := withBarriers(t)
	since := op.Timestamp(r.one(acquire("a", 0)).Int)
	r.one(release("a"))
	if res := r.one(acquire("a", since)); !res.Done {
		t.Errorf("got %+v", res)
	}
	r.one(&op.LockRelease{Name: testLock, Owner: []byte("a"), Token: 1})
	if res := r.one(acquire("a", since)); res.Status != op.Barred {
		t.Errorf("after a release with another token, got %+v", res)
	}
	old := newReplica(t, op.Position{}, op.Position{})
	old.rules = op.V5
	if res := old.one(release("a")); res.TS != 0 {
		t.Errorf("version 5 has raised a barrier: %+v", res)
	}
}

// Each retry would otherwise raise the barrier that refuses it.
func TestTransactionPassesItsOwnBarrier(t *testing.T) {
	r, acquire := withBarriers(t)
	since := r.one(release("other")).TS
	if res := r.one(&op.Multi{Ops: []op.Op{release("a"), acquire("a", since), acquire("b", since)}}); !res.Done || !res.Sub[1].Done {
		t.Errorf("got %+v", res)
	}
}

func TestRequestDoesNotOutliveItsBarrier(t *testing.T) {
	r, acquire := withBarriers(t)
	barrier := r.one(release("a")).TS
	for range 4 {
		r.now = r.now.Add(locks.SinceAgeMax.Milliseconds())
		r.one(&op.DeleteExpired{Name: op.Barrier(testLock, []byte("a")), TS: barrier})
		if res := r.one(acquire("a", barrier-1)); res.Status != op.Barred {
			t.Fatalf("got %+v", res)
		}
	}
	if live := r.State().Live[op.SpaceIdem]; live != 0 {
		t.Errorf("%d barriers are still stored", live)
	}
}

// The sender would take a recorded rejection for one of the cancellation, and repeat that for ever.
func TestCancellationOfARejectedRequest(t *testing.T) {
	for _, recorded := range []op.Result{{Status: op.Barred}, {Status: op.Again}, {Status: op.Mismatch}, {}} {
		if res := cancelled(recorded); res.Status != op.OK || res.Done {
			t.Errorf("after %+v, the cancellation got %+v", recorded, res)
		}
	}
}
