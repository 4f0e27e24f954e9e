package wait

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

// A request that times out gives up its queue position even if a later attempt reached no leader.
func TestTimeoutLeavesEarlierQueuePosition(t *testing.T) {
	writable, replica := func(op.Op) error { return router.ErrTryAgain }, func(uint32) *partition.Replica { return nil }
	s := &Service{ctx: t.Context(), router: router.New(t.Context(), router.Config{Timeout: time.Second},
		router.Deps{Endpoint: rpc.New(nil, "self"), CheckDisk: writable, Table: router.NewTable("self", replica, nil)})}
	s.router.SetRoutes(&placement.State{Ranges: []placement.Range{{ID: 1}}}, 1)
	ctx, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	for _, queued := range []bool{false, true} {
		left := false
		var out op.Outcome
		w := &request{s: s, ctx: ctx, condition: turnCondition{acquire: &op.LockAcquire{Name: []byte("l")}}, then: func(o op.Outcome) { out = o }}
		if queued {
			w.queued = &attempt{sliceEnded: true, dequeue: func() { left = true }}
		}
		w.finishAttempt(&attempt{err: partition.ErrNotLeader})
		if left != queued || !errors.Is(out.Err, router.ErrTryAgain) {
			t.Errorf("queued=%v: left the queue=%v, %v", queued, left, out.Err)
		}
	}
}
