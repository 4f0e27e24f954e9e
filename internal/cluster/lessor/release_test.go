package lessor_test

import (
	"context"
	"testing"

	"kahuna/internal/cluster/lessor"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
)

// interruptedRouter calls before ahead of the first write.
type interruptedRouter struct {
	lessor.Router
	before func()
}

func (r *interruptedRouter) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	if before := r.before; before != nil && !ops[0].ReadOnly() {
		r.before = nil
		before()
	}
	return r.Router.Do(ctx, ops)
}

func TestAdoptionOvertakesARevocation(t *testing.T) {
	run(t, 1, 1, func(t *testing.T, w *world) {
		id := w.grant(boundTTL, 0)
		w.attachKeys(id, 1)
		adopt := func() {
			if out := w.lessor().Adopt(t.Context(), op.LeaseRenew{ID: id}, connected); out.Err != nil || !out.Done {
				t.Errorf("adopt: %+v", out)
			}
		}
		previous := lessor.New(&interruptedRouter{w.Nodes[0].Router(), adopt}, w.coords[0], lessor.NewWaits(rpc.Peers{}))
		defer previous.Close()
		if out := previous.Revoke(t.Context(), &op.LeaseSeal{ID: id}, new(op.Timestamp)); out.Err != nil || out.Status != op.Mismatch {
			t.Errorf("the previous holder: %+v", out)
		}
		w.expect(1, 0)
	})
}

// The reply must not tell another user whether a holder is the current one.
func TestAnotherUserIsDeniedWithAnyHolder(t *testing.T) {
	run(t, 1, 1, func(t *testing.T, w *world) {
		seal := &op.LeaseSeal{ID: w.grant(boundTTL, 0), Caller: op.Caller{User: []byte("other")}}
		for holder := range op.Timestamp(2) {
			if out := w.lessor().Revoke(t.Context(), seal, &holder); out.Err != nil || out.Status != op.LeaseDenied {
				t.Errorf("holder %d: %+v", holder, out)
			}
		}
	})
}
