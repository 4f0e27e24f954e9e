package gc_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

const testRetention = time.Minute

// withHistory runs a test on a node with a retention of one minute.
func withHistory(t *testing.T, test func(t *testing.T, n *node.Node)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := openHistory(t, dir)
		defer func() { clustertest.Close(t, n) }()
		test(t, n)
		clustertest.AwaitIdle(t, n)
	})
}

func openHistory(t *testing.T, dir string) *node.Node {
	cfg := clustertest.Config(dir, 2)
	cfg.GC.Retention = testRetention
	return clustertest.Open(t, cfg)
}

// readAt returns the value of a key at a timestamp, "-" if it is absent, or "collected".
func readAt(t *testing.T, n *node.Node, key string, at op.Timestamp) string {
	t.Helper()
	out := n.Router().ReadAt(context.Background(), at, []op.Op{&op.Get{Key: []byte(key)}}, true)[0]
	switch {
	case out.Err != nil:
		t.Fatal(out.Err)
	case out.Status == op.Collected:
		return "collected"
	case !out.Found:
		return "-"
	}
	return string(out.Value)
}

// A held version outlives the retention. The oldest of several holds determines the safe point, and
// each hold still works after the others are released.
func TestHeldVersionsAreKept(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	withHistory(t, func(t *testing.T, n *node.Node) {
		h, ctx := n.GC().History(), t.Context()
		moments := make([]op.Timestamp, 4)
		for i := range moments {
			clustertest.Do(t, n, &op.Set{Key: []byte("k"), Value: fmt.Append(nil, i)}, &op.Set{Key: []byte("gone"), Value: fmt.Append(nil, i)})
			moments[i] = clustertest.Now(t, n)
			time.Sleep(time.Second)
		}
		holds := make([]gc.Hold, 3)
		for _, i := range []int{1, 0, 2} { // The oldest hold is granted neither first nor last.
			hold, err := h.Hold(ctx, gc.Holder{}, moments[i+1], 3_600_000)
			if err != nil {
				t.Fatal(err)
			}
			holds[i] = hold
		}
		clustertest.Do(t, n, &op.Delete{Key: []byte("gone")})
		for i, hold := range holds {
			time.Sleep(10 * testRetention)
			clustertest.Do(t, n, &op.Set{Key: []byte("k"), Value: []byte("other")})
			time.Sleep(2 * testRetention)
			for k, held := range holds[i:] {
				for _, key := range []string{"k", "gone"} {
					if got, want := readAt(t, n, key, held.At), fmt.Sprint(i+k+1); got != want {
						t.Errorf("with %d holds, %s at hold %d is %q, want %q", len(holds)-i, key, i+k, got, want)
					}
				}
			}
			if got := readAt(t, n, "k", hold.At-1<<op.CounterBits); got != "collected" {
				t.Errorf("before hold %d it is %q", i, got)
			}
			if ok, err := h.Release(ctx, gc.Holder{}, hold.ID); err != nil || !ok {
				t.Errorf("released: %v, %v", ok, err)
			}
		}
		time.Sleep(3 * testRetention)
		if got := readAt(t, n, "k", holds[2].At); got != "collected" {
			t.Errorf("after the last hold it is %q", got)
		}
		if _, err := h.Hold(ctx, gc.Holder{}, holds[2].At, 1000); !errors.Is(err, gc.ErrCollected) {
			t.Errorf("a hold below the safe point: %v", err)
		}
		if out := clustertest.Do(t, n, &op.Version{Name: op.Key([]byte("gone"))})[0]; out.TS != 0 {
			t.Errorf("the deletion is left at %d", out.TS)
		}
	})
}

// Holds survive a restart, last for their whole TTL, can be renewed, and expire.
func TestHolds(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := openHistory(t, dir)
		defer func() { clustertest.Close(t, n) }()
		ctx := context.Background()
		clustertest.Do(t, n, &op.Set{Key: []byte("k"), Value: []byte("1")})
		at := clustertest.Now(t, n)
		clustertest.Do(t, n, &op.Set{Key: []byte("k"), Value: []byte("2")})
		if _, err := n.GC().History().Hold(ctx, gc.Holder{}, clustertest.Now(t, n).Add(1000), 1000); !errors.Is(err, router.ErrFuture) {
			t.Errorf("a hold of the future: %v", err)
		}
		const ttl = 10 * testRetention
		hold, err := n.GC().History().Hold(ctx, gc.Holder{}, at, ttl.Milliseconds())
		if err != nil || hold.At != at {
			t.Fatal(hold, err)
		}
		held := func(want string) {
			t.Helper()
			time.Sleep(ttl - time.Second)
			if got := readAt(t, n, "k", at); got != want {
				t.Errorf("it is %q, want %q", got, want)
			}
		}
		held("1")
		if ok, err := n.GC().History().Renew(ctx, gc.Holder{}, hold.ID, ttl.Milliseconds()); err != nil || !ok {
			t.Errorf("renewed: %v, %v", ok, err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = openHistory(t, dir)
		held("1")
		if all, _, err := n.GC().History().Holds(ctx, gc.Holder{}); err != nil || len(all) != 1 || all[0].ID != hold.ID {
			t.Errorf("listed: %+v, %v", all, err)
		}
		held("collected")
		if ok, err := n.GC().History().Renew(ctx, gc.Holder{}, hold.ID, 1000); err != nil || ok {
			t.Errorf("renewed after its end: %v, %v", ok, err)
		}
		if ok, err := n.GC().History().Release(ctx, gc.Holder{}, hold.ID); err != nil || ok {
			t.Errorf("released after its end: %v, %v", ok, err)
		}
	})
}

// Deleted keys, locks and sequences eventually leave nothing in the store.
func TestDeletedKeysLeaveNothing(t *testing.T) {
	longtest.SkipIfShort(t)
	withHistory(t, func(t *testing.T, n *node.Node) {
		const names = 3000
		for i := 0; i < names; i += 500 {
			var ops []op.Op
			for k := range 500 {
				name := fmt.Appendf(nil, "name-%d", i+k)
				ops = append(ops, &op.LockAcquire{Name: name, Owner: name, TTLMilli: 1000}, &op.LockRelease{Name: name, Owner: name},
					&op.Set{Key: name, Value: name}, &op.Delete{Key: name}, &op.SeqNext{Name: name, Count: 1}, &op.SeqDelete{Name: name})
			}
			clustertest.Do(t, n, ops...)
		}
		most, err := clustertest.Inspect(n)
		if err != nil || most.Versions < 2*3*names {
			t.Fatal(most, err)
		}
		time.Sleep(2 * testRetention)
		if left, err := clustertest.Inspect(n); err != nil || left.Versions != 0 {
			t.Errorf("left: %+v, %v", left, err)
		}
		if s := n.Stats(); s.GC.Collected < 2*3*names || s.GC.SafePoint == 0 || s.SafeAge < testRetention {
			t.Errorf("%+v", s)
		}
	})
}

func TestHoldsAreLimited(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg := clustertest.Config(dir, 1)
		cfg.GC.HoldsMax = 3
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		for i := range 4 {
			if _, err := n.GC().History().Hold(t.Context(), gc.Holder{}, 0, 1000); errors.Is(err, gc.ErrTooManyHolds) != (i == 3) {
				t.Errorf("hold %d: %v", i, err)
			}
		}
	})
}

// A partition without a quorum does not stop expiry and collection in the others, even on a node
// that has a replica of it.
func TestPartitionWithoutQuorumDoesNotBlockGC(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, dir, 3, 2, 1)
		defer c.Close()
		c.Tune = func(_ int, cfg *node.Config) { cfg.GC.Retention, cfg.KeepLeaders = testRetention, true }
		c.OpenAll()
		if err := c.Nodes[0].Operator().SetReplication(t.Context(), 1, 2); err != nil {
			t.Fatal(err)
		}
		c.Wait(func() error {
			if s := c.Nodes[0].Router().State(); len(s.FindRange(1).Replicas) != 2 || len(s.Changes) > 0 {
				return fmt.Errorf("%+v", s.Changes)
			}
			return nil
		})
		key := nameIn(c.Nodes[0], 2)
		c.Do(0, &op.Set{Key: []byte(key), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 20_000}})
		var pair []int
		for i, n := range c.Nodes {
			if n.Replica(1) != nil {
				pair = append(pair, i)
			}
		}
		stays := c.Nodes[pair[0]]
		for _, id := range []uint32{fsm.Meta, 2} {
			c.Wait(func() error {
				if stays.Replica(id).Leads() {
					return nil
				}
				return errors.Join(stays.Operator().Lead(t.Context(), id, stays.Stats().NodeID), errors.New("it does not lead yet"))
			})
		}
		c.Stop(pair[1])
		time.Sleep(10 * testRetention)
		if stays.Router().KnownLeader(1) != "" {
			t.Fatal("the partition has a majority")
		}
		if found, err := clustertest.Inspect(stays); err != nil || found.Versions != 0 {
			t.Errorf("%d versions are left: %v", found.Versions, err)
		}
	})
}

// nameIn returns a key in a partition.
func nameIn(n *node.Node, id uint32) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("k", i); n.Router().Partition(op.Key([]byte(key))) == id {
			return key
		}
	}
}
