package lessor_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/cluster/lessor"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// farLock returns an acquisition on a new lease, for a lock in another partition.
func (w *world) farLock() *op.LockAcquire {
	o := &op.LockAcquire{Owner: []byte("me"), Lease: w.grant(time.Hour, 0)}
	for i := 0; o.Name == nil || w.lessor().SharePartition(o.Lease.Name(), o.Target()); i++ {
		o.Name = fmt.Append(nil, "lock", i)
	}
	return o
}

// is returns a function that checks the result of a predicate.
func (w *world) is(what string, want bool) func(bool, error) {
	return func(got bool, err error) {
		w.t.Helper()
		if got != want || err != nil {
			w.t.Errorf("%s: got %v and the error %v, want %v", what, got, err, want)
		}
	}
}

func TestOnlyAMarkedLeaseOfItsHolderSavesTheWrite(t *testing.T) {
	run(t, 1, 1, func(t *testing.T, w *world) {
		w.idle.Store(true)
		s, ctx, id := w.lessor(), t.Context(), w.grant(time.Hour, 0)
		attach := &op.LeaseAttach{ID: id, Name: op.Holder([]byte("l"), []byte("me")), Waits: true}
		w.is("a new lease", false)(s.Announces(ctx, attach, nil))
		w.Do(0, attach)
		w.is("a marked lease", true)(s.Announces(ctx, attach, &op.LeaseHeld{ID: id}))
		w.is("another holder", false)(s.Announces(ctx, attach, &op.LeaseHeld{ID: id, Binding: 7}))
		w.is("another lock", false)(s.Announces(ctx, &op.LeaseAttach{ID: id, Name: op.Holder([]byte("m"), []byte("me"))}, nil))
		w.is("another user", false)(s.Announces(ctx, &op.LeaseAttach{Member: attach.Member, Caller: op.Caller{User: []byte("other")}}, nil))
		w.Do(0, &op.LeaseSeal{ID: id})
		w.is("a sealed lease", false)(s.Announces(ctx, attach, nil))
	})
}

// countingRouter counts the request batches, each of which needs a confirmed read.
type countingRouter struct {
	lessor.Router
	batches atomic.Int64
}

func (r *countingRouter) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	r.batches.Add(1)
	return r.Router.Do(ctx, ops)
}

func TestSliceReadsItsLeaseOnce(t *testing.T) {
	run(t, 1, 1, func(t *testing.T, w *world) {
		router, id := &countingRouter{Router: w.Nodes[0].Router()}, w.grant(5*time.Second, 0)
		s := lessor.New(router, w.coords[0], lessor.NewWaits(rpc.Peers{})) // It gets no announcements.
		defer s.Close()
		attach := &op.LeaseAttach{ID: id, Name: op.Holder([]byte("l"), []byte("me")), Waits: true}
		w.Do(0, attach)
		ended, stop := s.Watch(id)
		defer stop()
		w.is("a marked lease", true)(s.Announces(t.Context(), attach, nil))
		time.Sleep(3 * time.Second)
		if n := router.batches.Load(); n != 1 {
			t.Errorf("a slice made %d reads, want 1", n)
		}
		time.Sleep(3500 * time.Millisecond)
		if ended.Err() == nil {
			t.Error("the waiter has missed the end of its lease")
		}
	})
}

// recordingCoordinator records the operations that release leases.
type recordingCoordinator struct {
	lessor.Coordinator
	ops []op.Op
}

func (c *recordingCoordinator) AtomicDisjoint(ctx context.Context, ops []op.Op) ([]op.Result, bool, error) {
	c.ops = append(c.ops, ops...)
	return c.Coordinator.AtomicDisjoint(ctx, ops)
}

func TestRevocationLeavesAReleasedLockAlone(t *testing.T) {
	run(t, 1, 2, func(t *testing.T, w *world) {
		w.idle.Store(true)
		o, c := w.farLock(), &recordingCoordinator{Coordinator: w.coords[0]}
		w.write(lockOps(o.Lease, string(o.Name), "me"))
		w.Do(0, &op.LockRelease{Name: o.Name, Owner: o.Owner})
		s := lessor.New(w.Nodes[0].Router(), c, lessor.NewWaits(rpc.Peers{}))
		defer s.Close()
		w.must(s.Revoke(t.Context(), &op.LeaseSeal{ID: o.Lease}).Err)
		if len(c.ops) == 0 || slices.ContainsFunc(c.ops, func(o op.Op) bool { return o.Kind() == op.KindLeaseRelease }) {
			t.Errorf("the revocation has committed %+v", c.ops)
		}
		w.expectNoLeases()
	})
}
