package coord_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// conditional runs one step for each of the world's keys, which writes the key under a precondition. after runs at the
// end of each step. It returns how many steps have committed, and checks that no other has.
func (w *world) conditional(precondition func(key []byte) op.Op, after func(step int)) int {
	w.t.Helper()
	value := fmt.Sprint(clustertest.Now(w.t, w.n))
	var steps []coord.Step
	for i, key := range w.keys {
		steps = append(steps, coord.Step{Keys: byteKeys(key), Run: func(tx coord.Doer) ([]byte, error) {
			out := tx.Do(w.t.Context(), []op.Op{precondition([]byte(key))})[0]
			if out.Err == nil && out.Done {
				out = tx.Do(w.t.Context(), []op.Op{set(key, value)})[0]
			}
			after(i)
			return []byte("OK"), out.Err
		}})
	}
	replies, err := w.c.RunSteps(w.t.Context(), new(coord.Pipeline), steps, false)
	for i, got := range w.values(w.keys...) {
		if err != nil || (got == value) != (i < len(replies)) {
			w.t.Errorf("key %d is %s after %d steps with the value %s and the error %v", i, got, len(replies), value, err)
		}
	}
	return len(replies)
}

// onBothProtocols runs a test with keys in several partitions, and with keys whose steps run at their leader. All names
// that begin with the tag are in the partition of the first key.
func onBothProtocols(t *testing.T, test func(w *world, tag string)) {
	for _, oneEntry := range []bool{false, true} {
		scriptedOn(t, []int{4}, func(w *world) {
			tag := "{" + w.keys[0] + "}"
			w.reconfigure(func(o *coord.Options) { o.Shipper, o.Retry = w.n.Shipper(), time.Second })
			if oneEntry {
				w.keys = []string{tag + "0", tag + "1", tag + "2", tag + "3"}
			}
			counted := w.hooks.count()
			test(w, tag)
			if (counted("prewrite") == 0) != oneEntry {
				w.t.Errorf("in one partition: %t; the steps have sent %d prewrites", oneEntry, counted("prewrite"))
			}
		})
	}
}

// atLast returns the hook that calls f once, after the last step.
func atLast(f func()) func(int) {
	done := false
	return func(step int) {
		if step == 3 && !done {
			done = true
			f()
		}
	}
}

func TestStepsUnderALock(t *testing.T) {
	onBothProtocols(t, func(w *world, tag string) {
		name, owner := []byte(tag+"lock"), []byte("me")
		var token op.Timestamp
		acquire := func(ttl int64) {
			w.must(&op.LockRelease{Name: name, Owner: owner})
			token = op.Timestamp(w.must(&op.LockAcquire{Name: name, Owner: owner, TTLMilli: ttl})[0].Int)
		}
		expect := func(what string, want int, after func(int)) {
			w.t.Helper()
			if got := w.conditional(func([]byte) op.Op { return &op.LockHeld{Name: name, Token: token} }, after); got != want {
				w.t.Errorf("%s: %d steps have committed, want %d", what, got, want)
			}
		}
		extend := func() { w.must(&op.LockExtend{Name: name, Owner: owner, TTLMilli: 60000}) }
		acquire(60000)
		expect("held", 4, func(int) {})
		expect("extended once", 4, atLast(extend))
		attempts := 0
		expect("extended during every attempt", 0, func(step int) {
			if step == 0 {
				attempts++
				extend()
			}
		})
		if attempts != 3 {
			w.t.Errorf("the steps gave up after %d attempts", attempts)
		}
		expect("released before the commit", 0, atLast(func() { w.must(&op.LockRelease{Name: name, Owner: owner}) }))
		expect("not held", 0, func(int) {})
	})
}

func TestStepsOnALease(t *testing.T) {
	onBothProtocols(t, func(w *world, tag string) {
		partition := w.n.Router().Partition
		id := op.LeaseID(clustertest.Now(w.t, w.n))
		for partition(id.Name()) != partition(op.Key([]byte(tag))) {
			id++
		}
		w.must(&op.LeaseGrant{ID: id, TTLMilli: 60000})
		expect := func(what string, want int, after func(int)) {
			w.t.Helper()
			attach := func(key []byte) op.Op { return &op.LeaseAttach{ID: id, Name: op.Key(key)} }
			if got := w.conditional(attach, after); got != want {
				w.t.Errorf("%s: %d steps have committed, want %d", what, got, want)
			}
		}
		expect("renewed", 4, atLast(func() { w.must(&op.LeaseRenew{ID: id}) }))
		if names := w.must(&op.LeaseNames{ID: id, Limit: 10})[0].Items; len(names) != 4 {
			w.t.Errorf("the lease has %d attachments", len(names))
		}
		expect("sealed before the commit", 0, atLast(func() { w.must(&op.LeaseSeal{ID: id}) }))
		expect("sealed", 0, func(int) {})
	})
}

// A job that takes longer than the interval between renewals still commits, unless the hold ends.
func TestFencedJobOutlastsRenewals(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		w.reconfigure(func(o *coord.Options) { o.Shipper, o.Retry = w.n.Shipper(), time.Second })
		key, owner := w.keys[0], []byte("me")
		for _, name := range byteKeys("{"+key+"}lock", w.keys[1]) {
			token := op.Timestamp(w.must(&op.LockAcquire{Name: name, Owner: owner, TTLMilli: 60000})[0].Int)
			write := func(value string) {
				began := time.Now()
				_, err := w.c.Run(w.t.Context(), &coord.Job{Keys: [][]byte{[]byte(key), name}, Run: func(tx coord.Doer) error {
					out := tx.Do(w.t.Context(), []op.Op{&op.LockHeld{Name: name, Token: token}})[0]
					if out.Done {
						out = tx.Do(w.t.Context(), []op.Op{set(key, value)})[0]
						time.Sleep(10 * time.Millisecond)
						w.must(&op.LockExtend{Name: name, Owner: owner, TTLMilli: 60000})
					}
					return out.Err
				}})
				if took := time.Since(began); err != nil || took > time.Second/2 {
					w.t.Errorf("lock %s: %v after %v", name, err, took)
				}
			}
			write(string(name))
			w.hooks.once("prewrite", func() error {
				w.hooks.once("prewrite", func() error { // This attempt has deferred the condition.
					w.must(&op.LockRelease{Name: name, Owner: owner})
					return nil
				})
				return nil
			})
			write("late")
			w.want(w.values(key), string(name))
		}
	})
}

// The transaction of an intent on the lock may be waiting for the fenced commit, which therefore must not wait for it.
func TestFencedCommitWaitsForNoIntent(t *testing.T) {
	eachMode(t, func(w *world, o coord.BeginOptions) {
		name, owner := []byte(w.keys[1]), []byte("me")
		token := op.Timestamp(w.must(&op.LockAcquire{Name: name, Owner: owner, TTLMilli: 60000})[0].Int)
		for change, want := range map[op.Op]error{
			&op.LockExtend{Name: name, Owner: owner, TTLMilli: 60000}: nil,
			&op.LockRelease{Name: name, Owner: owner}:                 coord.ErrConflict,
		} {
			s := w.begin(w.c, o)
			s.do(&op.LockHeld{Name: name, Token: token}, set(w.keys[0], "v"))
			rival := clustertest.Now(w.t, w.n)
			w.must(&op.Prepare{Ops: []op.Op{change}, Txn: rival, Primary: op.Key(name)})
			began := time.Now()
			if err := s.commit(); !errors.Is(err, want) || time.Since(began) > 100*time.Millisecond {
				w.t.Errorf("beside a %T, the commit returned %v after %v", change, err, time.Since(began))
			}
			w.must(&op.Resolve{Txn: rival, Names: []op.Name{op.Lock(name)}})
		}
	})
}

// A job whose hold ends after its assertion has no effect on any path, even if it only publishes or releases the hold.
func TestHoldEndsAfterItsAssertion(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		w.reconfigure(func(o *coord.Options) { o.Shipper, o.Retry = w.n.Shipper(), time.Second })
		key, owner, notHeld := w.keys[0], []byte("me"), errors.New("not held")
		w.must(set(key, "kept"))
		for _, name := range byteKeys("{"+key+"}lock", w.keys[1]) {
			release := &op.LockRelease{Name: name, Owner: owner}
			for _, ops := range [][]op.Op{{get(key)}, {set(key, "late")}, {set(key, "late"), release}} {
				token := op.Timestamp(w.must(&op.LockAcquire{Name: name, Owner: owner, TTLMilli: 60000})[0].Int)
				_, err := w.c.Run(w.t.Context(), &coord.Job{Keys: [][]byte{[]byte(key), name}, Run: func(tx coord.Doer) error {
					if out := tx.Do(w.t.Context(), []op.Op{&op.LockHeld{Name: name, Token: token, Asserted: true}})[0]; !out.Done {
						return cmp.Or(out.Err, notHeld)
					}
					w.must(release)
					return tx.Do(w.t.Context(), ops)[len(ops)-1].Err
				}})
				if err != notHeld {
					w.t.Errorf("lock %s, %d operations: %v", name, len(ops), err)
				}
				w.want(w.values(key), "kept")
			}
		}
	})
}

// An intent on an asserted lock would delay its renewals until the transaction is resolved.
func TestAssertionsLeaveNoIntents(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		w.reconfigure(func(o *coord.Options) { o.Direct, o.SingleEntry = true, false }) // as after refused guards
		ops := []op.Op{set(w.keys[0], "v")}
		for i, name := range byteKeys(w.keys[1:3]...) {
			token := op.Timestamp(w.must(&op.LockAcquire{Name: name, Owner: name, TTLMilli: 60000})[0].Int)
			ops = append(ops, &op.LockHeld{Name: name, Token: token, Asserted: true})
			counted := w.hooks.count()
			_, done, err := w.c.Atomic(w.t.Context(), ops, nil)
			if !done || counted("prepare") != 1-i || counted("commit") != 1-i {
				w.t.Errorf("%d assertions: %d rounds of Prepare and %d of CommitMulti; %v", i+1, counted("prepare"), counted("commit"), err)
			}
		}
	})
}

// The leader's record of a hold can outlast its time.
func TestAssertionAtTheLeaderAfterTheTTL(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		w.reconfigure(func(o *coord.Options) { o.Shipper, o.Retry = w.n.Shipper(), time.Second })
		name := []byte("lock")
		token := op.Timestamp(w.must(&op.LockAcquire{Name: name, Owner: name, TTLMilli: 100})[0].Int)
		assert := []op.Op{&op.LockHeld{Name: name, Token: token, Asserted: true}}
		_, err := w.c.Run(w.t.Context(), &coord.Job{Keys: [][]byte{name}, Run: func(tx coord.Doer) error {
			tx.Do(w.t.Context(), assert)
			time.Sleep(200 * time.Millisecond)
			out := tx.Do(w.t.Context(), assert)[0]
			if out.Done {
				w.t.Error("the second assertion has passed")
			}
			return out.Err
		}})
		if err != nil {
			w.t.Error(err)
		}
	})
}

// The counter of a lease has only the attachments of committed and resolved transactions.
func TestTransactionsStayWithinTheLimitOfALease(t *testing.T) {
	longtest.SkipIfQuick(t)
	scriptedOn(t, []int{4}, func(w *world) {
		id := op.LeaseID(clustertest.Now(w.t, w.n))
		w.must(&op.LeaseGrant{ID: id, TTLMilli: 600000})
		attach := func(prefix string, n int) (ops []op.Op) {
			for i := range n {
				ops = append(ops, &op.LeaseAttach{ID: id, Name: op.Key(fmt.Append(nil, prefix, i))})
			}
			return ops
		}
		accepted := func(ops []op.Op) int {
			return len(slices.DeleteFunc(w.commit(ops...), func(out op.Outcome) bool { return out.Status == op.LeaseFull }))
		}
		concurrent := w.begun(attach("a", 300)...)
		const first = op.LeaseNamesMax - 100
		w.commit(attach("b", first)...)
		if err := concurrent(); !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("a transaction that has not seen the other names ends with %v", err)
		}
		if n := accepted(attach("c", 400)); n != op.LeaseNamesMax-first {
			w.t.Errorf("the lease has accepted %d further names", n)
		}
	})
}
