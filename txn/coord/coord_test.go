package coord_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// A watch holds only while the same version is live. A change that is reverted breaks it, and so
// does expiry.
func TestWatches(t *testing.T) {
	for name, key := range map[string]func(w *world) string{
		"one entry":      func(w *world) string { return w.keys[0] },
		"two partitions": func(w *world) string { return w.keys[1] },
	} {
		t.Run(name, func(t *testing.T) {
			scripted(t, func(w *world) {
				a, b := w.keys[0], key(w)
				watched := func(change ...op.Op) bool {
					w.t.Helper()
					v := w.must(&op.Version{Name: op.Key([]byte(a))})[0]
					if len(change) > 0 {
						w.must(change...)
					}
					time.Sleep(200 * time.Millisecond)
					_, done, err := w.c.Atomic(context.Background(), []op.Op{set(b, "new")}, []op.ReadVersion{{Name: op.Key([]byte(a)), TS: v.TS, Live: v.Found}})
					if err != nil {
						w.t.Errorf("%v", err)
					}
					return done
				}
				if !watched() {
					w.t.Error("an absent name that stayed absent")
				}
				w.must(&op.Delete{Key: []byte(a)})
				if watched(set(a, "1")) {
					w.t.Error("a name that was made")
				}
				if !watched() {
					w.t.Error("a name that stayed as it was")
				}
				w.must(set(a, "1"))
				if watched(set(a, "1")) {
					w.t.Error("a name that got the same value again")
				}
				if watched(set(a, "2"), set(a, "1")) {
					w.t.Error("a name that changed there and back")
				}
				if watched(&op.Delete{Key: []byte(a)}, set(a, "1")) {
					w.t.Error("a name that was deleted and made again")
				}
				w.must(&op.Set{Key: []byte(a), Value: []byte("1"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 100}})
				if watched() {
					w.t.Error("a name that ran out")
				}
			})
		})
	}
}

// A watch that holds at the snapshot and is broken before the commit.
func TestWatchBrokenDuringCommit(t *testing.T) {
	scripted(t, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		o := options()
		o.Direct = false
		bySnapshot := coord.New(w.hooks, o)
		defer bySnapshot.Close()
		for _, step := range []string{"prewrite", "check"} {
			v := w.must(&op.Version{Name: op.Key([]byte(a))})[0]
			w.hooks.once(step, func() error { w.must(set(a, step)); return nil })
			_, done, err := bySnapshot.Atomic(context.Background(), []op.Op{set(b, "new")}, []op.ReadVersion{{Name: op.Key([]byte(a)), TS: v.TS, Live: v.Found}})
			if done && err == nil {
				w.t.Errorf("broken at %s, and the transaction is done", step)
			}
			w.want(w.values(b), "-")
		}
	})
}

// Conflicts are retried on a fresh snapshot for a bounded time.
func TestRetries(t *testing.T) {
	scripted(t, func(w *world) {
		o := options()
		o.Retry = time.Second
		c := coord.New(w.hooks, o)
		defer c.Close()
		a, b, n := w.keys[0], w.keys[1], 0
		incr := &op.Incr{Key: []byte(a), Delta: 1}
		w.hooks.set(func(step string, _ []op.Op) error {
			if step != "prewrite" {
				return nil
			}
			if n++; n < 8 {
				// Unlike a plain write, an interactive transaction does not wait for the other's latches.
				x, err := w.other.Begin(context.Background(), coord.BeginOptions{})
				if err != nil {
					return err
				}
				err = x.Step(context.Background(), func(tx coord.Doer) error { return tx.Do(context.Background(), []op.Op{incr})[0].Err })
				_, commitErr := x.Commit(context.Background())
				return errors.Join(err, commitErr)
			}
			return nil
		}, nil)
		w.must(set(a, "0"))
		if _, err := transact(c, incr, set(b, "1")); err != nil {
			w.t.Fatal(err)
		}
		n = -1 << 40
		start := time.Now()
		if _, err := transact(c, incr, set(b, "2")); !errors.Is(err, coord.ErrConflict) || time.Since(start) > 3*time.Second {
			w.t.Errorf("a transaction that never wins ends after %v with %v", time.Since(start), err)
		}
		w.want(w.values(b), "1")
	})
}

// A transaction can read the locks that it acquires, and their tokens increase.
func TestLocksInTransactions(t *testing.T) {
	scripted(t, func(w *world) {
		a, b := []byte(w.keys[0]), []byte(w.keys[1])
		last := int64(0)
		for range 3 {
			out, err := transact(w.c, &op.LockInfo{Name: a}, &op.LockAcquire{Name: a, Owner: []byte("o"), TTLMilli: 1000}, &op.LockInfo{Name: a},
				&op.LockAcquire{Name: b, Owner: []byte("o"), TTLMilli: 1000}, &op.LockAcquire{Name: a, Owner: []byte("p"), TTLMilli: 1000})
			if err != nil {
				w.t.Fatal(err)
			}
			if out[0].Found || !out[1].Done || !out[2].Found || !out[3].Done || out[4].Done {
				w.t.Errorf("%+v", out)
			}
			if out[1].Int <= last || out[3].Int <= out[1].Int {
				w.t.Errorf("tokens %d, %d after %d", out[1].Int, out[3].Int, last)
			}
			last = out[3].Int
			w.commit(&op.LockRelease{Name: a, Owner: []byte("o")}, &op.LockRelease{Name: b, Owner: []byte("o")})
			got := w.must(&op.LockAcquire{Name: a, Owner: []byte("q"), TTLMilli: 1000})[0]
			if !got.Done || got.Int <= last {
				w.t.Errorf("token %d after %d", got.Int, last)
			}
			last = got.Int
			w.must(&op.LockRelease{Name: a, Owner: []byte("q")})
		}
	})
}

// A lease granted in a transaction expires like any other.
func TestLeaseOfTransactionEnds(t *testing.T) {
	scripted(t, func(w *world) {
		a, b := []byte(w.keys[0]), []byte(w.keys[1])
		w.commit(&op.LockAcquire{Name: a, Owner: []byte("o"), TTLMilli: 1000}, &op.LockAcquire{Name: b, Owner: []byte("o"), TTLMilli: 1000})
		time.Sleep(900 * time.Millisecond)
		if !w.must(&op.LockInfo{Name: a})[0].Found {
			w.t.Error("the lease was ended early")
		}
		time.Sleep(200 * time.Millisecond)
		for _, name := range [][]byte{a, b} {
			if got := w.must(&op.LockAcquire{Name: name, Owner: []byte("p"), TTLMilli: 1000})[0]; !got.Done {
				w.t.Error("the lease is not over")
			}
		}
	})
}

// Other leases expire on time while a stalled transaction has an intent on one lock.
func TestLeasesExpireDuringTransaction(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		var locks []*op.LockAcquire
		for i := range 10 {
			locks = append(locks, &op.LockAcquire{Name: fmt.Appendf(nil, "{%s}%d", w.keys[0], i), Owner: []byte("me"), TTLMilli: 1000})
			w.must(locks[i])
		}
		held := locks[0]
		w.primaryLast()
		w.hooks.once("commit", func() error {
			time.Sleep(1500 * time.Millisecond)
			for _, l := range locks[1:] {
				if out := w.must(&op.LockInfo{Name: l.Name})[0]; out.Found {
					w.t.Errorf("%s is still held", l.Name)
				}
			}
			return nil
		})
		longer := &op.LockAcquire{Name: held.Name, Owner: held.Owner, TTLMilli: 1100}
		if _, err := w.atomic(set(w.keys[1], "1"), longer); err != nil {
			w.t.Error(err)
		}
	})
}

// A replaced NOREV value restarts a transaction instead of failing it.
func TestNoRevVersions(t *testing.T) {
	scripted(t, func(w *world) {
		a, b, ctx := w.keys[0], w.keys[1], context.Background()
		o := options()
		o.Retry = time.Second
		c := coord.New(w.hooks, o)
		defer c.Close()
		norev := func(v string) op.Op { return &op.Set{Key: []byte(a), Value: []byte(v), NoRev: true} }
		for _, look := range []op.Op{get(a), &op.Scan{Space: op.SpaceKey, Limit: 10}, &op.Count{Space: op.SpaceKey}} {
			w.must(norev("1"))
			n := 0
			_, err := c.Transact(ctx, nil, func(tx coord.Doer) error {
				if n++; n == 1 {
					w.must(norev("2"))
				}
				out := tx.Do(ctx, []op.Op{look, set(b, "x")})
				if out[0].Err == nil && out[0].Status != op.OK {
					w.t.Errorf("%T: %+v", look, out[0])
				}
				return out[0].Err
			})
			if err != nil || n != 2 {
				w.t.Errorf("%T: %d attempts, %v", look, n, err)
			}
		}
	})
}

// A read of the current state succeeds even if a NOREV value is replaced concurrently.
func TestLatestReadOfReplacedNoRev(t *testing.T) {
	scripted(t, func(w *world) {
		a, b, ctx := w.keys[0], w.keys[1], context.Background()
		norev := func(v string) op.Op { return &op.Set{Key: []byte(a), Value: []byte(v), NoRev: true} }
		w.must(norev("1"), set(b, "b"))
		now, _, err := w.c.Snapshot(ctx, 0)
		if err != nil {
			w.t.Fatal(err)
		}
		w.must(norev("2"))
		look := func(want string) {
			if out := now.Do(ctx, []op.Op{get(a), get(b)}); text(out[0]) != want || text(out[1]) != "b" {
				w.t.Errorf("%+v, want %s", out, want)
			}
		}
		look("2")
		w.must(set(b, "c"))
		look("2") // from here on the snapshot is fixed
		w.must(norev("3"))
		for _, o := range []op.Op{&op.Scan{Space: op.SpaceKey, Limit: 10}, &op.Scan{Space: op.SpaceKey, ByName: true, Limit: 10}} {
			if out := now.Do(ctx, []op.Op{o})[0]; out.Status != op.OK || len(out.Items) != 2 { // names need no values
				w.t.Errorf("%+v", out)
			}
		}
		if out := now.Do(ctx, []op.Op{get(a)})[0]; out.Status != op.Collected {
			w.t.Errorf("%+v", out)
		}
	})
}

// A value stays NOREV when a transaction changes its expiry.
func TestExpireKeepsNoRev(t *testing.T) {
	eachMode(t, func(w *world, o coord.BeginOptions) {
		key := []byte(w.keys[0])
		w.must(&op.Set{Key: key, Value: []byte("secret"), NoRev: true})
		x := w.begin(w.c, o)
		x.do(&op.Expire{Key: key, Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 1 << 30}})
		x.mustCommit()
		w.must(set(w.keys[0], "other"))
		for _, v := range w.must(&op.History{Key: key, Limit: 10})[0].Items {
			if v.Rev == 1 && (!v.Lost || len(v.Value) > 0) {
				w.t.Errorf("the version was kept: %+v", v)
			}
		}
	})
}

// A transaction reads names in batches, between which it evicts values, and limits its replies.
func TestLargeNamesAreReadInParts(t *testing.T) {
	scripted(t, func(w *world) {
		o := options()
		o.WorkingBytesMax = 1 << 20
		c := coord.New(w.hooks, o)
		defer c.Close()
		var gets []op.Op
		for i := range 400 {
			w.must(set(fmt.Sprint(i), strings.Repeat("x", 10<<10)))
			gets = append(gets, get(fmt.Sprint(i)))
		}
		read := 0
		w.hooks.set(func(_ string, ops []op.Op) error {
			if _, ok := ops[0].(*op.Version); ok {
				read = max(read, len(ops))
			}
			return nil
		}, nil)
		if _, err := transact(c, gets...); !errors.Is(err, router.ErrTooLarge) || read > 200 {
			w.t.Errorf("%d names were read at once: %v", read, err)
		}
	})
}

// A snapshot asks the oracle only if its timestamp is not known to be in the past.
func TestPastSnapshotsSkipOracle(t *testing.T) {
	scripted(t, func(w *world) {
		_, at, err := w.c.Snapshot(context.Background(), 0)
		if err != nil {
			w.t.Fatal(err)
		}
		asked, down := 0, errors.New("no clock")
		w.hooks.set(func(step string, _ []op.Op) error {
			if step != "now" {
				return nil
			}
			asked++
			return down
		}, nil)
		for _, past := range []op.Timestamp{at, at - 1, 1} {
			if _, got, err := w.c.Snapshot(context.Background(), past); err != nil || got != past || asked > 0 {
				w.t.Errorf("a snapshot at %d, %d known: %d, %v, asked %d times", past, at, got, err, asked)
			}
		}
		for _, unknown := range []op.Timestamp{at + 1, 0} {
			if _, _, err := w.c.Snapshot(context.Background(), unknown); !errors.Is(err, down) {
				w.t.Errorf("a snapshot at %d, %d known: %v", unknown, at, err)
			}
		}
	})
}

func TestFutureSnapshots(t *testing.T) {
	scripted(t, func(w *world) {
		now, err := w.n.Router().Now(context.Background(), 1)
		if err != nil {
			w.t.Fatal(err)
		}
		if _, _, err := w.c.Snapshot(context.Background(), now.Add(1000)); !errors.Is(err, router.ErrFuture) {
			w.t.Errorf("a snapshot in a second: %v", err)
		}
		w.must(set(w.keys[0], "1"))
		snap, _, err := w.c.Snapshot(context.Background(), now)
		if err != nil {
			w.t.Fatal(err)
		}
		if got := text(snap.Do(context.Background(), []op.Op{get(w.keys[0])})[0]); got != "-" {
			w.t.Errorf("the past has %q", got)
		}
	})
}
