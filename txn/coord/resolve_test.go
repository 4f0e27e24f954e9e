package coord_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// An old intent reveals only one name of its transaction. A committed record must stay until all
// its intents are resolved, because an intent without a record counts as aborted.
func TestAnOldIntentIsNotTheWholeTransaction(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 4))
		defer clustertest.Close(t, n)
		w := newWorld(t, n)
		defer w.other.Close()
		w.twoPhase()
		defer w.c.Close()
		a, b, c := w.keys[0], w.keys[1], w.keys[2]
		w.must(set(a, "0"), set(b, "0"), set(c, "0"))

		var decided *op.CommitRecord
		w.hooks.set(func(step string, ops []op.Op) error {
			switch step {
			case "decide":
				decided = ops[0].(*op.CommitRecord)
			case "resolve", "forget":
				return errDead
			}
			return nil
		}, nil)
		if _, err := transact(w.c, set(a, "1"), set(b, "1"), set(c, "1")); err != nil {
			t.Fatal(err)
		}

		listed := false
		o := options()
		o.Abandoned = func(context.Context) ([]gc.Transaction, error) {
			if listed {
				return nil, nil
			}
			listed = true
			return []gc.Transaction{{ID: decided.Txn, Primary: decided.Primary,
				State: op.TxnState{Names: []op.Name{op.Key([]byte(b))}}}}, nil
		}
		finisher := coord.New(n.Router(), o)
		defer finisher.Close()
		// one search for abandoned transactions, before the record itself counts as abandoned
		time.Sleep(6 * time.Second)
		synctest.Wait()
		if !listed {
			t.Fatal("the coordinator did not search for abandoned transactions")
		}
		for i, out := range w.must(get(a), get(b), get(c)) {
			if string(out.Value) != "1" {
				t.Errorf("%s is %q after a committed transaction has written 1", w.keys[i], out.Value)
			}
		}
		clustertest.AwaitIdle(t, n)
	})
}

// An intent whose coordinator died before writing a record is removed soon. The aborted record
// stays and rejects late operations.
func TestAnIntentWithoutARecordIsEndedSoon(t *testing.T) {
	longtest.SkipIfShort(t)
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 4))
		defer clustertest.Close(t, n)
		w := newWorld(t, n)
		defer w.other.Close()
		defer w.c.Close()
		primary, name := op.Key([]byte(w.keys[0])), op.Key([]byte(w.keys[1]))
		w.must(set(w.keys[1], "0"))
		began, err := n.Router().Now(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		intents := func() int {
			found, err := clustertest.Inspect(n)
			if err != nil {
				t.Fatal(err)
			}
			return found.Intents
		}
		time.Sleep(time.Minute) // an interactive transaction may last this long
		lay := func(at op.Name, atHome bool) op.Outcome {
			return w.must(&op.Prewrite{Txn: began, Primary: primary, AtPrimary: atHome, Deadline: began.Add(5 * 60 * 1000), Names: []op.Name{primary, name},
				Writes: []op.Write{{Name: at, Type: 1, Value: []byte("1")}}})[0]
		}
		if out := lay(name, false); !out.Done {
			t.Fatalf("%+v", out)
		}
		time.Sleep(6 * time.Second) // one search for abandoned transactions
		if all := intents(); all != 1 {
			t.Errorf("%d intents while the record may still come", all)
		}
		time.Sleep(9 * time.Second)
		if all := intents(); all != 0 {
			t.Errorf("%d intents, long after", all)
		}
		if out := lay(primary, true); out.Done {
			t.Errorf("the rest of an aborted transaction was taken: %+v", out)
		}
		time.Sleep(10 * time.Minute)
		clustertest.AwaitIdle(t, n)
	})
}

// A partition that loses its quorum under load leaves many transactions that cannot be finished.
// Their timeouts must not delay other abandoned transactions.
func TestAbandonedTransactionsFinishConcurrently(t *testing.T) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, 1))
		defer clustertest.Close(t, n)
		id, err := n.Router().Now(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		name, dead := op.Key([]byte("a")), op.Key([]byte("dead"))
		lay := &op.Prewrite{Txn: id, Primary: op.Key([]byte("home")), Deadline: id.Add(1000), Names: []op.Name{name}, Writes: []op.Write{{Name: name, Type: 1, Value: []byte("1")}}}
		if out := n.Router().Do(t.Context(), []op.Op{lay})[0]; out.Err != nil || !out.Done {
			t.Fatalf("%+v", out)
		}
		s := &hookedRouter{Router: n.Router()}
		s.set(func(step string, ops []op.Op) error {
			if o, ok := ops[0].(*op.PushTxn); ok && o.Primary.Equal(dead) {
				time.Sleep(5 * time.Second)
				return router.ErrClusterDown
			}
			return nil
		}, nil)
		o := options()
		o.Abandoned = func(context.Context) (abandoned []gc.Transaction, err error) {
			for i := range 200 {
				abandoned = append(abandoned, gc.Transaction{ID: id + 1 + op.Timestamp(i), Primary: dead, State: op.TxnState{Names: []op.Name{dead}}})
			}
			return append(abandoned, gc.Transaction{ID: id, Primary: lay.Primary, State: op.TxnState{Names: []op.Name{name}}}), nil
		}
		c := coord.New(s, o)
		defer c.Close()
		time.Sleep(time.Minute)
		if found, err := clustertest.Inspect(n); err != nil || found.Intents > 0 {
			t.Errorf("%d intents are left: %v", found.Intents, err)
		}
	})
}
