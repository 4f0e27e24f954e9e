package coord_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// These tests script anomalies that involve several observers.

// No two snapshots see two independent transactions in opposite orders. One transaction is stalled
// between its commit timestamp and its commit point, where a reader could mistake the old value for
// the current one.
func TestLongFork(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		x, y, u, v := w.keys[0], w.keys[1], w.keys[2], w.keys[3]
		w.must(set(x, "0"), set(y, "0"))
		ctx := context.Background()
		type look struct{ x, y string }
		looks := make(chan look, 2)
		read := func() {
			snap, _, err := w.other.Snapshot(ctx, 0)
			if err != nil {
				w.t.Error(err)
			}
			go func() {
				first := text(snap.Do(ctx, []op.Op{get(y)})[0])
				looks <- look{text(snap.Do(ctx, []op.Op{get(x)})[0]), first}
			}()
			synctest.Wait()
		}
		w.hooks.once("decide", func() error {
			read() // between the two
			w.commit(set(y, "1"), set(v, "1"))
			read() // after both
			return nil
		})
		if _, err := transact(w.c, set(x, "1"), set(u, "1")); err != nil {
			w.t.Fatal(err)
		}
		one, two := <-looks, <-looks
		if one.y > two.y {
			one, two = two, one
		}
		if one != (look{"1", "0"}) || two != (look{"1", "1"}) {
			w.t.Errorf("one snapshot has %v, the other %v", one, two)
		}
	})
}

// A write's timestamp is allocated after the write arrives. Otherwise it could appear in a snapshot
// that predates a write that it follows.
func TestWritesComeAfterSnapshotsBeforeThem(t *testing.T) {
	scripted(t, func(w *world) {
		x, y, ctx := w.keys[0], w.keys[1], context.Background()
		for i, write := range []func(key string){
			func(key string) { w.must(set(key, "after")) },
			func(key string) { w.commit(set(key, "after"), set(w.keys[2], "after")) },
			func(key string) {
				if _, err := w.atomic(set(key, "after"), set(w.keys[3], "after")); err != nil {
					w.t.Fatal(err)
				}
			},
		} {
			w.must(set(x, "before"), set(y, "before"))
			snap, _, err := w.other.Snapshot(ctx, 0)
			if err != nil {
				w.t.Fatal(err)
			}
			write(x)
			write(y)
			if has := text(snap.Do(ctx, []op.Op{get(y)})[0]) + text(snap.Do(ctx, []op.Op{get(x)})[0]); has != "beforebefore" {
				w.t.Errorf("way %d: the snapshot has %s", i, has)
			}
			time.Sleep(time.Second)
		}
	})
}

// A snapshot that contains a write also contains every write acknowledged before it, in any
// partition.
func TestCausalReverse(t *testing.T) {
	scripted(t, func(w *world) {
		x, y, ctx := w.keys[0], w.keys[1], context.Background()
		w.must(set(x, "0"), set(y, "0"))
		stop := make(chan struct{})
		var looked atomic.Int64
		var running sync.WaitGroup
		for _, names := range [][]string{{x, y}, {y, x}} {
			running.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
					}
					snap, at, err := w.other.Snapshot(ctx, 0)
					if err != nil {
						w.t.Error(err)
						return
					}
					has := map[string]int{}
					for _, name := range names {
						has[name], _ = strconv.Atoi(text(snap.Do(ctx, []op.Op{get(name)})[0]))
						time.Sleep(20 * time.Microsecond)
					}
					if has[x] < has[y] {
						w.t.Errorf("the snapshot at %d has %d and not %d, which came before", at, has[y], has[y])
					}
					looked.Add(1)
				}
			})
		}
		for i := 0; i < 60 || looked.Load() < 20; i++ {
			v := fmt.Sprint(i + 1)
			switch i % 3 {
			case 0:
				w.must(set(x, v))
			case 1:
				w.commit(set(x, v), set(w.keys[2], v))
			case 2:
				s := w.begin(w.c, coord.BeginOptions{Pessimistic: true})
				s.do(set(x, v))
				s.mustCommit()
			}
			if i%2 == 0 {
				w.must(set(y, v))
			} else {
				w.commit(set(y, v), set(w.keys[3], v))
			}
			time.Sleep(10 * time.Microsecond)
		}
		close(stop)
		running.Wait()
	})
}

// A snapshot is repeatable while plain writes and commits are in flight.
func TestSnapshotThatChanges(t *testing.T) {
	longtest.SkipIfShort(t)
	scripted(t, func(w *world) {
		a, b, ctx := w.keys[0], w.keys[1], context.Background()
		w.must(set(a, "0"), set(b, "0"))
		stop := make(chan struct{})
		var running sync.WaitGroup
		for i := range 3 {
			running.Go(func() {
				for v := 0; ; v++ {
					select {
					case <-stop:
						return
					default:
					}
					if i == 0 {
						_, _ = transact(w.other, incr(a), incr(b))
					} else {
						w.must(incr([]string{a, b}[i-1]))
					}
					time.Sleep(10 * time.Microsecond) // lets virtual time advance
				}
			})
		}
		for range 40 {
			snap, at, err := w.c.Snapshot(ctx, 0)
			if err != nil {
				w.t.Fatal(err)
			}
			first := fmt.Sprint(text(snap.Do(ctx, []op.Op{get(a)})[0]), text(snap.Do(ctx, []op.Op{get(b)})[0]))
			for range 3 {
				time.Sleep(30 * time.Microsecond)
				if again := fmt.Sprint(text(snap.Do(ctx, []op.Op{get(a)})[0]), text(snap.Do(ctx, []op.Op{get(b)})[0])); again != first {
					w.t.Errorf("the snapshot at %d was %s and is %s", at, first, again)
				}
			}
		}
		close(stop)
		running.Wait()
	})
}

// A committed transaction is resolved in one partition. In the other, a reader, an attempt to abort
// and the coordinator's repeated resolution race.
func TestResolutionRacingRecovery(t *testing.T) {
	scripted(t, func(w *world) {
		w.twoPhase()
		a, b, ctx := w.keys[0], w.keys[1], context.Background()
		w.must(set(a, "0"), set(b, "0"))
		var id op.TxnID
		var primary op.Name
		tries, read := 0, make(chan string, 3)
		w.hooks.set(func(step string, ops []op.Op) error {
			switch step {
			case "decide":
				id, primary = ops[0].(*op.CommitRecord).Txn, ops[0].(*op.CommitRecord).Primary
			case "resolve":
				if tries++; tries > 1 {
					return nil
				}
				w.n.Router().Do(ctx, ops[:1])
				for range 3 {
					go func() { read <- text(w.must(get(b))[0]) }()
				}
				go func() {
					if out := w.must(&op.PushTxn{Txn: id, Primary: primary, Abort: true})[0]; out.Txn.Status != op.TxnCommitted {
						w.t.Errorf("it was ended as %d", out.Txn.Status)
					}
				}()
				return fmt.Errorf("%w: injected", router.ErrUncertain)
			}
			return nil
		}, nil)
		if _, err := transact(w.c, set(a, "1"), set(b, "1")); err != nil {
			w.t.Fatal(err)
		}
		for range 3 {
			w.want([]string{<-read}, "1")
		}
		time.Sleep(time.Second)
		w.want(w.values(a, b), "1", "1")
		if tries < 2 {
			w.t.Error("the resolution was not sent again")
		}
		if found, err := clustertest.Inspect(w.n); err != nil || found.Intents+found.Committed+found.Aborted > 0 {
			w.t.Errorf("left behind: %+v, %v", found, err)
		}
	})
}

// The standard anomalies between two interactive transactions, in each combination of modes.
func TestAnomaliesBetweenInteractive(t *testing.T) {
	for name, o := range modes {
		for with, p := range modes {
			t.Run(name+" and "+with, func(t *testing.T) {
				scriptedOn(t, []int{4}, func(w *world) {
					for _, a := range interleavings {
						if !a.blocks || !o.Pessimistic || !p.Pessimistic {
							w.interleave(a, o, p)
						}
					}
				})
			})
		}
	}
}

// interleaving lists the steps of two transactions, each with the number of its transaction. Unless
// may is set, at most one of them may commit.
type interleaving struct {
	name   string
	steps  []action
	may    bool   // both may commit
	blocks bool   // one locks what the other needs, so pessimistic mode cannot run it
	end    string // allowed final values of the first two keys
}

type action struct {
	txn int
	ops []op.Op // on the keys "0" and "1"
}

var interleavings = []interleaving{
	{"lost update", []action{{0, []op.Op{incr("0")}}, {1, []op.Op{incr("0")}}}, false, true, "10"},
	{"write skew", []action{{0, []op.Op{get("0"), get("1")}}, {1, []op.Op{get("0"), get("1")}}, {0, []op.Op{incr("0")}}, {1, []op.Op{incr("1")}}}, false, true, "10 01"},
	{"write skew on a range", []action{{0, []op.Op{scanOf("")}}, {1, []op.Op{scanOf("")}}, {0, []op.Op{incr("0")}}, {1, []op.Op{incr("1")}}}, false, true, "10 01"},
	{"disjoint", []action{{0, []op.Op{incr("0")}}, {1, []op.Op{incr("1")}}}, true, false, "11"},
	{"dirty read", []action{{0, []op.Op{incr("0")}}, {1, []op.Op{get("0"), incr("1")}}}, false, true, "10 01"},
}

func (w *world) interleave(a interleaving, o, p coord.BeginOptions) {
	w.must(set(w.keys[0], "0"), set(w.keys[1], "0"))
	both := []session{w.begin(w.c, o), w.begin(w.other, p)}
	var errs []error
	for _, action := range a.steps {
		ops := make([]op.Op, len(action.ops))
		for i, o := range action.ops {
			ops[i] = w.onKeys(o)
		}
		if _, err := both[action.txn].try(ops...); err != nil {
			errs = append(errs, err)
		}
	}
	for _, x := range both {
		if err := x.commit(); err != nil {
			errs = append(errs, err)
		}
	}
	for _, err := range errs {
		if !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("%s: %v", a.name, err)
		}
	}
	v := w.values(w.keys[0], w.keys[1])
	if (len(errs) > 0) == a.may || !oneOf(a.end, v[0]+v[1]) {
		w.t.Errorf("%s ends with %v and %v", a.name, v, errs)
	}
}

func oneOf(list, s string) bool {
	for i := 0; i+2 <= len(list); i += 3 {
		if list[i:i+2] == s {
			return true
		}
	}
	return false
}

// onKeys maps a step's keys to the world's keys.
func (w *world) onKeys(o op.Op) op.Op {
	switch o := o.(type) {
	case *op.Get:
		return get(w.keys[o.Key[0]-'0'])
	case *op.Incr:
		return incr(w.keys[o.Key[0]-'0'])
	}
	return o
}
