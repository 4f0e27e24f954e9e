package lessor_test

import (
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// runV8 is run for one node with two partitions at cluster version 8.
func runV8(t *testing.T, test func(t *testing.T, w *world)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) { test(t, openAt(t, dir, 1, 2, op.V8)) })
}

func TestContendedLock(t *testing.T) {
	runV8(t, func(t *testing.T, w *world) {
		o := w.farLock()
		w.is("a free lock", false)(w.lessor().Contended(t.Context(), o))
		w.Do(0, &op.LockAcquire{Name: o.Name, Owner: []byte("reader"), TTLMilli: 60000, Shared: true})
		w.is("a writer behind a reader", true)(w.lessor().Contended(t.Context(), o))
		o.Shared = true
		w.is("a second reader", false)(w.lessor().Contended(t.Context(), o))
		go w.Nodes[0].Waits().Wait(t.Context(), &op.LockAcquire{Name: o.Name, Owner: []byte("writer"), TTLMilli: 60000})
		time.Sleep(time.Second)
		w.is("a reader behind a waiter", true)(w.lessor().Contended(t.Context(), o))
		o.Owner = []byte("reader")
		w.is("the holder", false)(w.lessor().Contended(t.Context(), o))
	})
}

func TestReleaseWithoutAHoldOnlyRaisesItsBarrier(t *testing.T) {
	runV8(t, func(t *testing.T, w *world) {
		o := &op.LockAcquire{Name: []byte("l"), Owner: []byte("me"), TTLMilli: 60000}
		o.Since = w.Nodes[0].Router().Since(o.Name)
		release := &op.LockRelease{Name: o.Name, Owner: o.Owner}
		w.is("a free lock", true)(w.lessor().WriteBarrierIfFree(t.Context(), release))
		if out := w.Nodes[0].Router().Do(t.Context(), []op.Op{o})[0]; out.Done {
			t.Error("a request from before the release has acquired the lock")
		}

		grant := func() { w.Do(0, &op.LockAcquire{Name: o.Name, Owner: o.Owner, TTLMilli: 60000}) }
		overtaken := lessor.New(&interruptedRouter{w.Nodes[0].Router(), grant}, w.coords[0], lessor.NewWaits(rpc.Peers{}))
		defer overtaken.Close()
		w.is("a grant just before the barrier", false)(overtaken.WriteBarrierIfFree(t.Context(), release))
		w.is("a hold", false)(w.lessor().WriteBarrierIfFree(t.Context(), release))
		w.expect(0, 1)
	})
}
