package gc_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/op"
)

// An aborted record without a deadline must outlive every prewrite in flight, so its age is
// measured in TSO timestamps and not by the wall clock.
func TestAbandonedTransactionsIgnoreWallClock(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		cfg, c := clustertest.Config(dir, 2), clustertest.Clock()
		cfg.Clock = c
		cfg.TSO.MaxJump = time.Hour // Cluster time does not follow the jump below.
		n := clustertest.Open(t, cfg)
		defer clustertest.Close(t, n)
		id, err := n.Router().Now(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		clustertest.Do(t, n, &op.PushTxn{Txn: id, Primary: op.Key([]byte("home"))})
		c.Set(clustertest.Epoch + 5*time.Hour)
		if left, err := n.GC().AbandonedTransactions(t.Context()); err != nil || len(left) > 0 {
			t.Errorf("after a jump of the wall clock: %v, %v", left, err)
		}
		time.Sleep(11 * time.Minute)
		if left, err := n.GC().AbandonedTransactions(t.Context()); err != nil || len(left) != 1 || left[0].ID != id {
			t.Errorf("after 11 minutes: %v, %v", left, err)
		}
	})
}

// abandonedWithin returns the number of distinct transactions that some calls find.
func abandonedWithin(t *testing.T, n *node.Node, calls int) int {
	found := map[op.TxnID]bool{}
	for range calls {
		left, err := n.GC().AbandonedTransactions(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for i := range left {
			found[left[i].ID] = true
		}
	}
	return len(found)
}

// Transactions that cannot be finished do not hide the others.
func TestAbandonedScanContinues(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 1))
		defer clustertest.Close(t, n)
		const all = 600
		for i := range all {
			id, err := n.Router().Now(t.Context(), 1)
			if err != nil {
				t.Fatal(err)
			}
			name := op.Key(fmt.Appendf(nil, "home%d", i))
			clustertest.Do(t, n, &op.Prewrite{Txn: id, Primary: name, AtPrimary: true, Deadline: id.Add(1000), Names: []op.Name{name},
				Writes: []op.Write{{Name: name, Type: 1, Value: []byte("v")}}})
		}
		time.Sleep(10 * time.Second)
		if found := abandonedWithin(t, n, 4); found != all {
			t.Errorf("%d of %d were found", found, all)
		}
	})
}

// The same holds for many intents on the idempotency keys of one sequence.
func TestAbandonedScanContinuesWithinKey(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 1))
		defer clustertest.Close(t, n)
		const all = 2 * 256 // whole batches, so that the last one ends exactly at the end
		for i := range all {
			id, err := n.Router().Now(t.Context(), 1)
			if err != nil {
				t.Fatal(err)
			}
			name := op.Name{Space: op.SpaceIdem, Key: []byte("s"), Sub: fmt.Append(nil, i)}
			clustertest.Do(t, n, &op.Prewrite{Txn: id, Primary: op.Seq([]byte("s")), Writes: []op.Write{{Name: name, Type: 1, Value: []byte("v")}}})
		}
		time.Sleep(10 * time.Second)
		for round := range 2 {
			if found := abandonedWithin(t, n, 3); found != all {
				t.Errorf("round %d: %d of %d were found", round, found, all)
			}
		}
	})
}

// Expired keys with intents, which cannot be deleted, do not starve the others.
func TestExpirySkipsIntents(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 1))
		defer clustertest.Close(t, n)
		const blocked = 600
		expiring := func(key string, ms int64) op.Op {
			return &op.Set{Key: []byte(key), Value: []byte("v"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: ms}}
		}
		var all []op.Op
		o := &op.Prewrite{Primary: op.Key([]byte("b0")), AtPrimary: true}
		for i := range blocked {
			key := fmt.Sprint("b", i)
			all = append(all, expiring(key, 1000))
			o.Names = append(o.Names, op.Key([]byte(key)))
			o.Writes = append(o.Writes, op.Write{Name: op.Key([]byte(key)), Type: 1, Value: []byte("w")})
		}
		clustertest.Do(t, n, all...)
		id, err := n.Router().Now(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		o.Txn, o.Deadline = id, id.Add(5*60*1000)
		clustertest.Do(t, n, o)
		clustertest.Do(t, n, expiring("free", 2000))
		time.Sleep(5 * time.Second)
		if found, err := clustertest.Inspect(n); err != nil || found.ExpiryEntries != blocked {
			t.Errorf("%d keys have expired, %d of them have intents: %v", found.ExpiryEntries, blocked, err)
		}
	})
}
