package coord_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/raftgroup/simnet"
	"kahuna/txn/commit"
	"kahuna/txn/coord"
)

// onOnePartition runs a script on a node with one partition, at a cluster version.
func onOnePartition(t *testing.T, v op.ClusterVersion, script func(w *world, c *clustertest.Cluster)) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.StartAt(t, dir, 1, 1, v)
		defer c.Close()
		n := c.Nodes[0]
		w := &world{t: t, n: n, hooks: &hookedRouter{Router: n.Router()}, other: coord.New(n.Router(), options())}
		defer w.other.Close()
		w.c = coord.New(w.hooks, options())
		defer w.c.Close()
		script(w, c)
	})
}

// commitPhases commits, and returns the phases of the calls until the reply.
func (s session) commitPhases() (phases []string, err error) {
	var mu sync.Mutex
	s.w.hooks.set(func(phase string, _ []op.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if phase != "release" {
			phases = append(phases, phase)
		}
		return nil
	}, nil)
	err = s.commit()
	s.w.hooks.set(nil, nil)
	mu.Lock()
	defer mu.Unlock()
	return slices.Clone(phases), err
}

func (w *world) lock(name string) *op.LockHeld {
	token := w.must(&op.LockAcquire{Name: []byte(name), Owner: []byte("me"), TTLMilli: 60_000})[0].Int
	return &op.LockHeld{Name: []byte(name), Token: op.Timestamp(token)}
}

func TestCommitsThatTakeOneEntry(t *testing.T) {
	for name, test := range map[string]struct {
		ops      func(w *world) []op.Op
		oneEntry bool
	}{
		"keys":       {func(*world) []op.Op { return []op.Op{get("b"), &op.Delete{Key: []byte("c")}} }, true},
		"a sequence": {func(*world) []op.Op { return []op.Op{&op.SeqNext{Name: []byte("s"), Count: 1}} }, true},
		"a fence":    {func(w *world) []op.Op { return []op.Op{w.lock("l")} }, true},
		"an assertion": {func(w *world) []op.Op {
			held := w.lock("l")
			held.Asserted = true
			return []op.Op{held}
		}, true},
		"a key on a lease": {func(w *world) []op.Op {
			w.must(&op.LeaseGrant{ID: 7, TTLMilli: 60_000})
			return []op.Op{&op.LeaseAttach{ID: 7, Name: op.Key([]byte("b"))}, &op.Set{Key: []byte("b"), Lease: 7}}
		}, true},
		"a range": {func(*world) []op.Op { return []op.Op{scanOf("b")} }, false},
		"many keys": {func(*world) (ops []op.Op) {
			for i := range 800 {
				ops = append(ops, set(strconv.Itoa(i), "v"))
			}
			return ops
		}, false},
		"a new hold": {func(*world) []op.Op {
			return []op.Op{&op.LockAcquire{Name: []byte("l"), Owner: []byte("me"), TTLMilli: 1000}}
		}, false},
	} {
		for mode, o := range modes {
			onOnePartition(t, op.Newest, func(w *world, _ *clustertest.Cluster) {
				ops := test.ops(w)
				x := w.begin(w.c, o)
				x.do(ops...)
				x.do(incr("a"))
				phases, err := x.commitPhases()
				if err != nil || slices.Equal(phases, []string{"commit"}) != test.oneEntry {
					t.Errorf("%s, %s: %v after %v", name, mode, err, phases)
				}
				w.want(append(w.values("a"), w.status(w.other, x.Start())), "1", "committed")
			})
		}
	}
}

func TestCommitHasTwoPhasesBeforeTheUpgrade(t *testing.T) {
	onOnePartition(t, op.V10, func(w *world, _ *clustertest.Cluster) {
		x := w.begin(w.c, coord.BeginOptions{})
		x.do(incr("a"))
		if phases, err := x.commitPhases(); err != nil || slices.Contains(phases, "commit") {
			t.Errorf("%v after %v", err, phases)
		}
	})
}

// Whatever happens between the reads and the entry, the commit ends as it would with intents.
func TestRefusedEntryFallsBack(t *testing.T) {
	for name, test := range map[string]struct {
		change func(w *world, c *clustertest.Cluster)
		cause  commit.Cause // empty if the transaction commits
	}{
		"a written key changes": {func(w *world, _ *clustertest.Cluster) { w.must(set("a", "5")) }, commit.Changed},
		"a read key is created": {func(w *world, _ *clustertest.Cluster) { w.must(set("absent", "5")) }, commit.Changed},
		"a read key expires":    {func(*world, *clustertest.Cluster) { time.Sleep(1500 * time.Millisecond) }, commit.Expired},
		"the hold ends": {func(w *world, _ *clustertest.Cluster) {
			w.must(&op.LockBreak{Name: []byte("l"), AnyOwner: true})
		}, commit.HoldEnded},
		"the hold is extended": {func(w *world, _ *clustertest.Cluster) {
			w.must(&op.LockExtend{Name: []byte("l"), Owner: []byte("me"), TTLMilli: 90_000})
		}, ""},
		"the partition splits": {func(_ *world, c *clustertest.Cluster) { c.Split(0, 1, clustertest.Position("a")) }, ""},
	} {
		onOnePartition(t, op.Newest, func(w *world, c *clustertest.Cluster) {
			held := w.lock("l")
			w.must(expiring("b", time.Second, nil))
			x := w.begin(w.c, coord.BeginOptions{})
			x.do(held, get("b"), get("absent"), incr("a"), incr("written"))
			w.hooks.once("commit", func() error {
				test.change(w, c)
				return nil
			})
			var cause commit.Cause
			err := x.commit()
			if conflict, ok := errors.AsType[*commit.ConflictError](err); ok {
				cause = conflict.Cause
			}
			if cause != test.cause || (err == nil) != (cause == "") || (w.values("written")[0] == "1") != (err == nil) {
				t.Errorf("%s: the commit returned %v", name, err)
			}
		})
	}
}

// After a lost response the record decides, and bars a copy of the entry that arrives later.
func TestLostResponseToAnEntry(t *testing.T) {
	for applied, want := range map[bool]error{true: nil, false: commit.ErrAborted} {
		onOnePartition(t, op.Newest, func(w *world, _ *clustertest.Cluster) {
			x := w.begin(w.c, coord.BeginOptions{})
			x.do(incr("a"))
			var late []op.Op
			w.hooks.set(func(phase string, ops []op.Op) error {
				if phase != "commit" {
					return nil
				}
				late = ops
				if applied {
					w.must(ops...)
				}
				return router.ErrUncertain
			}, nil)
			if err := x.commit(); err != want {
				t.Errorf("applied %t: the commit returned %v", applied, err)
			}
			if w.must(late...)[0].Done || (w.values("a")[0] == "1") != applied {
				t.Errorf("applied %t: the key is %v after the late copy", applied, w.values("a"))
			}
		})
	}
}

// An older transaction that has locked a range must not conflict with the younger one from which it has taken the locks.
func TestWoundedTransactionCommitsNoEntry(t *testing.T) {
	onOnePartition(t, op.Newest, func(w *world, _ *clustertest.Cluster) {
		pessimistic := coord.BeginOptions{Pessimistic: true}
		older, younger := w.begin(w.other, pessimistic), w.begin(w.c, pessimistic)
		younger.do(incr("a1"))
		older.do(scanOf("a"), incr("b"))
		if err := younger.commit(); !errors.Is(err, coord.ErrConflict) {
			t.Errorf("the younger transaction ended with %v", err)
		}
		older.mustCommit()
	})
}

// Clients on three nodes increment two keys together, while messages arrive twice and late or lose their responses, and the
// partition splits and merges. Each key must count exactly the transactions that TXNSTATUS calls committed.
func TestEntriesUnderFaults(t *testing.T) {
	for seed := range uint64(longtest.Pick(1, 6)) {
		dir := disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t, dir, 3, 1, seed)
			defer c.Close()
			c.OpenAll()
			onCrowd(t, c, func(w *crowd) { incrementUnderFaults(w, seed) })
		})
	}
}

func incrementUnderFaults(w *crowd, seed uint64) {
	w.c.Net.SetFaults(simnet.Faults{Duplicate: 0.2, AnswerLoss: 0.01, DelayMax: 2 * time.Millisecond})
	var committed atomic.Int64
	var clients sync.WaitGroup
	for i := range uint64(6) {
		clients.Go(func() {
			rnd := rand.New(rand.NewPCG(seed, i))
			for range 30 {
				time.Sleep(time.Duration(rnd.IntN(100)) * time.Millisecond)
				if incrementBoth(w.t, w.coords[i%3], w.coords[(i+1)%3], coord.BeginOptions{Pessimistic: rnd.IntN(2) == 0}) {
					committed.Add(1)
				}
			}
		})
	}
	time.Sleep(time.Second)
	w.c.Merge(0, 1, w.c.Split(0, 1, clustertest.Position("a")))
	clients.Wait()
	w.c.Net.SetFaults(simnet.Faults{})
	time.Sleep(3 * time.Second) // The last copies arrive.
	want := strconv.FormatInt(committed.Load(), 10)
	if out := w.c.Do(0, get("a"), get("b")); text(out[0]) != want || text(out[1]) != want || committed.Load() < 20 {
		w.t.Errorf("seed %d: the keys are %s and %s after %s commits", seed, text(out[0]), text(out[1]), want)
	}
}

// incrementBoth runs one transaction, and returns the outcome that another node reports. That must agree with a certain reply.
func incrementBoth(t *testing.T, c, other *coord.Coordinator, o coord.BeginOptions) bool {
	ctx := context.Background()
	x, err := c.Begin(ctx, o)
	if err != nil {
		return false
	}
	defer x.Rollback()
	if _, err := (session{Tx: x}).try(incr("a"), incr("b")); err != nil {
		return false
	}
	_, err = x.Commit(ctx)
	status := coord.Status{State: op.TxnPending}
	for !status.State.Final() {
		time.Sleep(10 * time.Millisecond)
		status, _ = other.Status(ctx, x.Start()) // It is repeated after an error.
	}
	if !errors.Is(err, router.ErrUncertain) && (err == nil) != (status.State == op.TxnCommitted) {
		t.Errorf("the commit returned %v, and its status is %v", err, status)
	}
	return status.State == op.TxnCommitted
}
