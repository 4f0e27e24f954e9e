package coord_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// atomic runs operations as one transaction with Atomic.
func (w *world) atomic(ops ...op.Op) ([]op.Result, error) {
	results, done, err := w.c.Atomic(context.Background(), ops, nil)
	if err == nil && !done {
		w.t.Error("a transaction without watches is not done")
	}
	return results, err
}

// tried runs an operation without waiting for intents.
func (w *world) tried(o op.Op) op.Outcome {
	return w.n.Router().Try(context.Background(), []op.Op{o})[0]
}

// A key that a part has read cannot be written until the transaction commits, but can be read.
func TestDirectProtectsWhatItRead(t *testing.T) {
	scripted(t, func(w *world) {
		w.primaryLast()
		a, b := w.keys[0], w.keys[1]
		w.must(set(a, "0"))
		w.hooks.once("commit", func() error {
			if out := w.tried(set(a, "2")); out.Status != op.Conflict {
				w.t.Errorf("what the transaction has read was written: %+v", out)
			}
			w.want([]string{text(w.tried(get(a)))}, "0")
			return nil
		})
		results, err := w.atomic(set(b, "1"), get(a))
		if err != nil || string(results[1].Value) != "0" {
			w.t.Fatal(results, err)
		}
		w.must(set(a, "2"))
		w.want(w.values(a, b), "2", "1")
	})
}

// Readers meet a part's intents, and see all of the transaction after its commit and nothing
// before.
func TestDirectIsSeenWhole(t *testing.T) {
	scripted(t, func(w *world) {
		w.primaryLast()
		a, b := w.keys[0], w.keys[1]
		before := func(step string, _ []op.Op) error {
			if step == "commit" {
				if out := w.tried(get(b)); out.Status != op.Conflict {
					w.t.Errorf("a read of what is not decided: %+v", out)
				}
			}
			return nil
		}
		after := func(step string, _ []op.Op) error {
			if step == "commit" {
				w.want(w.values(b, a), "1", "1")
			}
			return nil
		}
		w.hooks.set(before, after)
		if _, err := w.atomic(set(a, "1"), set(b, "1")); err != nil {
			w.t.Fatal(err)
		}
	})
}

// The commit fails if a waiting reader has aborted the transaction, or after the deadline.
func TestDirectTooLate(t *testing.T) {
	scripted(t, func(w *world) {
		w.primaryLast()
		a, b := w.keys[0], w.keys[1]
		for _, late := range []time.Duration{time.Millisecond, time.Second} {
			w.hooks.once("commit", func() error {
				time.Sleep(options().Deadline + late)
				if late == time.Second {
					w.want(w.values(b), "-")
				}
				return nil
			})
			if _, err := w.atomic(set(a, "1"), set(b, "1")); !errors.Is(err, coord.ErrConflict) {
				w.t.Error(err)
			}
			w.want(w.values(a, b), "-", "-")
		}
	})
}

// An uncertain commit that was then aborted does not take effect later.
func TestDirectAbortAfterUncertainCommit(t *testing.T) {
	scripted(t, func(w *world) {
		w.primaryLast()
		a, b := w.keys[0], w.keys[1]
		var late []op.Op
		w.hooks.set(func(step string, ops []op.Op) error {
			if step != "commit" {
				return nil
			}
			late = ops
			return fmt.Errorf("%w: injected", router.ErrUncertain)
		}, nil)
		if _, err := w.atomic(set(a, "1"), set(b, "1")); !errors.Is(err, router.ErrTryAgain) {
			w.t.Error(err)
		}
		w.want(w.values(a, b), "-", "-")
		time.Sleep(100 * time.Millisecond) // for the background clean-up
		if out := w.tried(late[0]); out.Status != op.Aborted {
			w.t.Errorf("the late commit: %+v", out)
		}
		w.want(w.values(a, b), "-", "-")
	})
}

// If another node has finished the transaction and deleted its record, an uncertain commit stays
// uncertain.
func TestDirectRecordDeletedBeforeRecovery(t *testing.T) {
	longtest.SkipIfShort(t)
	scripted(t, func(w *world) {
		w.primaryLast()
		a, b := w.keys[0], w.keys[1]
		w.hooks.set(nil, func(step string, ops []op.Op) error {
			if step != "commit" {
				return nil
			}
			time.Sleep(time.Minute) // w.other finishes abandoned transactions
			return fmt.Errorf("%w: injected", router.ErrUncertain)
		})
		if _, err := w.atomic(set(a, "1"), set(b, "1")); !errors.Is(err, router.ErrUncertain) {
			w.t.Errorf("it is committed, and the end is %v", err)
		}
		w.want(w.values(a, b), "1", "1")
		time.Sleep(10 * time.Minute) // until the record that the push wrote is deleted
	})
}

// A key that a part has read expires before the commit.
func TestDirectExpiry(t *testing.T) {
	scripted(t, func(w *world) {
		w.primaryLast()
		short := w.keys[1]
		w.must(&op.Set{Key: []byte(short), Value: []byte("1"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 100}})
		w.hooks.once("commit", func() error { time.Sleep(150 * time.Millisecond); return nil })
		if _, err := w.atomic(set(w.keys[0], "1"), get(short)); !errors.Is(err, coord.ErrConflict) {
			w.t.Error(err)
		}
		w.want(w.values(w.keys[0], short), "-", "-")
	})
}

// A watch in any partition must hold from its part's entry until the commit.
func TestDirectWatches(t *testing.T) {
	scripted(t, func(w *world) {
		w.primaryLast()
		a, b, c := w.keys[0], w.keys[1], w.keys[2]
		for i, watched := range []string{a, b, c} {
			for _, step := range []string{"prepare", "commit"} {
				value := fmt.Sprint(i, step)
				v := w.must(&op.Version{Name: op.Key([]byte(watched))})[0]
				broken := false
				w.hooks.once(step, func() error { broken = w.tried(set(watched, "other")).Status == op.OK; return nil })
				_, done, err := w.c.Atomic(context.Background(), []op.Op{set(a, value), set(b, value)},
					[]op.ReadVersion{{Name: op.Key([]byte(watched)), TS: v.TS, Live: v.Found}})
				if err != nil || done == broken {
					w.t.Errorf("%s is written at %s: %v; done %v, %v", watched, step, broken, done, err)
				}
				if step == "commit" && broken != (watched == a) {
					w.t.Errorf("%s is written at %s: %v", watched, step, broken)
				}
				if done {
					w.want(w.values(a, b), value, value)
				}
				time.Sleep(time.Second) // for the background clean-up of an aborted attempt
			}
		}
	})
}

// Locks and sequences outside the primary partition take part with all their records.
func TestDirectLocksAndSequences(t *testing.T) {
	scripted(t, func(w *world) {
		next := &op.SeqNext{Name: []byte(w.keys[1]), Count: 1, Idem: []byte("once"), IdemMilli: 60000}
		lock := &op.LockAcquire{Name: []byte(w.keys[2]), Owner: []byte("me"), TTLMilli: 1000}
		results, err := w.atomic(set(w.keys[0], "1"), next, lock, &op.LockInfo{Name: lock.Name})
		if err != nil || results[1].Int != 1 || !results[2].Done || !results[3].Found {
			w.t.Fatal(results, err)
		}
		if again := w.must(next)[0]; again.Int != 1 {
			w.t.Errorf("the same call again gives %d", again.Int)
		}
		if info := w.must(&op.LockInfo{Name: lock.Name})[0]; !info.Found || int64(info.Lock.Holds[0].Token) != results[2].Int {
			w.t.Errorf("%+v", info.Lock)
		}
		time.Sleep(1100 * time.Millisecond)
		if info := w.must(&op.LockInfo{Name: lock.Name})[0]; info.Found {
			w.t.Error("the lease does not end")
		}
	})
}

// Large reads do not make a transaction too large: results that do not fit in an entry's response
// are read from a snapshot.
func TestAtomicReadsOfLargeValues(t *testing.T) {
	longtest.SkipIfShort(t)
	scriptedOn(t, []int{4}, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		var reads []op.Op
		for i := range 30 {
			key := fmt.Sprintf("{%s}%d", a, i)
			w.must(set(key, strings.Repeat("v", 500<<10)))
			reads = append(reads, get(key))
		}
		for _, written := range []string{a, b} {
			results, err := w.atomic(append(reads, set(written, "1"))...)
			if err != nil {
				t.Fatal(err)
			}
			for i := range reads {
				if len(results[i].Value) != 500<<10 {
					t.Fatalf("read %d: %d bytes", i, len(results[i].Value))
				}
			}
		}
		w.want(w.values(a, b), "1", "1")
		for len(reads) < 200 {
			reads = append(reads, reads[0])
		}
		if _, err := w.atomic(append(reads, set(a, "2"))...); !errors.Is(err, router.ErrTooLarge) {
			t.Errorf("100 MB: %v", err)
		}
	})
}

// An aborted transaction leaves no intents, including on idempotency keys.
func TestDirectLeavesNoIntents(t *testing.T) {
	scripted(t, func(w *world) {
		w.primaryLast()
		next := &op.SeqNext{Name: []byte(w.keys[1]), Count: 1, Idem: []byte("once"), IdemMilli: 60000}
		for _, why := range []error{router.ErrTryAgain, coord.ErrConflict} {
			w.hooks.once("commit", func() error { return why })
			if _, err := w.atomic(set(w.keys[0], "1"), next); !errors.Is(err, why) {
				w.t.Error(err)
			}
			time.Sleep(100 * time.Millisecond) // for the background clean-up
			if out := w.tried(next); !out.Done || out.Int != 1 {
				w.t.Errorf("after %v: %+v", why, out)
			}
		}
	})
}
