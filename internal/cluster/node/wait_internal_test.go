package node

import (
	"context"
	"errors"
	"testing"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// Who has a place in a line when the time is over leaves it, also when a later attempt reached nobody; and as the lock may come meanwhile, an
// error does not say that nothing was changed.
func TestAPlaceInALineIsNotForgotten(t *testing.T) {
	writable, replica := func() error { return router.ErrTryAgain }, func(uint32) *partition.Replica { return nil }
	r := &LockWaits{ctx: t.Context(), replica: replica, Router: router.New(t.Context(), router.Config{Timeout: time.Second},
		router.Deps{Endpoint: rpc.New(nil, "self"), CheckDisk: writable, Table: router.NewTable("self", replica, nil)})}
	r.SetRoutes(&placement.State{Ranges: []placement.Range{{ID: 1}}}, 1)
	ctx, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	for _, placed := range []bool{false, true} {
		left := false
		var out op.Outcome
		w := &waiting{r: r, ctx: ctx, ask: &op.LockAcquire{Name: []byte("l")}, then: func(o op.Outcome) { out = o }}
		if placed {
			w.place = &attempt{more: true, leave: func() { left = true }}
		}
		w.ended(&attempt{err: partition.ErrNotLeader, leave: func() {}})
		if left != placed || errors.Is(out.Err, router.ErrUncertain) != placed || out.Err == nil {
			t.Errorf("with a place %v: it is left %v, %v", placed, left, out.Err)
		}
	}
}
