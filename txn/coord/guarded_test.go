package coord_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// fence acquires a lock outside the partition of w.keys[0], and returns its precondition.
func (w *world) fence() *op.LockHeld {
	name := []byte(w.keys[1])
	return &op.LockHeld{Name: name, Token: w.must(&op.LockAcquire{Name: name, Owner: name, TTLMilli: 60000})[0].Token()}
}

// announce refuses the facts about a lock, and leaves the lock alone.
func (w *world) announce(held *op.LockHeld) {
	w.must(&op.LockRelease{Name: held.Name, Owner: held.Name, Token: 1})
}

// stepOf names a call of a job with a precondition.
func stepOf(phase string, ops []op.Op) string {
	m, ok := ops[0].(*op.Multi)
	switch {
	case !ok:
		return phase
	case m.Ops[0].Kind() == op.KindGuard:
		return "guard"
	}
	return "probe"
}

// fenced increments w.keys[0] under a precondition, and checks the outcome and the calls up to the commit point. It calls
// before, unless that is nil, with each of them.
func (w *world) fenced(held op.Op, before func(step string) error, wantDone bool, want ...string) error {
	w.t.Helper()
	var steps []string
	w.hooks.set(func(phase string, ops []op.Op) error {
		step := stepOf(phase, ops)
		if !slices.Contains([]string{"guard", "probe", "prepare", "commit"}, step) {
			return nil
		}
		steps = append(steps, step)
		if before == nil {
			return nil
		}
		return before(step)
	}, nil)
	defer w.hooks.set(nil, nil)
	results, done, err := w.c.Atomic(w.t.Context(), []op.Op{held, &op.Incr{Key: []byte(w.keys[0]), Delta: 1}}, nil)
	if done != wantDone || !slices.Equal(steps, want) {
		w.t.Errorf("done is %t after %q, want %t after %q: %v", done, steps, wantDone, want, err)
	}
	if !done && err == nil && (results[0].Status == op.NotHeld) != op.IsAssertion(held) {
		w.t.Errorf("the false precondition has the result %+v", results[0])
	}
	return err
}

func TestGuardedWrite(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		held := w.fence()
		w.fenced(held, nil, true, "guard")
		w.announce(held)
		w.fenced(held, nil, true, "guard", "probe", "guard")
		w.fenced(held, nil, true, "guard")
		if s := w.c.Stats(); s.Crossing != 0 || s.GuardFallbacks != 0 {
			w.t.Errorf("%+v", s)
		}

		w.fenced(held, func(step string) error {
			if step == "guard" {
				w.announce(held)
			}
			return nil
		}, true, "guard", "probe", "guard", "prepare", "commit")
		if s := w.c.Stats(); s.Crossing != 1 || s.GuardFallbacks != 1 {
			w.t.Errorf("%+v", s)
		}

		w.fenced(held, nil, true, "probe", "guard")
		w.must(&op.LockRelease{Name: held.Name, Owner: held.Name})
		w.fenced(held, nil, false, "guard", "probe")
		w.fenced(&op.LockHeld{Name: held.Name, Token: held.Token, Asserted: true}, nil, false, "probe")
		w.want(w.values(w.keys[0]), "5")
	})
}

// A slower path would wait for the same partition again.
func TestFailedProbeEndsTheJob(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		held := &op.LockHeld{Name: []byte(w.keys[1]), Token: 1}
		for _, failure := range []error{router.ErrClusterDown, router.ErrUncertain} {
			err := w.fenced(held, func(string) error { return failure }, false, "probe")
			if !errors.Is(err, router.ErrClusterDown) || errors.Is(err, router.ErrUncertain) {
				w.t.Errorf("after %v, the error is %v", failure, err)
			}
		}
	})
}

// As in one partition, a changed watch decides the reply, and otherwise the first false precondition.
func TestFirstFalseConditionDecidesInAnyPlacement(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		// A failed attempt removes its intents in the background, so the next one can meet them.
		w.reconfigure(func(o *coord.Options) { o.Retry = coord.DefaultOptions().Retry })
		failed := func(watches []op.ReadVersion, ops ...op.Op) int {
			results, done, err := w.c.Atomic(w.t.Context(), ops, watches)
			if done || err != nil {
				w.t.Fatalf("%+v, %t, %v", results, done, err)
			}
			return slices.IndexFunc(results, func(r op.Result) bool { return r.Status != op.OK })
		}
		for i := range 16 {
			key, lock := w.keys[i%4], w.keys[i/4]
			ifHeld := &op.LockHeld{Name: []byte(lock), Token: 1}
			assert := func(lock string) op.Op { return &op.LockHeld{Name: []byte(lock), Token: 1, Asserted: true} }
			attach := &op.LeaseAttach{ID: op.LeaseID(i + 1), Name: op.Key([]byte(key))}
			got := []int{
				failed([]op.ReadVersion{{Name: op.Key([]byte(key)), TS: 1}}, assert(lock), set(key, "v")),
				failed(nil, ifHeld, attach, set(key, "v")),
				failed(nil, assert(lock), attach, set(key, "v")),
				failed(nil, assert(lock), assert(key), set(key, "v")),
			}
			if want := []int{-1, -1, 0, 0}; !slices.Equal(got, want) {
				w.t.Errorf("key %s, lock %s: the operations with a status are %v, want %v", key, lock, got, want)
			}
		}
	})
}

// A transaction has announced the release with its prewrite, and has committed, but its intent is still there. The hold
// exists in the snapshots between the two, and nothing announces its end again.
func TestNoFactBetweenPrewriteAndResolution(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		held, primary := w.fence(), op.Key([]byte(w.keys[2]))
		txn, _ := w.n.Router().Now(w.t.Context(), 1)
		release := op.Multi{Ops: []op.Op{&op.LockRelease{Name: held.Name, Owner: held.Name}}}
		prepared := w.must(&op.Prepare{Multi: release, Txn: txn, Primary: primary})[0]
		w.fenced(held, func(step string) error {
			if step == "probe" {
				go func() {
					time.Sleep(100 * time.Millisecond) // The probe has met the intent.
					w.must(&op.CommitMulti{Ops: []op.Op{set(w.keys[2], "v")}, Txn: txn, Primary: primary,
						Deadline: txn.Add(60000), Names: prepared.Txn.Names})
				}()
			}
			return nil
		}, false, "guard", "probe")
		w.want(w.values(w.keys[0], w.keys[2]), "-", "v")
	})
}

func TestGrantOfAnAbortedTransactionIsNoFact(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		name, token := []byte(w.keys[1]), op.Timestamp(0)
		w.hooks.set(nil, func(phase string, ops []op.Op) error {
			if phase == "prepare" {
				token = w.n.Replica(w.n.Router().Partition(op.Lock(name))).Machine().Newest()
			}
			return nil
		})
		ops := []op.Op{&op.Absent{Key: []byte(w.keys[2])}, set(w.keys[2], "v"), &op.LockAcquire{Name: name, Owner: name, TTLMilli: 60000}}
		w.must(set(w.keys[2], "present"))
		if _, done, err := w.c.Atomic(w.t.Context(), ops, nil); done || err != nil || token == 0 {
			w.t.Fatal(done, err, token)
		}
		w.fenced(&op.LockHeld{Name: name, Token: token}, nil, false, "probe")
	})
}

// Otherwise the planner would keep a lock together with every key that it fences.
func TestPreconditionsAreNotSampled(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		var samples []string
		w.reconfigure(func(o *coord.Options) {
			o.Sample = func(keys [][]byte, _ int) { samples = append(samples, fmt.Sprintf("%s", keys)) }
		})
		held := w.fence()
		for len(samples) == 0 {
			w.fenced(held, nil, true, "guard")
		}
		w.want(samples, "["+w.keys[0]+"]")
	})
}
