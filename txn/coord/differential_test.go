package coord_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Concurrent transactions of all kinds, on keys, locks and sequences in several partitions, return
// the same results as single-entry transactions run in commit order on a separate node.
func TestTransactionsMatchSerialExecution(t *testing.T) {
	longtest.SkipIfShort(t)
	for seed := range uint64(longtest.Pick(1, 8)) {
		dir, alone := disktest.Dir(t), disktest.Dir(t)
		synctest.Test(t, func(t *testing.T) {
			n := clustertest.Open(t, clustertest.Config(dir, 4))
			defer clustertest.Close(t, n)
			w := newWorld(t, n)
			defer w.other.Close()
			defer w.c.Close()
			var mu sync.Mutex
			var all []ended
			var running sync.WaitGroup
			for g := range 6 {
				running.Go(func() {
					rng := rand.New(rand.NewPCG(seed, uint64(g)))
					for k := range 80 {
						e := w.anyKind(rng, fmt.Sprintf("%d.%d", g, k))
						mu.Lock()
						all = append(all, e...)
						mu.Unlock()
						time.Sleep(time.Duration(rng.IntN(4)) * time.Millisecond)
					}
				})
			}
			running.Wait()
			if len(all) < 200 {
				t.Errorf("only %d transactions were committed", len(all))
			}
			slices.SortFunc(all, func(a, b ended) int { return int(int64(a.at) - int64(b.at)) })
			m := clustertest.Open(t, clustertest.Config(alone, 1))
			defer clustertest.Close(t, m)
			for _, e := range all {
				want := m.Router().Do(context.Background(), []op.Op{&op.Multi{Ops: e.ops}})[0].Sub
				for i, o := range e.ops {
					if got, want := answered(o, &e.results[i]), answered(o, &want[i]); got != want {
						t.Fatalf("seed %d, %s, operation %d of %d, %T:\n got %s\nwant %s", seed, e.kind, i, len(e.ops), o, got, want)
					}
				}
			}
		})
	}
}

// ended is a committed transaction.
type ended struct {
	kind    string
	at      op.Timestamp
	ops     []op.Op
	results []op.Result
}

// anyKind runs random operations as a transaction of a random kind. It returns nothing after a
// conflict.
func (w *world) anyKind(rng *rand.Rand, id string) []ended {
	names := append(slices.Clone(w.keys), "{"+w.keys[0]+"}b")
	if rng.IntN(3) == 0 {
		names = []string{names[0], names[4]} // of one partition
	}
	probe := "{" + names[0] + "}" + id // its version gives the commit timestamp
	ops := []op.Op{set(probe, "x")}
	for range 1 + rng.IntN(5) {
		ops = append(ops, anyOp(rng, []byte(names[rng.IntN(len(names))])))
	}
	e := ended{kind: []string{"pessimistic", "optimistic", "known beforehand", "not known beforehand"}[rng.IntN(4)], ops: ops}
	var err error
	take := func(out []op.Outcome) {
		for i := range out {
			e.results = append(e.results, out[i].Result)
		}
	}
	switch e.kind {
	case "known beforehand":
		e.results, _, err = w.c.Atomic(context.Background(), ops, nil)
	case "not known beforehand":
		var out []op.Outcome
		out, err = transact(w.c, ops...)
		take(out)
	default:
		x := w.begin(w.c, coord.BeginOptions{Pessimistic: e.kind == "pessimistic"})
		for i := 0; i < len(ops) && err == nil; i++ {
			var out []op.Outcome
			out, err = x.try(ops[i])
			take(out)
		}
		if err == nil {
			err = x.commit()
		}
		x.Rollback()
	}
	if err != nil {
		if !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("%s: %v", e.kind, err)
		}
		return nil
	}
	e.at = w.must(get(probe))[0].TS
	return []ended{e}
}

// anyOp returns an operation whose result does not depend on timing.
func anyOp(rng *rand.Rand, name []byte) op.Op {
	const hour = 3600_000
	value, owner := fmt.Append(nil, rng.IntN(5)), fmt.Append(nil, "o", rng.IntN(3))
	expiry := []op.Expiry{{}, {Mode: op.ExpiryKeep}, {Mode: op.ExpiryIn, Milli: hour}, {Mode: op.ExpiryIn, Milli: -1}}
	all := []op.Op{
		&op.Set{Key: name, Value: value, Expiry: expiry[rng.IntN(3)], NoRev: rng.IntN(4) == 0, WantOld: rng.IntN(2) == 0},
		&op.Set{Key: name, Value: value, Cond: op.Cond(1 + rng.IntN(5)), CondValue: []byte("1"), CondRev: uint64(rng.IntN(6))},
		&op.Delete{Key: name, WantOld: rng.IntN(2) == 0},
		&op.Delete{Key: name, Cond: op.IfEqual, CondValue: value},
		&op.Expire{Key: name, Expiry: expiry[rng.IntN(4)], Conds: op.ExpireCond(rng.IntN(3))},
		&op.Incr{Key: name, Delta: 1},
		&op.AppendTo{Key: name, Value: value, MaxBytes: 1 << 20},
		&op.HashSet{Key: name, Fields: []op.Field{{Name: value, Value: value}}, MaxBytes: 1 << 20},
		&op.HashDelete{Key: name, Fields: [][]byte{value}},
		&op.Get{Key: name},
		&op.GetRaw{Key: name, Values: true},
		&op.LockAcquire{Name: name, Owner: owner, TTLMilli: hour, Shared: rng.IntN(3) == 0},
		&op.LockRelease{Name: name, Owner: owner},
		&op.LockInfo{Name: name},
		&op.SeqNext{Name: name, Count: uint32(1 + rng.IntN(3))},
		&op.SeqNext{Name: name, Count: 1, Idem: value, IdemMilli: hour},
		&op.SeqGet{Name: name},
		&op.SeqDelete{Name: name},
	}
	return all[rng.IntN(len(all))]
}

// answered formats a result without its timestamps.
func answered(o op.Op, r *op.Result) string {
	s := fmt.Sprintf("%d %t %t %q, revision %d, last %d, step %d, expires %t", r.Status, r.Found, r.Done, r.Value, r.Rev, r.Range().Last, r.Range().Step, r.ExpireAt != 0)
	if _, ok := o.(*op.LockAcquire); ok {
		return s + fmt.Sprint(", granted ", r.Int != 0)
	}
	var holders []string
	if r.Lock != nil {
		for _, h := range r.Lock.Holds {
			holders = append(holders, string(h.Owner))
		}
	}
	if r.Seq != nil {
		s += fmt.Sprint(", value ", r.Seq.Last)
	}
	return s + fmt.Sprint(", ", r.Int, ", held by ", strings.Join(holders, " "))
}
