package coord

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
	"kahuna/txn/commit/committest"
	"kahuna/txn/contention"
)

// A step reads the versions of earlier steps as if they were committed, and cannot change them.
func TestViewOfEarlierSteps(t *testing.T) {
	play(t, []scenario{{"three steps", inTx(func(s *scriptedRouter, t *tx) {
		v, a, idem := view{t: t, ctx: s.ctx}, namesOf("a")[0], op.Name{Space: op.SpaceIdem, Key: []byte("a")}
		expect := func(what string, holds bool) {
			if !holds {
				s.t.Error(what)
			}
		}
		log := t.beginSteps(nil)
		_, _ = v.Put(a, mvcc.Record{Type: op.TypeString, ExpireAt: 99, Editable: true})
		_, _ = v.Put(idem, mvcc.Record{Type: op.TypeString})
		r, _, _ := v.Get(a)
		expect("a step's own write must be editable and pending, and may expire", r.Editable && v.Pending(a).Rev == 1 && t.set.firstExpiry() == 0)
		log.seal(&t.set)

		r, live, _ := v.Get(a)
		expect("an earlier step's write must be neither editable nor pending", live && !r.Editable && v.Pending(a).Rev == 0)
		expect("it must be live at the commit", t.set.firstExpiry() == 99)
		r, _ = v.Put(a, mvcc.Record{Type: op.TypeString})
		expect("a later write must have the next revision", r.Rev == 2 && v.Pending(a).Rev == 2)
		_, _ = v.Delete(idem)
		log.seal(&t.set)
		expect("the deletion of an earlier step's record must be a version", log.writes == 4)

		temporary := op.Name{Space: op.SpaceIdem, Key: []byte("d")}
		_, _ = v.Put(temporary, mvcc.Record{Type: op.TypeString})
		_, _ = v.Delete(temporary)
		_ = v.PutExpiry(temporary, 5)
		log.seal(&t.set)
		expect("a record that one step creates and deletes must leave nothing", log.writes == 4 && len(log.steps) == 2 && t.set.writes == 2)
		_, _, _ = v.Get(namesOf("b")[0])
		expect("only a is a written key", fmt.Sprintf("%s", t.set.writtenKeys()) == "[a]")
	}), nil, nil, "read(a); read(d); read(b); reply"}})
}

// The deletion of a name is a write, unless the name has no version and leaves no history.
func TestDeletionsThatMustBeWritten(t *testing.T) {
	remove := func(space op.Space, putFirst bool) func(*scriptedRouter) error {
		return inTx(func(s *scriptedRouter, t *tx) {
			v, id := view{t: t, ctx: s.ctx}, op.Name{Space: space, Key: []byte("a")}
			if putFirst {
				_, _ = v.Put(id, mvcc.Record{Type: op.TypeString})
			}
			_, _ = v.Delete(id)
			if _, live, _ := v.Get(id); live || t.set.writes != 1 {
				s.t.Errorf("live: %v, after %d writes", live, t.set.writes)
			}
		})
	}
	play(t, []scenario{
		{"a new key", remove(op.SpaceKey, true), nil, nil, "read(a); reply"},
		{"a stored lock", remove(op.SpaceLock, true), outcomes{"read(a)": {stored(5, "v")}}, nil, "read(a); reply"},
		{"a lock that was not written", remove(op.SpaceLock, false), nil, nil, "read(a); reply"},
	})
}

func TestOperationsThatNeedTheValue(t *testing.T) {
	for _, o := range []op.Op{&op.Set{WantOld: true}, &op.Set{Cond: op.IfTimestamp}, &op.Delete{WantOld: true}, &op.Delete{Cond: op.IfTimestamp}} {
		if ignoresValue(o) {
			t.Errorf("%+v would run on an evicted value", o)
		}
	}
}

// A range is validated from the snapshot at which it was read, and separate ranges separately.
func TestValidationOfRanges(t *testing.T) {
	play(t, []scenario{{"after an advance", inTx(func(s *scriptedRouter, t *tx) {
		for _, prefix := range []string{"p", "q"} {
			_ = t.set.recordScan(op.ScannedRange{Space: op.SpaceKey, Prefix: []byte(prefix)}, nil)
		}
		t.snap++
		read := t.snap
		_ = t.advanceSnapshot(s.ctx, read+1)
		ops := committest.Sent[op.Op](s.Router)
		if since, ok := ops[0].(*op.ValidateReadsSince); len(ops) != 4 || !ok || since.Snapshot != read {
			s.t.Errorf("two ranges in two partitions are validated by %d operations like %+v", len(ops), ops[0])
		}
	}), nil, nil, "validatereadssince(); reply"}})
}

// Only an operation that changes its key adds a keyspace event.
func TestEventsOfAWrite(t *testing.T) {
	play(t, []scenario{{"a write and reads", inTx(func(s *scriptedRouter, t *tx) {
		t.Do(s.ctx, opsOf("a a? d?"))
		n := t.set.order[0]
		if t.changes != 1 || len(n.events) == 0 || !n.live() {
			s.t.Errorf("%d changes with the events %v", t.changes, n.events)
		}
	}), nil, nil, "read(a) read(d); reply"}})
}

// A message that finds no room in a commit goes into the next, which starts when the intents are resolved.
func TestMessagesThatMeet(t *testing.T) {
	play(t, []scenario{{"a slow one", func(s *scriptedRouter) error {
		s.serve()
		var all sync.WaitGroup
		for i, steps := range []string{"a", "a !slow", "a b"} {
			all.Go(func() {
				m := &message{members: []*member{memberOf(steps)}}
				m.members[0].keys = keysOf("a")
				err := s.c.sharing.enqueue(s.ctx, m)
				if reply := m.members[0].reply; err != nil || len(reply.replies) == 0 || reply.met != (i > 0) {
					s.t.Errorf("%s: %+v, %v", steps, reply, err)
				}
			})
			time.Sleep(time.Microsecond)
		}
		all.Wait()
		return nil
	}, nil, nil, "read(a); part(a); apply(a) decidetxn(a); read(a); forget(a); part(a); apply(a) decidetxn(a); read(a); read(b); part(a) part(b); reply; ..."}})
}

// Jobs that meet keep their contended keys contended, and pipelines all theirs, unless they are in one partition.
func TestKeysThatStayContended(t *testing.T) {
	stay := func(ofSteps bool, want string, keys ...string) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			s.c.Contend("a")
			time.Sleep(contention.Memory / 2)
			new(s.c.newExecution(&Job{Keys: keysOf(keys...), ofSteps: ofSteps})).stayContended(nil)
			time.Sleep(contention.Memory / 2)
			if got := fmt.Sprintf("%s", s.c.contended.Among(keysOf(keys...))); got != want {
				s.t.Errorf("the contended keys are %s, want %s", got, want)
			}
			return nil
		}
	}
	play(t, []scenario{
		{"a job", stay(false, "[a]", "a", "b"), nil, nil, "reply"},
		{"a pipeline", stay(true, "[a b]", "a", "b"), nil, nil, "reply"},
		{"one partition", stay(true, "[]", "a", "d"), nil, nil, "reply"},
	})
}

func TestCountersOfCommits(t *testing.T) {
	play(t, []scenario{{"each path", func(s *scriptedRouter) error {
		s.serve()
		_, _, _ = exec("a d")(s), exec("a b")(s), exec("b c")(s)
		s.c.RunOps(s.ctx, new(Pipeline), opsOf("a b? b d c"), false)
		s.c.Contend("a")
		err := sharedJob("a", "a")(s)
		if got := s.c.Stats(); got.Commits != 7 || got.Crossing != 6 || got.Shared != 1 {
			s.t.Errorf("the counters are %+v", got)
		}
		return err
	}, outcomes{"multi(b)": {down}}, nil, "..."}})
}

func TestGuardsOfPages(t *testing.T) {
	oversized := func(words string, want op.Status) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			out := s.c.RunOversized(s.ctx, mvcc.Latest, opsOf(words)[0])
			if out.Status != want {
				s.t.Errorf("the status is %d, want %d", out.Status, want)
			}
			return out.Err
		}
	}
	play(t, []scenario{
		{"an oversized write commits", oversized("a", op.OK), nil, nil, "read(a); part(a); " + appliedA},
		{"an oversized read has a snapshot", oversized("a?", op.OK), nil, nil, "read(a); reply"},
		{"or no timestamp", oversized("a?", op.OK), outcomes{"now": {down}}, router.ErrClusterDown, "reply"},
		{"or loses it", oversized("a?", op.OK), outcomes{"read(a)": {withStatus(op.Collected)}}, router.ErrTryAgain, "read(a); reply"},
		{"a page that cannot be read is not empty", func(s *scriptedRouter) error {
			return s.runJob(&Job{Run: func(d Doer) error {
				_, _, err := view{t: d.(*tx), ctx: s.ctx}.Get(op.Name{Space: op.SpacePage, Key: []byte("a"), Sub: make([]byte, 16)})
				return err
			}})
		}, outcomes{"read(a)": {conflicting}}, router.ErrFault, "read(a); reply"},
		{"only a job of its own stages pages", inTx(func(s *scriptedRouter, t *tx) {
			for want, other := range map[error]*tx{errRunsAlone: {c: s.c, steps: new(stepLog)}, errDeclined: {c: s.c, leader: new(atLeader)}} {
				_, err := view{t: other, ctx: s.ctx}.BeginStagedCopy()
				if _, local := other.LocalTime(); err != want || !local {
					s.t.Errorf("got %v, want %v; it uses the local time: %v", err, want, local)
				}
			}
		}), nil, nil, "reply"},
	})
}

// Neither a scan nor a precondition can be part of a pipeline's commit.
func TestOperationsThatEndJoining(t *testing.T) {
	play(t, []scenario{{"each", func(s *scriptedRouter) error {
		for _, o := range []op.Op{&op.LockHeld{Name: []byte("a")}, &op.History{Key: []byte("a")}, &op.Set{Key: []byte("a"), Value: make([]byte, router.BatchBytesMax)}} {
			if joined := s.c.planOps(new(Pipeline), &Batch{Ops: append(append(opsOf("a b d c"), o), opsOf("b")...)}, 6); len(joined) != 4 {
				s.t.Errorf("%d operations are joined around %T", len(joined), o)
			}
		}
		return nil
	}, nil, nil, "reply"}})
}

// A lock's lease is renewed all the time, so a transaction must be able to read it without a conflict.
func TestPeekAddsNoRead(t *testing.T) {
	play(t, []scenario{{"a stored and a written name", inTx(func(s *scriptedRouter, t *tx) {
		v, a, b := view{t: t, ctx: s.ctx}, namesOf("a")[0], namesOf("b")[0]
		r, live, err := v.Peek(a)
		if !live || err != nil || r.TS != 5 || r.Rev != 1 || r.Type != op.TypeString || string(r.Value) != "v" || len(t.set.reads()) > 0 {
			s.t.Errorf("got %+v, %v and %v, with the reads %+v", r, live, err, t.set.reads())
		}
		_, _ = v.Put(b, mvcc.Record{Type: op.TypeString, Value: []byte("own")})
		if r, _, _ := v.Peek(b); string(r.Value) != "own" {
			s.t.Errorf("got %q instead of the transaction's own write", r.Value)
		}
	}), outcomes{"read(a)": {stored(5, "v")}}, nil, "read(a); read(b); reply"}})
}

// What a transaction relies on without reading its version bounds the time of its commit.
func TestDeadlinesOfATransaction(t *testing.T) {
	const at = op.Timestamp(1 << 40)
	endsAt := func(use func(s *scriptedRouter, t *tx) op.Timestamp) func(*scriptedRouter) error {
		return inTx(func(s *scriptedRouter, t *tx) {
			if end := use(s, t); t.set.firstExpiry() != end {
				s.t.Errorf("the transaction must commit before %d, and not before %d", t.set.firstExpiry(), end)
			}
		})
	}
	play(t, []scenario{
		{"a key in a range", endsAt(func(_ *scriptedRouter, t *tx) op.Timestamp {
			_ = t.set.recordScan(op.ScannedRange{Space: op.SpaceKey}, []op.Item{{}, {ExpireAt: at}})
			return at
		}), nil, nil, "reply"},
		{"a receipt", endsAt(func(s *scriptedRouter, t *tx) op.Timestamp {
			_ = t.writeReceipt(s.ctx, receipt{key: []byte("a"), until: at}, nil)
			return at
		}), nil, nil, "read(a); reply"},
		{"a staged copy", endsAt(func(s *scriptedRouter, t *tx) op.Timestamp {
			began, _ := view{t: t, ctx: s.ctx}.BeginStagedCopy()
			return began.Add(collection.StagedLifetimeMilli)
		}), nil, nil, "reply"},
	})
}

// A staged copy is newer than the snapshot. The transaction must find its pages, and commit above them.
func TestTimestampOfAStagedCopy(t *testing.T) {
	play(t, []scenario{{"a copy", inTx(func(s *scriptedRouter, t *tx) {
		v := view{t: t, ctx: s.ctx}
		if first, second := v.NewGeneration(), v.NewGeneration(); first == second {
			s.t.Errorf("two collections get the generation %d", first)
		}
		if err := v.Stage(&op.StagePages{Key: []byte("a")}); err != nil || t.set.pages.stagedAt != s.Last {
			s.t.Errorf("the copy is at %d and not at %d: %v", t.set.pages.stagedAt, s.Last, err)
		}
		const staged = 1 << 55
		t.set.pages.stagedAt = mvcc.Latest // The trace shows reads at this timestamp.
		for _, generation := range []uint64{uint64(t.snap - 1), staged | uint64(t.snap-1), staged | uint64(t.snap+1)} {
			_, _, _ = v.Get(op.Name{Space: op.SpacePage, Key: []byte("a"), Sub: binary.BigEndian.AppendUint64(nil, generation)})
		}
	}), nil, nil, "stagepages(a); read(a); latest read(a); reply"}})
}

func TestFailedStepLeavesNoEvents(t *testing.T) {
	play(t, []scenario{{"a second write of a key", inTx(func(s *scriptedRouter, t *tx) {
		t.Do(s.ctx, opsOf("a"))
		n := t.set.names[keyOf(namesOf("a")[0])]
		events, bytes := n.events, t.set.bytes
		t.set.beginStep()
		t.Do(s.ctx, []op.Op{&op.Delete{Key: []byte("a")}})
		if slices.Equal(n.events, events) {
			s.t.Error("the deletion has no event")
		}
		t.set.undoStep(false)
		if !slices.Equal(n.events, events) || t.set.bytes != bytes {
			s.t.Errorf("got the events %v and %d bytes, want %v and %d", n.events, t.set.bytes, events, bytes)
		}
	}), nil, nil, "read(a); reply"}})
}

// A read that fails or is refused must not pass for an empty result.
func TestRefusedReadsOfATransaction(t *testing.T) {
	lock := interactively(BeginOptions{}, &op.LockAcquire{Name: []byte("a"), Owner: []byte("me"), TTLMilli: 1000})
	refused := func(o op.Op) func(*scriptedRouter) error {
		return inTx(func(s *scriptedRouter, t *tx) {
			out := t.Do(s.ctx, append(opsOf("a"), o))[1]
			if out.Status != op.TooLarge || len(out.Items) > 0 || out.Int != 0 || len(t.set.scans) > 0 {
				s.t.Errorf("got %+v, with the ranges %+v", out, t.set.scans)
			}
		})
	}
	tooLarge := []op.Outcome{withStatus(op.TooLarge)}
	play(t, []scenario{
		{"the waiters of a lock are unavailable", lock, outcomes{"lockqueue(a)": {down}}, router.ErrClusterDown, "read(a); lockqueue(a); reply"},
		{"they are refused", lock, outcomes{"lockqueue(a)": tooLarge}, ErrConflict, "read(a); lockqueue(a); reply"},
		{"a scan", refused(&op.Scan{Space: op.SpaceKey, Limit: 10}), outcomes{"scan()": tooLarge}, nil, "read(a); scan(); reply"},
		{"a count", refused(&op.Count{Space: op.SpaceKey}), outcomes{"countdatabase()": tooLarge}, nil, "read(a); countdatabase(); reply"},
	})
}

func TestVersionIgnoresOwnWrites(t *testing.T) {
	play(t, []scenario{{"a deleted key", inTx(func(s *scriptedRouter, t *tx) {
		out := t.Do(s.ctx, []op.Op{&op.Delete{Key: []byte("a")}, &op.Version{Name: namesOf("a")[0]}})[1]
		if out.Err != nil || !out.Found || out.TS != 5 || out.Rev != 1 {
			s.t.Errorf("got %+v", out)
		}
	}), outcomes{"read(a)": {stored(5, "v")}}, nil, "read(a); reply"}})
}
