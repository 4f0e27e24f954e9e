package coord_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// Each test scripts one forbidden anomaly by running other operations at a given step of a
// transaction.

func TestDirtyWrite(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		a, b := w.keys[0], w.keys[1]
		finish := w.begun(set(b, "2"), set(a, "2"))
		w.hooks.once("decide", func() error {
			if err := finish(); !errors.Is(err, coord.ErrConflict) {
				w.t.Errorf("writing over an intent ends with %v", err)
			}
			out := w.n.Router().Try(context.Background(), []op.Op{set(a, "3")})[0]
			if out.Status != op.Conflict {
				w.t.Errorf("a plain write over an intent ends with %+v", out)
			}
			return nil
		})
		if _, err := transact(w.c, set(a, "1"), set(b, "1")); err != nil {
			w.t.Fatal(err)
		}
		w.want(w.values(a, b), "1", "1")
	})
}

func TestDirtyRead(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		a, b := w.keys[0], w.keys[1]
		read := make(chan op.Outcome, 1)
		decided := false
		w.hooks.once("decide", func() error {
			go func() {
				out := w.must(get(a))[0]
				if !decided {
					w.t.Error("a read of an intent was answered before the decision")
				}
				read <- out
			}()
			time.Sleep(100 * time.Millisecond)
			decided = true
			return nil
		})
		if _, err := transact(w.c, set(a, "1"), set(b, "1")); err != nil {
			w.t.Fatal(err)
		}
		if got := text(<-read); got != "1" {
			w.t.Errorf("the read that waited has %q", got)
		}
	})
}

func TestAbortedRead(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		a, b := w.keys[0], w.keys[1]
		w.must(set(a, "0"))
		read := make(chan op.Outcome, 1)
		w.hooks.once("decide", func() error {
			go func() { read <- w.must(get(a))[0] }()
			time.Sleep(100 * time.Millisecond)
			return fmt.Errorf("%w: as if the leader were gone", router.ErrClusterDown)
		})
		if _, err := transact(w.c, set(a, "1"), set(b, "1")); !errors.Is(err, router.ErrClusterDown) {
			w.t.Fatal(err)
		}
		if got := text(<-read); got != "0" {
			w.t.Errorf("a read saw %q of a transaction that did not commit", got)
		}
		w.want(w.values(a, b), "0", "-")
	})
}

func TestLostUpdate(t *testing.T) {
	scripted(t, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		incr := func(k string) op.Op { return &op.Incr{Key: []byte(k), Delta: 1} }
		for _, other := range [][]op.Op{{incr(a)}, {incr(a), incr(b)}, {set(a, "7"), &op.Delete{Key: []byte(a)}}} {
			w.must(set(a, "0"), set(b, "0"))
			w.hooks.once("prewrite", func() error { w.commit(other...); return nil })
			w.conflict(incr(a), incr(b))
		}
		w.want(w.values(a, b), "-", "0")
	})
}

func TestFuzzyRead(t *testing.T) {
	scripted(t, func(w *world) {
		a, b, c := w.keys[0], w.keys[1], w.keys[2]
		w.must(set(a, "0"))
		ctx := context.Background()
		_, err := w.c.Transact(ctx, nil, func(tx coord.Doer) error {
			first := text(tx.Do(ctx, []op.Op{get(a)})[0])
			w.must(set(a, "1"))
			second := text(tx.Do(ctx, []op.Op{get(a)})[0])
			w.want([]string{first, second}, "0", "0")
			tx.Do(ctx, []op.Op{set(b, first), set(c, second)})
			return nil
		})
		if !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("what was read has changed, and the end is %v", err)
		}
		w.want(w.values(a, b, c), "1", "-", "-")
	})
}

func TestReadSkew(t *testing.T) {
	scripted(t, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		w.commit(set(a, "0"), set(b, "0"))
		ctx := context.Background()
		_, err := w.c.Transact(ctx, nil, func(tx coord.Doer) error {
			first := text(tx.Do(ctx, []op.Op{get(a)})[0])
			w.commit(set(a, "1"), set(b, "1"))
			w.want([]string{first, text(tx.Do(ctx, []op.Op{get(b)})[0])}, "0", "0")
			return nil
		})
		if err != nil {
			w.t.Errorf("a transaction that only reads ends with %v", err)
		}
	})
}

// skew runs two transactions that each read both keys and write one, interleaved at every step.
func skew(t *testing.T, before bool) {
	scripted(t, func(w *world) {
		a, b, c := w.keys[0], w.keys[1], w.keys[2]
		for _, step := range []string{"prewrite", "check", "decide"} {
			w.must(&op.Delete{Key: []byte(a)}, &op.Delete{Key: []byte(b)})
			if before {
				w.must(set(a, "0"), set(b, "0"))
			}
			committed := 0
			finish := w.begun(get(a), get(b), set(b, "2"), set(c, "2"))
			w.hooks.once(step, func() error {
				if err := finish(); err == nil {
					committed++
				}
				return nil
			})
			if _, err := transact(w.c, get(a), get(b), set(a, "1")); err == nil {
				committed++
			}
			w.hooks.set(nil, nil)
			if committed > 1 || committed == 0 && step != "check" { // at that step each may block the other
				w.t.Errorf("at %s: %d of two committed that each saw the other's name untouched", step, committed)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestWriteSkew(t *testing.T)          { skew(t, true) }
func TestWriteSkewOnAbsence(t *testing.T) { skew(t, false) }

// phantom runs transactions that read a range and write, while others change the range.
func phantom(t *testing.T, changes []op.Op, looks ...op.Op) {
	scripted(t, func(w *world) {
		for i := range 20 {
			w.must(set(fmt.Sprint("p", i), "0"), set(fmt.Sprint("q", i), "0"))
		}
		for _, look := range looks {
			for _, change := range changes {
				for _, step := range []string{"prewrite", "check"} {
					w.hooks.once(step, func() error { w.commit(change, set(w.keys[2], "x")); return nil })
					w.conflict(look, set(w.keys[0], "1"))
					w.must(set("p3", step), &op.Delete{Key: []byte("p77")})
				}
			}
			w.hooks.once("prewrite", func() error { w.commit(set("r", "1"), set(w.keys[2], "x")); return nil })
			if _, all := look.(*op.Count); all {
				continue
			}
			if _, err := transact(w.c, look, set(w.keys[0], "1")); err != nil {
				w.t.Errorf("a write outside the range: %v", err)
			}
		}
	})
}

func TestPhantomByPrefix(t *testing.T) {
	phantom(t, []op.Op{set("p77", "1"), &op.Delete{Key: []byte("p3")}, set("p3", "1")},
		&op.Scan{Space: op.SpaceKey, Prefix: []byte("p"), Limit: 1000},
		&op.Scan{Space: op.SpaceKey, Prefix: []byte("p"), Limit: 1000, ByName: true})
}

func TestPhantomByRange(t *testing.T) {
	phantom(t, []op.Op{set("p77", "1"), &op.Delete{Key: []byte("p3")}},
		&op.Scan{Space: op.SpaceKey, ByName: true, Start: []byte("p"), End: []byte("q"), Limit: 1000},
		&op.Count{Space: op.SpaceKey})
}

// A snapshot taken at any step of a commit sees all of the transaction or none, repeatably.
func TestSnapshotSeesAllOrNothing(t *testing.T) {
	scripted(t, func(w *world) {
		a, b, ctx := w.keys[0], w.keys[1], context.Background()
		n := 0
		for _, step := range []string{"prewrite", "check", "decide", "resolve", "forget"} {
			w.must(set(a, "0"), set(b, "0"))
			read := make(chan []string, 2)
			w.hooks.once(step, func() error {
				for _, keys := range [][]op.Op{{get(a), get(b)}, {get(b), get(a)}} {
					snap, _, err := w.other.Snapshot(ctx, 0)
					if err != nil {
						w.t.Fatal(err)
					}
					go func() {
						first := text(snap.Do(ctx, keys[:1])[0])
						time.Sleep(50 * time.Millisecond)
						read <- []string{first, text(snap.Do(ctx, keys[1:])[0]), text(snap.Do(ctx, keys[:1])[0])}
					}()
				}
				synctest.Wait()
				return nil
			})
			if _, err := transact(w.c, get(w.keys[2]), set(a, "1"), set(b, "1")); err != nil {
				w.t.Fatal(step, err)
			}
			for range 2 {
				got := <-read
				if got[0] != got[1] || got[0] != got[2] {
					w.t.Errorf("at %s a snapshot has %v", step, got)
				}
				n++
			}
			w.hooks.set(nil, nil)
		}
		if n != 10 {
			w.t.Errorf("%d snapshots were read", n)
		}
	})
}

// The intents of a committed transaction are resolved on one partition only, and its coordinator is
// dead.
func TestSnapshotOfHalfResolved(t *testing.T) {
	scripted(t, func(w *world) {
		a, b, ctx := w.keys[0], w.keys[1], context.Background()
		w.must(set(a, "0"), set(b, "0"))
		old, _, err := w.other.Snapshot(ctx, 0)
		if err != nil {
			w.t.Fatal(err)
		}
		w.hooks.set(func(step string, ops []op.Op) error {
			switch {
			case step == "resolve" && len(ops) > 1:
				w.n.Router().Do(ctx, ops[:1])
				return router.ErrClusterDown
			case step == "resolve", step == "forget":
				return router.ErrClusterDown
			}
			return nil
		}, nil)
		if _, err := transact(w.c, set(a, "1"), set(b, "1")); err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
		snap, _, err := w.other.Snapshot(ctx, 0)
		if err != nil {
			w.t.Fatal(err)
		}
		w.want([]string{text(old.Do(ctx, []op.Op{get(a)})[0]), text(old.Do(ctx, []op.Op{get(b)})[0])}, "0", "0")
		w.want([]string{text(snap.Do(ctx, []op.Op{get(b)})[0]), text(snap.Do(ctx, []op.Op{get(a)})[0])}, "1", "1")
		if n := w.must(&op.Count{Space: op.SpaceKey})[0].Int; n != 2 {
			w.t.Errorf("%d names are counted, there are 2", n)
		}
	})
}

// A key created by a committed transaction is counted before its intent is resolved.
func TestCountSeesWhatIsCommitted(t *testing.T) {
	scripted(t, func(w *world) {
		w.hooks.set(func(step string, _ []op.Op) error {
			if step == "resolve" {
				return router.ErrClusterDown
			}
			return nil
		}, nil)
		if _, err := transact(w.c, set(w.keys[0], "1"), set(w.keys[1], "1")); err != nil {
			w.t.Fatal(err)
		}
		if n := w.must(&op.Count{Space: op.SpaceKey})[0].Int; n != 2 {
			w.t.Errorf("%d names are counted, there are 2", n)
		}
	})
}

// A commit after the deadline finds that a reader has aborted the transaction.
func TestPushBeatsCommit(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		a, b := w.keys[0], w.keys[1]
		w.hooks.once("decide", func() error {
			time.Sleep(options().Deadline + time.Second)
			w.want(w.values(b), "-")
			return nil
		})
		w.conflict(set(a, "1"), set(b, "1"))
		w.want(w.values(a, b), "-", "-")
	})
}

// A commit after the deadline fails even if no operation has met the intents.
func TestCommitAfterDeadline(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		a, b := w.keys[0], w.keys[1]
		w.hooks.once("decide", func() error { time.Sleep(options().Deadline + time.Millisecond); return nil })
		w.conflict(set(a, "1"), set(b, "1"))
		w.want(w.values(a, b), "-", "-")
	})
}

// An attempt to abort a committed transaction reports that it is committed.
func TestCommitBeatsPush(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		a, b := w.keys[0], w.keys[1]
		w.hooks.set(nil, func(step string, ops []op.Op) error {
			if step != "decide" {
				return nil
			}
			d := ops[0].(*op.CommitRecord)
			out := w.must(&op.PushTxn{Txn: d.Txn, Primary: d.Primary, Abort: true})[0]
			if out.Txn.Status != op.TxnCommitted {
				w.t.Errorf("a committed transaction was ended as %d", out.Txn.Status)
			}
			return nil
		})
		if _, err := transact(w.c, set(a, "1"), set(b, "1")); err != nil {
			w.t.Fatal(err)
		}
		w.want(w.values(a, b), "1", "1")
	})
}

// The prewrite at the primary arrives after another operation has aborted the transaction.
func TestLatePrewriteAfterAbort(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		a, b, ctx := w.keys[0], w.keys[1], context.Background()
		w.hooks.set(func(step string, ops []op.Op) error {
			if step != "prewrite" {
				return nil
			}
			if out := w.n.Router().Try(ctx, ops[1:]); !out[0].Done {
				w.t.Errorf("the other partition's prewrite: %+v", out[0])
			}
			w.want(w.values(b), "-")
			if out := w.n.Router().Try(ctx, ops[:1])[0]; out.Status != op.Aborted {
				w.t.Errorf("the late prewrite at home: %+v", out)
			}
			return nil
		}, nil)
		w.conflict(set(a, "1"), set(b, "1"))
		w.want(w.values(a, b), "-", "-")
	})
}

// A long-running transaction writes intents in one partition before its record exists. A reader
// waits for the record and does not abort it.
func TestReaderOfAnOldTransactionWaits(t *testing.T) {
	scripted(t, func(w *world) {
		a, b := w.keys[0], w.keys[1]
		x := w.begin(w.c, coord.BeginOptions{Timeout: time.Minute})
		x.do(set(a, "1"), set(b, "1"))
		time.Sleep(30 * time.Second)
		read := make(chan string, 1)
		w.hooks.set(func(step string, ops []op.Op) error {
			if step == "prewrite" {
				if out := w.n.Router().Try(context.Background(), ops[1:]); !out[0].Done {
					w.t.Errorf("the other partition's prewrite: %+v", out[0])
				}
				go func() { read <- w.values(b)[0] }()
				time.Sleep(time.Second)
			}
			return nil
		}, nil)
		x.mustCommit()
		w.want([]string{<-read}, "1")
	})
}

// An operation that meets intents of several transactions without records waits for all of them,
// and aborts all in time.
func TestSeveralIntentsWithoutRecords(t *testing.T) {
	longtest.SkipIfShort(t)
	scripted(t, func(w *world) {
		ctx := context.Background()
		for _, key := range w.keys[:2] {
			id, err := w.n.Router().Now(ctx, 1)
			if err != nil {
				w.t.Fatal(err)
			}
			w.must(&op.Prepare{Ops: []op.Op{set(key, "1")}, Txn: id, Primary: op.Key([]byte(w.keys[2]))})
		}
		out := w.must(get(w.keys[0]), get(w.keys[1]))
		w.want([]string{text(out[0]), text(out[1])}, "-", "-")
		time.Sleep(10 * time.Minute) // until the aborted records are deleted
	})
}

// A key that a transaction read expires between its snapshot and its commit.
func TestExpiryBetweenSnapshotAndCommit(t *testing.T) {
	scripted(t, func(w *world) {
		for _, look := range []op.Op{
			get("short"),
			&op.Scan{Space: op.SpaceKey, Prefix: []byte("sh"), Limit: 10},
			&op.Scan{Space: op.SpaceKey, Prefix: []byte("sh"), Limit: 10, ByName: true},
			&op.Count{Space: op.SpaceKey},
			&op.AppendTo{Key: []byte("short"), Value: []byte("x"), MaxBytes: 100},
		} {
			w.must(&op.Set{Key: []byte("short"), Value: []byte("1"), Expiry: op.Expiry{Mode: op.ExpiryIn, Milli: 100}})
			w.hooks.once("prewrite", func() error { time.Sleep(150 * time.Millisecond); return nil })
			w.conflict(look, set(w.keys[0], "1"), set(w.keys[1], "1"))
			w.want(w.values(w.keys[0], "short"), "-", "-")
		}
	})
}

// A transaction that read the first page of a range conflicts with changes in the page, but not
// after it.
func TestChangesAfterPage(t *testing.T) {
	scripted(t, func(w *world) {
		w.must(set("job1", "x"), set("job2", "x"), set("job3", "x"))
		first := &op.Scan{Space: op.SpaceKey, ByName: true, Prefix: []byte("job"), Limit: 2}
		take := func(meanwhile op.Op) error {
			_, err := w.c.Transact(context.Background(), nil, func(tx coord.Doer) error {
				page := tx.Do(context.Background(), []op.Op{first})[0]
				if page.Err != nil || len(page.Items) != 2 || page.Next == nil {
					w.t.Errorf("the page is %+v", page)
				}
				w.must(meanwhile)
				return tx.Do(context.Background(), []op.Op{set("taken", "x")})[0].Err
			})
			return err
		}
		for _, behind := range []op.Op{set("job4", "x"), set("job3", "y"), &op.Delete{Key: []byte("job3")}, set("job20", "x")} {
			if err := take(behind); err != nil {
				w.t.Errorf("%+v is behind the page: %v", behind, err)
			}
		}
		for _, among := range []op.Op{set("job10", "x"), &op.Delete{Key: []byte("job10")}, set("job0", "x")} {
			if err := take(among); !errors.Is(err, coord.ErrConflict) {
				w.t.Errorf("%+v is on the page: %v", among, err)
			}
		}
	})
}

// Consecutive or repeated pages are validated as one range, because each would visit every slot.
func TestPagesAreCheckedTogether(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		for i := range 20 {
			w.must(set(fmt.Sprintf("job%02d", i), "x"))
		}
		checks := 0
		w.hooks.set(func(step string, ops []op.Op) error {
			if step == "check" {
				checks += len(ops)
			}
			return nil
		}, nil)
		read := func(last string) error {
			_, err := w.c.Transact(context.Background(), nil, func(tx coord.Doer) error {
				for range 2 {
					for page := (&op.Scan{Space: op.SpaceKey, ByName: true, Prefix: []byte("job"), Limit: 2}); ; page.After = true {
						out := tx.Do(context.Background(), []op.Op{page})[0]
						if out.Err != nil {
							return out.Err
						}
						if out.Next == nil || string(out.Next.Name) >= last {
							break
						}
						next := *page
						next.Start = out.Next.Name
						page = &next
					}
				}
				w.must(set("job11", "y"))
				return tx.Do(context.Background(), []op.Op{set("taken", "x")})[0].Err
			})
			return err
		}
		if err := read("job09"); err != nil || checks > 4 {
			w.t.Errorf("%v, with %d checks", err, checks)
		}
		if err := read("job11"); !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("a name of the last page has changed: %v", err)
		}
	})
}
