package lessor_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/lessor"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/txn/coord"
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

// atEachVersion runs a test on one node, before and after the upgrade.
func atEachVersion(t *testing.T, test func(t *testing.T, w *world)) {
	for v := op.Oldest; v <= op.Newest; v++ {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) { test(t, openAt(t, dir, 1, 1, v)) })
	}
}

func TestAdoptionOvertakesARevocation(t *testing.T) {
	atEachVersion(t, func(t *testing.T, w *world) {
		id := w.grant(boundTTL, 0)
		w.attachKeys(id, 1)
		adopt := func() {
			if out := w.lessor().Adopt(t.Context(), op.LeaseRenew{ID: id}, connected); out.Err != nil || !out.Done {
				t.Errorf("adopt: %+v", out)
			}
		}
		previous := lessor.New(&interruptedRouter{w.Nodes[0].Router(), adopt}, w.coords[0], lessor.NewWaits(rpc.Peers{}))
		defer previous.Close()
		if out := previous.Revoke(t.Context(), &op.LeaseSeal{ID: id, Binding: new(op.Timestamp)}); out.Err != nil || out.Status != op.Mismatch {
			t.Errorf("the previous holder: %+v", out)
		}
		w.expect(1, 0)
	})
}

// The reply must not tell another user whether a holder is the current one.
func TestAnotherUserIsDeniedWithAnyHolder(t *testing.T) {
	atEachVersion(t, func(t *testing.T, w *world) {
		id := w.grant(boundTTL, 0)
		for holder := range op.Timestamp(2) {
			seal := &op.LeaseSeal{ID: id, Caller: op.Caller{User: []byte("other")}, Binding: &holder}
			if out := w.lessor().Revoke(t.Context(), seal); out.Err != nil || out.Status != op.LeaseDenied {
				t.Errorf("holder %d: %+v", holder, out)
			}
		}
	})
}

// A lease with few names ends in one operation of the log, by a revocation and by its expiry, once the cluster is upgraded.
func TestSmallLeaseEndsInOneOperation(t *testing.T) {
	atEachVersion(t, func(t *testing.T, w *world) {
		for name, end := range map[string]func(op.LeaseID){
			"revocation": func(id op.LeaseID) { w.revoke(id, 3) },
			"expiry":     func(op.LeaseID) { time.Sleep(3 * time.Second) },
		} {
			id := w.grant(2*time.Second, 0)
			w.attachKeys(id, 2)
			w.write(lockOps(id, "lock", "me"))
			before, _, _ := w.Nodes[0].Replica(1).Stats()
			end(id)
			after, _, _ := w.Nodes[0].Replica(1).Stats()
			if (after-before == 1) != (w.Version >= op.V11) {
				t.Errorf("at version %s, the %s took %d operations", w.Version, name, after-before)
			}
			w.expect(0, 0)
			w.expectNoLeases()
		}
	})
}

// attachInTxn attaches a key in an interactive transaction, which commits with intents if it also scans.
func (w *world) attachInTxn(node int, id op.LeaseID, key string, scans bool) {
	ctx := w.t.Context()
	x, err := w.coords[node].Begin(ctx, coord.BeginOptions{})
	if err != nil {
		return
	}
	defer x.Rollback()
	ops := keyOps(id, key)
	if scans {
		ops = append(ops, &op.Scan{Space: op.SpaceKey, Prefix: []byte("none"), Limit: 1})
	}
	attached := false
	err = x.Step(ctx, func(d coord.Doer) error {
		out := d.Do(ctx, ops)
		attached = out[0].Done
		return out[len(out)-1].Err
	})
	if err == nil && attached {
		_, _ = x.Commit(ctx) // Whatever the outcome, the key must not outlive the lease.
	}
}

// Leases end while transactions attach keys to them, messages arrive twice or lose their responses, and the partition splits.
func TestNoKeyOutlivesItsLease(t *testing.T) {
	for seed := range uint64(longtest.Pick(1, 6)) {
		run(t, 3, 1, func(t *testing.T, w *world) {
			const rounds = 40
			rnd := rand.New(rand.NewPCG(seed, 0))
			w.Net.SetFaults(simnet.Faults{Duplicate: 0.2, AnswerLoss: 0.01, DelayMax: 2 * time.Millisecond})
			for round := range rounds {
				id := w.grant(time.Second, 0)
				var racing sync.WaitGroup
				for i := range 2 {
					node, scans := rnd.IntN(3), rnd.IntN(2) == 0
					racing.Go(func() { w.attachInTxn(node, id, fmt.Sprint("k", round, ".", i), scans) })
				}
				if round == rounds-5 {
					racing.Go(func() { w.Split(0, 1, &op.Position{Slot: 8000}) })
				}
				time.Sleep(time.Duration(rnd.IntN(25_000)) * time.Microsecond)
				w.lessors[rnd.IntN(3)].Load().Revoke(t.Context(), &op.LeaseSeal{ID: id}) // After an error, it expires.
				racing.Wait()
			}
			w.Net.SetFaults(simnet.Faults{})
			time.Sleep(15 * time.Second)
			w.expect(0, 0)
			w.expectNoLeases()
		})
	}
}
