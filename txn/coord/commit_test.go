package coord

import (
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

var (
	committedRecord = withRecord(op.TxnState{Status: op.TxnCommitted, At: 7, Deadline: 9})
	abortedRecord   = withRecord(op.TxnState{Status: op.TxnAborted, Deadline: 9})
	muchLater       = op.Outcome{Result: op.Result{TS: op.Timestamp(1 << 20).Add(1 << 30)}}
)

// A record is deleted only after all intents are resolved, and only an outcome that is unknown is uncertain.
func TestPhasesOfAParallelCommit(t *testing.T) {
	const parts = "part(a) part(b); "
	decided := withRecord(op.TxnState{Status: op.TxnCommitted, At: 7, Names: namesOf("a", "b"), Anchors: namesOf("a", "b")})
	play(t, []scenario{
		{"no fault", exec("a b"), nil, nil, parts + "reply; apply(a) apply(b) decidetxn(a); forget(a) forget(b)"},
		{"the first write is the primary", exec("b? a"), nil, nil, parts + "reply; apply(a) apply(b) decidetxn(a); forget(a) forget(b)"},
		{"a resolution fails", exec("a b"), outcomes{"apply(b)": {down}}, nil, parts + "reply; apply(a) apply(b) decidetxn(a); apply(b) decidetxn(a)"},
		{"a resolution is incomplete", exec("a b"), outcomes{"apply(b)": {{}, usual}}, nil,
			parts + "reply; apply(a) apply(b) decidetxn(a); apply(b) decidetxn(a); forget(a) forget(b)"},
		{"a conflict", exec("a b"), outcomes{"part(b)": {conflicting}}, ErrContended, parts + "reply; undo(a); forget(a)"},
		{"a split", exec("a b"), outcomes{"part(b)": {split}}, ErrContended, parts + "reply; undo(a); forget(a)"},
		{"a partition is down", exec("a b"), outcomes{"part(a)": {down}}, router.ErrClusterDown, parts + "reply; undo(b); forget(b)"},
		{"a watch fails", exec("a b"), outcomes{"part(b)": {{}}}, errNotDone, parts + "reply; undo(a); forget(a)"},
		{"a watch fails beside a conflict", exec("a b"), outcomes{"part(a)": {conflicting}, "part(b)": {{}}}, ErrContended, parts + "reply"},
		{"one part is refused and one in doubt", exec("a b"), outcomes{"part(a)": {{}}, "part(b)": {uncertain}}, errNotPrepared,
			parts + "reply; undo(b); forget(b)"},
		{"an intent in doubt remains", exec("a b"), outcomes{"part(a)": {{}}, "part(b)": {uncertain}, "undo(b)": {down}}, errNotPrepared,
			parts + "reply; undo(b)"},
		{"the abort wins", exec("a b"), outcomes{"part(b)": {uncertain}, "abort(a)": {abortedRecord}}, errAborted,
			parts + "abort(a); reply; undo(a); undo(b); forget(a) forget(b)"},
		{"an evicted request is in doubt", exec("a b"), outcomes{"part(b)": {withStatus(op.Unknown)}, "abort(a)": {abortedRecord}}, errAborted,
			parts + "abort(a); reply; undo(a); undo(b); forget(a) forget(b)"},
		{"the abort bars the primary's part", exec("a b"), outcomes{"part(a)": {uncertain}}, errAborted,
			parts + "abort(a); reply; undo(b); undo(a); forget(b)"},
		{"the record may be gone", exec("a b"), outcomes{"part(a)": {uncertain}, "now": {usual, muchLater}}, errOutcomeLost, parts + "abort(a); reply"},
		{"the age of the record is unknown", exec("a b"), outcomes{"part(a)": {uncertain}, "now": {usual, down}}, errOutcomeLost, parts + "abort(a); reply"},
		{"the abort fails", exec("a b"), outcomes{"part(b)": {uncertain}, "abort(a)": {down}}, errCommitInDoubt, parts + "abort(a); reply"},
		{"the abort loses", exec("a b"), outcomes{"part(b)": {uncertain}, "abort(a)": {decided}}, errRepliesLost,
			parts + "abort(a); reply; apply(a) apply(b); forget(a) forget(b)"},
		{"a function keeps its reply", script("", "a b"), outcomes{"part(b)": {uncertain}, "abort(a)": {decided}}, nil,
			"read(a); read(b); " + parts + "abort(a); reply; apply(a) apply(b); forget(a) forget(b)"},
		{"a part is too large", exec("a b"), outcomes{"part(b)": {withStatus(op.TooLarge)}}, errEntryTooLarge,
			parts + "undo(a); read(a) read(b); " + parts + "reply; undo(a); forget(a)"},
	})
}

// The primary's part runs last if another commit writes the same key first, or if it has a precondition.
func TestPhasesWithThePrimaryLast(t *testing.T) {
	shared := func(s *scriptedRouter) error {
		s.c.exclusive.add(keysOf("a"), 1)
		defer s.c.exclusive.add(keysOf("a"), -1)
		return exec("a b")(s)
	}
	held := func(s *scriptedRouter) error {
		return s.runJob(&Job{Ops: append([]op.Op{&op.LockHeld{Name: []byte("a")}}, opsOf("d b")...)})
	}
	const both = "prepare(b); commitmulti(a); "
	play(t, []scenario{
		{"no fault", shared, nil, nil, both + "reply; apply(b); forget(a)"},
		{"a precondition", held, nil, nil, both + "reply; apply(b); forget(a)"},
		{"a watch fails", shared, outcomes{"prepare(b)": {{}}}, errNotDone, "prepare(b); reply"},
		{"a part is in doubt", shared, outcomes{"prepare(b)": {uncertain}}, errNotPrepared, "prepare(b); reply; undo(b)"},
		{"the commit is refused", shared, outcomes{"commitmulti(a)": {conflicting}}, ErrContended, both + "reply; undo(b)"},
		{"the abort bars the commit", shared, outcomes{"commitmulti(a)": {uncertain}}, errAborted, both + "abort(a); reply; undo(b)"},
		{"the abort loses", shared, outcomes{"commitmulti(a)": {uncertain}, "abort(a)": {committedRecord}}, errRepliesLost,
			both + "abort(a); reply; apply(b); forget(a)"},
	})
}

func TestPhasesWithAPendingRecord(t *testing.T) {
	run := with(twoPhases, script("", "a b c?"))
	const prewritten = "read(a); read(b); read(c); pending(a) prewrite(b); "
	const committing = prewritten + "validate(c); commitrecord(a); "
	const undone = "reply; abort(a); undo(a) undo(b); forget(a)"
	play(t, []scenario{
		{"no fault", run, nil, nil, committing + "reply; apply(a) apply(b); forget(a)"},
		{"a read has changed", run, outcomes{"validate(c)": {conflicting}}, ErrContended, prewritten + "validate(c); " + undone},
		{"a read expires", run, outcomes{"read(c)": {{Result: op.Result{Found: true, TS: 1, ExpireAt: 2}}}}, ErrContended, prewritten + undone},
		{"no commit timestamp", run, outcomes{"now": {usual, down}}, router.ErrClusterDown, prewritten + undone},
		{"a prewrite is in doubt", run, outcomes{"prewrite(b)": {uncertain}}, errNotPrepared, prewritten + "reply; abort(a); undo(a); undo(b); forget(a)"},
		{"splits", run, outcomes{"pending(a)": {split, usual}, "validate(c)": {split, usual}}, nil,
			prewritten + "pending(a); validate(c); commitrecord(a); reply; apply(b) apply(a); forget(a)"},
		{"endless splits of a write", run, outcomes{"prewrite(b)": {split}}, ErrContended, prewritten + "prewrite(b); reply; abort(a); undo(a); forget(a)"},
		{"endless splits of a read", run, outcomes{"validate(c)": {split}}, ErrContended, prewritten + "validate(c); " + undone},
		{"the commit is refused", run, outcomes{"commitrecord(a)": {withStatus(op.Aborted)}}, ErrContended, committing + undone},
		{"the record cannot be aborted", run, outcomes{"commitrecord(a)": {down}, "abort(a)": {down}}, router.ErrClusterDown, committing + "reply; abort(a)"},
		{"the record is committed after all", run, outcomes{"commitrecord(a)": {down}, "abort(a)": {committedRecord}}, router.ErrClusterDown,
			committing + "reply; abort(a)"},
		{"the abort wins", run, outcomes{"commitrecord(a)": {uncertain}, "abort(a)": {abortedRecord}}, errAborted,
			committing + "abort(a); reply; undo(a) undo(b); forget(a)"},
		{"the abort loses", run, outcomes{"commitrecord(a)": {uncertain}, "abort(a)": {committedRecord}}, nil,
			committing + "abort(a); reply; apply(a) apply(b); forget(a)"},
		{"the record is gone", run, outcomes{"commitrecord(a)": {uncertain}}, errOutcomeLost, committing + "abort(a); reply"},
	})
}

// The commit point must not outlive the aborted record that bars it.
func TestDeadlineIsWithinTheRecordRetention(t *testing.T) {
	m := commit{txnRecord: txnRecord{id: 5}, deadline: op.MaxTimestamp}
	if got, want := m.lastTimestamp(), m.id.Add(gc.MinRecordRetention.Milliseconds()); got != want {
		t.Errorf("the deadline is %d, want %d", got, want)
	}
}

func TestPhasesOfACommitInChunks(t *testing.T) {
	disjoint := func(count int) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			ops := opsOf("a a")
			for i := range count {
				ops = append(ops, opsOf(fmt.Sprint("{b}:", i))...)
			}
			_, done, err := s.c.AtomicDisjoint(s.ctx, ops)
			if err == nil && !done {
				return errNotDone
			}
			return err
		}
	}
	const first = "pending(); prepare(a); "
	play(t, []scenario{
		{"one chunk", disjoint(1), nil, nil, "part(a) part({b}); reply; apply(a) apply({b}) decidetxn(a); forget(a) forget({b})"},
		{"no fault", disjoint(600), nil, nil, first + "waiting prepare({b}); commitrecord(a); apply(a) apply({b}); apply({b}); reply; forget(a)"},
		{"no record", disjoint(600), outcomes{"pending()": {down}}, router.ErrClusterDown, "pending(); reply; abort(a); forget(a)"},
		{"a precondition fails", disjoint(600), outcomes{"prepare({b})": {{}}}, errNotDone, first + "waiting prepare({b}); reply; abort(a); undo(a); forget(a)"},
	})
	if runs := sameTarget(opsOf("a a b a")); len(runs) != 3 || len(runs[0]) != 2 {
		t.Errorf("the runs are %v", runs)
	}
}

// The transaction writes the tombstone of an expired key that it overwrites, and conflicts with any other version.
func TestTombstoneOfAnExpiredKey(t *testing.T) {
	expired := op.Outcome{Result: op.Result{TS: 1, Rev: 1, ExpireAt: 2}}
	then := func(res op.Result) outcomes { return outcomes{"read(a)": {expired, {Result: res}}} }
	const deleted = "read(a); deleteexpired(a); read(a); "
	play(t, []scenario{
		{"its deletion", script("", "a"), then(op.Result{TS: 3, Rev: 2}), nil, deleted + "part(a); reply; apply(a) decidetxn(a); forget(a)"},
		{"a later deletion", script("", "a"), then(op.Result{TS: 3, Rev: 4}), ErrContended, deleted + "reply"},
		{"a value", script("", "a"), then(op.Result{TS: 3, Rev: 2, Found: true}), ErrContended, deleted + "reply"},
		{"an expired value", script("", "a"), then(op.Result{TS: 3, Rev: 2, ExpireAt: 4}), ErrContended, deleted + "reply"},
		{"an intent", script("", "a"), then(op.Result{Rev: 2, Status: op.Conflict}), ErrContended, deleted + "reply"},
		{"the read fails", script("", "a"), outcomes{"read(a)": {expired, down}}, router.ErrClusterDown, deleted + "reply"},
		{"the deletion is in doubt", script("", "a"), outcomes{"read(a)": {expired}, "deleteexpired(a)": {uncertain}}, errNotPrepared,
			"read(a); deleteexpired(a); reply"},
		{"it is only read", script("", "a? b"), then(op.Result{}), nil, "read(a); read(b); pending(b); validate(a); commitrecord(b); reply; apply(b); forget(b)"},
	})
	idem := name{id: op.Name{Space: op.SpaceIdem}}
	idem.record.Rev = 2
	if !idem.isItsDeletion(&op.Result{}) || idem.isItsDeletion(&op.Result{TS: 3, Rev: 2}) {
		t.Error("the deletion of an idempotency record must leave no version")
	}
}

// Recovery resolves only what a final record decides, and deletes a record only after that.
func TestPhasesOfRecovery(t *testing.T) {
	finish := func(found op.TxnStatus) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			s.c.finish(gc.Transaction{ID: 5, Primary: namesOf("a")[0], State: op.TxnState{Status: found, Names: namesOf("c"), Anchors: namesOf("b")}})
			return nil
		}
	}
	pushed := func(status op.TxnStatus, names []op.Name, anchors ...string) []op.Outcome {
		return []op.Outcome{withRecord(op.TxnState{Status: status, At: 7, Deadline: op.MaxTimestamp, Names: names, Anchors: namesOf(anchors...)})}
	}
	b, intents := namesOf("b"), withRecord(op.TxnState{Names: namesOf("b")})
	play(t, []scenario{
		{"committed", finish(op.TxnPending), outcomes{"push(a)": pushed(op.TxnCommitted, b)}, nil, "push(a); apply(b); forget(a); reply"},
		{"committed in parallel", finish(op.TxnStaging), outcomes{"push(a)": pushed(op.TxnCommitted, b, "a", "b")}, nil, "push(a); apply(b); forget(a) forget(b); reply"},
		{"unresolved", finish(op.TxnPending), outcomes{"push(a)": pushed(op.TxnCommitted, b), "apply(b)": {down}}, nil, "push(a); apply(b); reply"},
		{"pending", finish(op.TxnPending), outcomes{"push(a)": pushed(op.TxnPending, b)}, nil, "push(a); reply"},
		{"no record", finish(op.TxnPending), outcomes{"push(a)": {down}}, nil, "push(a); reply"},
		{"an aborted intent", finish(0), outcomes{"push(a)": pushed(op.TxnAborted, b)}, nil, "push(a); undo(c); undo(b); reply"},
		{"a committed intent", finish(0), outcomes{"push(a)": pushed(op.TxnCommitted, b)}, nil, "push(a); apply(b); reply"},
		{"unlisted intents", finish(op.TxnPending), outcomes{"push(a)": pushed(op.TxnCommitted, op.UnlistedIntents()), "findintents()": {down, {}, intents, usual}},
			nil, "push(a); findintents(); apply(b); findintents(); forget(a); reply"},
		{"unlisted intents remain", finish(op.TxnPending), outcomes{"push(a)": pushed(op.TxnCommitted, op.UnlistedIntents()), "findintents()": {intents}, "apply(b)": {down}},
			nil, "push(a); findintents(); apply(b); reply"},
		{"the search fails", finish(op.TxnPending), outcomes{"push(a)": pushed(op.TxnCommitted, op.UnlistedIntents()), "findintents()": {down}},
			nil, "push(a); findintents(); reply"},
		{"a part of a finished commit", finish(op.TxnPrepared), nil, nil, "txnread(b); forget(a); reply"},
		{"a part of a decided commit", finish(op.TxnPrepared), outcomes{"txnread(b)": {committedRecord}}, nil, "txnread(b); forget(a); reply"},
		{"a part of an undecided commit", finish(op.TxnPrepared), outcomes{"txnread(b)": pushed(op.TxnStaging, b)}, nil, "txnread(b); reply"},
		{"a part whose primary is down", finish(op.TxnPrepared), outcomes{"txnread(b)": {down}}, nil, "txnread(b); reply"},
	})
	intent := gc.Transaction{ID: 5, State: op.TxnState{Names: slices.Clip(b)}}
	if merged := mergeIntents([]gc.Transaction{intent, {ID: 5, State: op.TxnState{Status: op.TxnPending}}, intent}); len(merged) != 2 || len(merged[0].State.Names) != 2 {
		t.Errorf("two intents and a record are merged into %+v", merged)
	}
}
