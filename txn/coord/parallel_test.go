package coord_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
	"kahuna/txn/staging"
)

// These tests script the interleavings that the guards of tests/model prevent.

// parts holds the parts of a parallel commit, which a test delivers. The first is the primary's.
type parts struct {
	w   *world
	ops []op.Op
	out []op.Outcome // uncertain until the part is delivered
}

// deliver applies parts in the given order.
func (p *parts) deliver(indexes ...int) {
	for _, i := range indexes {
		p.out[i] = p.w.tried(p.ops[i])
	}
}

// loseResponses makes the outcomes of all parts unknown to the coordinator.
func (p *parts) loseResponses() { p.out = failed(p.ops, router.ErrUncertain) }

// record returns the ID of the transaction and the record of a delivered part.
func (p *parts) record(i int) (op.TxnID, *op.TxnState) {
	if o, ok := p.ops[i].(*op.Prepare); ok {
		return o.Txn, p.out[i].Txn
	}
	return p.ops[i].(*op.Prewrite).Txn, p.out[i].Txn
}

// deliveringRouter leaves the delivery of parts to a script.
type deliveringRouter struct {
	*hookedRouter
	w      *world
	script func(*parts)
}

func (r deliveringRouter) Try(_ context.Context, ops []op.Op) []op.Outcome {
	p := &parts{w: r.w, ops: ops}
	p.loseResponses()
	r.script(p)
	return p.out
}

// committer runs transactions as parallel commits, either of an EXEC or of a script.
type committer struct {
	*world
	exec bool
	o    coord.Options
	a, b string
}

func eachParallelCommit(t *testing.T, test func(w *committer)) {
	for name, exec := range map[string]bool{"EXEC": true, "script": false} {
		t.Run(name, func(t *testing.T) {
			scriptedOn(t, []int{4}, func(w *world) {
				w.must(set(w.keys[0], "0"), set(w.keys[1], "0"))
				test(&committer{world: w, exec: exec, o: options(), a: w.keys[0], b: w.keys[1]})
			})
		})
	}
}

// setBoth sets a and b from 0 to 1.
func (w *committer) setBoth(script func(*parts)) error {
	return w.run(script, set(w.a, "1"), set(w.b, "1"))
}

func (w *committer) run(script func(*parts), ops ...op.Op) (err error) {
	w.c.Close()
	w.c = coord.New(deliveringRouter{w.hooks, w.world, script}, w.o)
	if w.exec {
		_, err = w.atomic(ops...)
	} else {
		_, err = transact(w.c, ops...)
	}
	return err
}

// expect checks the error of a transaction, and that a and b both have a value.
func (w *committer) expect(err, want error, value string) {
	w.t.Helper()
	if !errors.Is(err, want) {
		w.t.Errorf("the transaction ends with %v, want %v", err, want)
	}
	w.want(w.values(w.a, w.b), value, value)
}

// A snapshot between the two parts has been served without the second, so the commit is above it.
func TestParallelCommitIsAboveServedReads(t *testing.T) {
	for _, first := range []int{0, 1} {
		eachParallelCommit(t, func(w *committer) {
			var at op.Timestamp
			read := func(key string) string {
				return text(w.n.Router().ReadAt(w.t.Context(), at, []op.Op{get(key)}, true)[0])
			}
			err := w.setBoth(func(p *parts) {
				p.deliver(first)
				at = clustertest.Now(w.t, w.n)
				w.want([]string{read(w.keys[1-first])}, "0")
				p.deliver(1 - first)
			})
			later := clustertest.Now(w.t, w.n)
			w.expect(err, nil, "1")
			w.want([]string{read(w.a), read(w.b)}, "0", "0")
			if out := w.must(get(w.a), get(w.b)); out[0].TS != out[1].TS || out[0].TS >= later {
				w.t.Errorf("the versions are at %d and %d, and the reply came before %d", out[0].TS, out[1].TS, later)
			}
		})
	}
}

// The versions of a pipeline are above the timestamps of its intents, below which reads ignore them.
func TestPipelineCommitsAboveItsIntents(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		var highest op.Timestamp
		w.hooks.set(nil, func(step string, _ []op.Op) error {
			for _, key := range w.keys {
				if step == "prepare" {
					results, _ := w.n.Replica(w.n.Router().Partition(op.Key([]byte(key)))).Read(w.t.Context(), 0, []op.Op{get(key)})
					highest = max(highest, results[0].Intent.Prewritten)
				}
			}
			return nil
		})
		succeeded(w.t, pipelined(w.c, new(coord.Pipeline), increments(1, w.keys...)...))
		if first := w.must(get(w.keys[0]))[0].TS; highest == 0 || first <= highest {
			w.t.Errorf("the first version is at %d, and an intent was at %d", first, highest)
		}
	})
}

// A key that one part has read expires before the other is applied. The coordinator and a reader agree.
func TestParallelCommitAfterAnExpiry(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		eachParallelCommit(t, func(w *committer) {
			w.must(expiring(w.b, 100*time.Millisecond, []byte("5")))
			err := w.run(func(p *parts) {
				p.deliver(1)
				time.Sleep(150 * time.Millisecond)
				p.deliver(0)
				if recovered {
					w.want(w.values(w.a), "0")
				}
			}, set(w.a, "1"), &op.Incr{Key: []byte(w.b), Delta: 1})
			if !errors.Is(err, coord.ErrConflict) {
				w.t.Errorf("the transaction ends with %v", err)
			}
			w.want(w.values(w.a, w.b), "0", "-")
		})
	}
}

// Before the deadline, a reader waits for a missing part.
func TestRecoveryWaitsForAPart(t *testing.T) {
	eachParallelCommit(t, func(w *committer) {
		err := w.setBoth(func(p *parts) {
			p.deliver(0)
			if out := w.tried(get(w.a)); out.Status != op.Conflict {
				w.t.Errorf("a read of an undecided key returns %+v", out)
			}
			p.deliver(1)
		})
		w.expect(err, nil, "1")
	})
}

// A part arrives after recovery has aborted the transaction, or after it has deleted the record too.
func TestPartAfterTheDeadline(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Minute} {
		eachParallelCommit(t, func(w *committer) {
			err := w.setBoth(func(p *parts) {
				p.deliver(0)
				w.want(w.values(w.a), "0")
				time.Sleep(delay)
				p.deliver(1)
			})
			w.expect(err, coord.ErrConflict, "0")
		})
	}
}

// The primary's part arrives before a long deadline, but after a reader has removed the other intent. The
// aborted record rejects it, and is collected only after the deadline.
func TestPrimaryPartAfterAnAbort(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, delay := range []time.Duration{30 * time.Second, gc.MinRecordRetention + time.Minute} {
		eachParallelCommit(t, func(w *committer) {
			w.o.Deadline = time.Hour
			err := w.setBoth(func(p *parts) {
				p.deliver(1)
				w.want(w.values(w.b), "0")
				time.Sleep(delay)
				p.deliver(0)
			})
			w.expect(err, coord.ErrConflict, "0")
		})
	}
}

// inFlightRouter has a part in flight, for which only a read at a timestamp waits.
type inFlightRouter struct {
	*router.Router
	apply func()
	now   op.Timestamp
}

func (r inFlightRouter) Now(context.Context, int) (op.Timestamp, error) { return r.now, nil }

func (r inFlightRouter) ReadAt(ctx context.Context, at op.Timestamp, ops []op.Op, _ bool) []op.Outcome {
	if at == r.now {
		r.apply()
	}
	return r.Do(ctx, ops)
}

// After the deadline, a part with an earlier timestamp is still in flight. Its coordinator will commit.
func TestRecoveryWaitsForEntriesInFlight(t *testing.T) {
	eachParallelCommit(t, func(w *committer) {
		err := w.setBoth(func(p *parts) {
			p.deliver(0)
			id, primary := p.record(0)
			r := inFlightRouter{w.n.Router(), func() { p.deliver(1) }, primary.Deadline + 1}
			state, err := staging.Recover(w.t.Context(), r, id, primary)
			if err != nil || state.Status != op.TxnCommitted {
				w.t.Errorf("recovery returns %+v, %v", state, err)
			}
		})
		w.expect(err, nil, "1")
	})
}

// Recovery has found all parts, but the coordinator's abort reaches the record first.
func TestAbortBeatsRecovery(t *testing.T) {
	eachParallelCommit(t, func(w *committer) {
		err := w.setBoth(func(p *parts) {
			p.deliver(0, 1)
			id, primary := p.record(0)
			p.loseResponses()
			recovering := &hookedRouter{Router: w.n.Router()}
			recovering.once("decide", func() error {
				w.must(&op.PushTxn{Txn: id, Primary: primary.Anchors[0], Abort: true})
				return nil
			})
			state, err := staging.Recover(w.t.Context(), recovering, id, primary)
			if err != nil || state.Status != op.TxnAborted {
				w.t.Errorf("recovery returns %+v, %v", state, err)
			}
		})
		w.expect(err, router.ErrTryAgain, "0")
	})
}

// A coordinator without responses aborts, unless a reader has committed first. Only a script still has
// its replies then.
func TestRecoveryBeatsAbort(t *testing.T) {
	eachParallelCommit(t, func(w *committer) {
		err := w.setBoth(func(p *parts) {
			p.deliver(0, 1)
			p.loseResponses()
		})
		w.expect(err, router.ErrTryAgain, "0")
		err = w.setBoth(func(p *parts) {
			p.deliver(0, 1)
			p.loseResponses()
			w.want(w.values(w.a), "1")
		})
		w.expect(err, map[bool]error{true: router.ErrUncertain}[w.exec], "1")
	})
}

// The coordinator has aborted while the primary's part was in flight.
func TestPrimaryPartAfterTheCoordinatorsAbort(t *testing.T) {
	eachParallelCommit(t, func(w *committer) {
		var late *parts
		err := w.setBoth(func(p *parts) { late = p })
		time.Sleep(100 * time.Millisecond) // for the background clean-up
		late.deliver(0, 1)
		w.expect(err, router.ErrTryAgain, "0")
	})
}

// Another node has committed the transaction and deleted its records.
func TestParallelRecordDeletedBeforeRecovery(t *testing.T) {
	eachParallelCommit(t, func(w *committer) {
		err := w.setBoth(func(p *parts) {
			p.deliver(0, 1)
			p.loseResponses()
			time.Sleep(time.Minute)
		})
		w.expect(err, router.ErrUncertain, "1")
	})
}

// The coordinator resolves only the second part. Neither it nor the search for abandoned records deletes
// that part's record, without which the first part would be aborted.
func TestPartRecordOutlivesTheIntents(t *testing.T) {
	eachParallelCommit(t, func(w *committer) {
		w.other.Close()
		w.hooks.set(func(step string, ops []op.Op) error {
			if step != "resolve" {
				return nil
			}
			w.must(ops[1])
			return errDead
		}, nil)
		var part gc.Transaction
		err := w.setBoth(func(p *parts) {
			p.deliver(0, 1)
			id, record := p.record(1)
			part = gc.Transaction{ID: id, Primary: op.Key([]byte(w.b)), State: *record}
		})
		o := options()
		o.Abandoned = func(context.Context) ([]gc.Transaction, error) { return []gc.Transaction{part}, nil }
		sweeper := coord.New(w.n.Router(), o)
		time.Sleep(time.Minute)
		sweeper.Close()
		w.expect(err, nil, "1")

		o.Abandoned = w.n.GC().AbandonedTransactions
		sweeper = coord.New(w.n.Router(), o)
		defer sweeper.Close()
		clustertest.AwaitIdle(w.t, w.n)
	})
}

// A watch fails in one part, and the coordinator stalls. Recovery does not commit the other part.
func TestWatchFailsInOnePart(t *testing.T) {
	for _, watched := range []int{0, 1} {
		scriptedOn(t, []int{4}, func(w *world) {
			a, b := w.keys[0], w.keys[1]
			w.must(set(a, "0"), set(b, "0"))
			w.hooks.set(nil, func(step string, _ []op.Op) error {
				if step == "prepare" {
					w.want(w.values(a, b), "0", "0")
				}
				return nil
			})
			stale := []op.ReadVersion{{Name: op.Key([]byte(w.keys[watched]))}}
			if _, done, err := w.c.Atomic(w.t.Context(), []op.Op{set(a, "1"), set(b, "1")}, stale); done || err != nil {
				w.t.Errorf("done is %v, with the error %v", done, err)
			}
			w.want(w.values(a, b), "0", "0")
		})
	}
}

// A key that a part has only read cannot be written until the transaction is decided.
func TestParallelCommitProtectsWhatItRead(t *testing.T) {
	scriptedOn(t, []int{4}, func(world *world) {
		w := &committer{world: world, exec: true, o: options()}
		read := w.keys[1]
		err := w.run(func(p *parts) {
			p.deliver(1)
			if out := w.tried(set(read, "2")); out.Status != op.Conflict {
				w.t.Errorf("a write to the key returns %+v", out)
			}
			p.deliver(0)
		}, set(w.keys[0], "1"), get(read))
		if err != nil {
			w.t.Error(err)
		}
	})
}

// A part has read a key before a flush, and commits above it. The old value does not survive in the new one.
func TestFlushBetweenTheParts(t *testing.T) {
	eachParallelCommit(t, func(w *committer) {
		flushed := make(chan op.Outcome, 1)
		err := w.run(func(p *parts) {
			p.deliver(0)
			go func() { flushed <- w.n.Router().Do(w.t.Context(), []op.Op{&op.BeginFlush{Databases: 1}})[0] }()
			time.Sleep(100 * time.Millisecond)
			p.deliver(1)
		}, &op.Incr{Key: []byte(w.a), Delta: 1}, set(w.b, "1"))
		if out := <-flushed; err != nil || out.Err != nil || !out.Done {
			w.t.Fatalf("the transaction ends with %v, and the flush with %+v", err, out)
		}
		w.want(w.values(w.a), "-")
	})
}

// The coordinator dies after its reply, and then both partitions split. The keys are readable at once.
func TestRecoveryAfterSplits(t *testing.T) {
	clustertest.Run(t, 1, 2, func(t *testing.T, c *clustertest.Cluster) {
		s := &hookedRouter{Router: c.Nodes[0].Router()}
		s.set(func(step string, _ []op.Op) error { return map[string]error{"resolve": errDead}[step] }, nil)
		dying := coord.New(s, options())
		var sets, gets []op.Op
		for i := range 40 {
			sets, gets = append(sets, set(fmt.Sprint(i), "1")), append(gets, get(fmt.Sprint(i)))
		}
		_, _, err := dying.Atomic(t.Context(), sets, nil)
		dying.Close()
		if err != nil {
			t.Fatal(err)
		}
		c.Split(0, 1, &op.Position{Slot: op.Slots / 4})
		c.Split(0, 2, &op.Position{Slot: op.Slots * 3 / 4})
		for i, out := range s.Router.Try(t.Context(), gets) {
			if text(out) != "1" {
				t.Errorf("key %d: %+v", i, out)
			}
		}
	})
}
