package commit

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/async/taskgroup"
	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit/committest"
)

type outcomes = committest.Outcomes

// fixture is a Driver on a committest.Router, and a transaction for it.
type fixture struct {
	*committest.Router
	t   *testing.T
	d   *Driver
	txn Txn
}

// scenario is a call of a Driver, with the error that it returns and the calls that it makes.
type scenario struct {
	name     string
	run      func(s *fixture) error
	outcomes outcomes
	err      error
	trace    string
}

func play(t *testing.T, scenarios []scenario) {
	for _, sc := range scenarios {
		bubble := func(t *testing.T) {
			r, running := committest.NewRouter(sc.outcomes), taskgroup.NewStopper(t.Context())
			defer running.Stop()
			id, _ := r.Now(t.Context(), 1)
			r.Check(t, sc.run(&fixture{r, t, NewDriver(r, running), Txn{ID: id, From: id, Timeout: time.Second}}), sc.err, sc.trace)
		}
		t.Run(sc.name, func(t *testing.T) { synctest.Test(t, bubble) })
	}
}

func known(k Known) func(*fixture) error {
	return func(s *fixture) error {
		k.Txn = s.txn
		_, err := s.d.Direct(s.t.Context(), &k)
		return err
	}
}

func exec(words string) func(*fixture) error { return known(Known{Ops: opsOf(words)}) }

// buffered commits writes of a and b.
func buffered(b Buffered) func(*fixture) error {
	return func(s *fixture) error {
		names := namesOf("a", "b")
		b.Txn, b.Since = s.txn, cmp.Or(b.Since, s.txn.ID)
		b.Reads.Snapshot = b.Since
		b.Primary, b.Writes = names[0], []op.Write{{Name: names[0]}, {Name: names[1]}}
		_, err := s.d.Prewrite(s.t.Context(), &b)
		return err
	}
}

var (
	usual, uncertain, down, split = committest.Usual, committest.Uncertain, committest.Down, committest.Split
	conflicting, committedRecord  = committest.Conflicting, committest.CommittedRecord
	withStatus, withRecord        = committest.WithStatus, committest.WithRecord
	namesOf, opsOf                = committest.Names, committest.Ops

	abortedRecord = withRecord(op.TxnState{Status: op.TxnAborted, Deadline: 9})
	muchLater     = op.Outcome{TS: op.Timestamp(1 << 20).Add(1 << 30)}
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
		{"a conflict", exec("a b"), outcomes{"part(b)": {conflicting}}, ErrConflict, parts + "reply; undo(a); forget(a)"},
		{"a split", exec("a b"), outcomes{"part(b)": {split}}, ErrConflict, parts + "reply; undo(a); forget(a)"},
		{"a partition is down", exec("a b"), outcomes{"part(a)": {down}}, router.ErrClusterDown, parts + "reply; undo(b); forget(b)"},
		{"a watch fails", exec("a b"), outcomes{"part(b)": {{}}}, ErrPreconditionFailed, parts + "reply; undo(a); forget(a)"},
		{"a watch fails beside a conflict", exec("a b"), outcomes{"part(a)": {conflicting}, "part(b)": {{}}}, ErrConflict, parts + "reply"},
		{"one part is refused and one in doubt", exec("a b"), outcomes{"part(a)": {{}}, "part(b)": {uncertain}}, ErrNotPrepared,
			parts + "reply; undo(b); forget(b)"},
		{"an intent in doubt remains", exec("a b"), outcomes{"part(a)": {{}}, "part(b)": {uncertain}, "undo(b)": {down}}, ErrNotPrepared,
			parts + "reply; undo(b)"},
		{"the abort wins", exec("a b"), outcomes{"part(b)": {uncertain}, "abort(a)": {abortedRecord}}, ErrAborted,
			parts + "abort(a); reply; undo(a); undo(b); forget(a) forget(b)"},
		{"an evicted request is in doubt", exec("a b"), outcomes{"part(b)": {withStatus(op.Unknown)}, "abort(a)": {abortedRecord}}, ErrAborted,
			parts + "abort(a); reply; undo(a); undo(b); forget(a) forget(b)"},
		{"the abort bars the primary's part", exec("a b"), outcomes{"part(a)": {uncertain}}, ErrAborted,
			parts + "abort(a); reply; undo(b); undo(a); forget(b)"},
		{"the record may be gone", exec("a b"), outcomes{"part(a)": {uncertain}, "now": {usual, muchLater}}, errOutcomeLost, parts + "abort(a); reply"},
		{"the age of the record is unknown", exec("a b"), outcomes{"part(a)": {uncertain}, "now": {usual, down}}, errOutcomeLost, parts + "abort(a); reply"},
		{"the abort fails", exec("a b"), outcomes{"part(b)": {uncertain}, "abort(a)": {down}}, ErrInDoubt, parts + "abort(a); reply"},
		{"the abort loses", exec("a b"), outcomes{"part(b)": {uncertain}, "abort(a)": {decided}}, ErrRepliesLost,
			parts + "abort(a); reply; apply(a) apply(b); forget(a) forget(b)"},
		{"a function keeps its reply", buffered(Buffered{Parallel: true}), outcomes{"part(b)": {uncertain}, "abort(a)": {decided}}, nil,
			parts + "abort(a); reply; apply(a) apply(b); forget(a) forget(b)"},
		{"a part is too large", exec("a b"), outcomes{"part(b)": {withStatus(op.TooLarge)}}, errEntryTooLarge,
			parts + "undo(a); reply; forget(a)"},
		{"buffered writes do not wait then", buffered(Buffered{Parallel: true}), outcomes{"part(b)": {withStatus(op.TooLarge)}}, errEntryTooLarge,
			parts + "reply; undo(a); forget(a)"},
		{"latched parts wait", known(Known{Ops: opsOf("a b"), Latched: true}), nil, nil, "waiting " + parts + "..."},
		{"a read intent", buffered(Buffered{Parallel: true, OnlyRead: namesOf("c")}), nil, nil, "part(a) part(b,c); reply; apply(a) apply(b,c) ..."},
		{"a read expires", exec("a b"), outcomes{"part(b)": {withRecord(op.TxnState{Expiry: 1, Names: namesOf("b")})}}, ErrConflict,
			parts + "reply; undo(a) undo(b); forget(a) forget(b)"},
	})
}

// The primary's part runs last if another commit writes the same key first, or if it has a precondition.
func TestPhasesWithThePrimaryLast(t *testing.T) {
	shared := known(Known{Ops: opsOf("a b"), BusyPrimary: true})
	held := known(Known{Ops: append([]op.Op{&op.LockHeld{Name: []byte("a")}}, opsOf("d b")...)})
	const both = "prepare(b); commitmulti(a); "
	play(t, []scenario{
		{"no fault", shared, nil, nil, both + "reply; apply(b); forget(a)"},
		{"a precondition", held, nil, nil, both + "reply; apply(b); forget(a)"},
		{"a watch fails", shared, outcomes{"prepare(b)": {{}}}, ErrPreconditionFailed, "prepare(b); reply"},
		{"a part is in doubt", shared, outcomes{"prepare(b)": {uncertain}}, ErrNotPrepared, "prepare(b); reply; undo(b)"},
		{"the commit is refused", shared, outcomes{"commitmulti(a)": {conflicting}}, ErrConflict, both + "reply; undo(b)"},
		{"the abort bars the commit", shared, outcomes{"commitmulti(a)": {uncertain}}, ErrAborted, both + "abort(a); reply; undo(b)"},
		{"the abort loses", shared, outcomes{"commitmulti(a)": {uncertain}, "abort(a)": {committedRecord}}, ErrRepliesLost,
			both + "abort(a); reply; apply(b); forget(a)"},
	})
}

func TestPhasesWithAPendingRecord(t *testing.T) {
	run := buffered(Buffered{Reads: ReadSet{Versions: []op.ReadVersion{{Name: namesOf("c")[0]}}}})
	const prewritten = "pending(a) prewrite(b); "
	const committing = prewritten + "validate(c); commitrecord(a); "
	const undone = "reply; abort(a); undo(a) undo(b); forget(a)"
	play(t, []scenario{
		{"no fault", run, nil, nil, committing + "reply; apply(a) apply(b); forget(a)"},
		{"a read has changed", run, outcomes{"validate(c)": {conflicting}}, ErrConflict, prewritten + "validate(c); " + undone},
		{"a read expires", buffered(Buffered{Reads: ReadSet{Expiry: 2}}), outcomes{"now": {usual, {TS: 2}}}, ErrConflict, prewritten + undone},
		{"no commit timestamp", run, outcomes{"now": {usual, down}}, router.ErrClusterDown, prewritten + undone},
		{"a prewrite is in doubt", run, outcomes{"prewrite(b)": {uncertain}}, ErrNotPrepared, prewritten + "reply; abort(a); undo(a); undo(b); forget(a)"},
		{"splits", run, outcomes{"pending(a)": {split, usual}, "validate(c)": {split, usual}}, nil,
			prewritten + "pending(a); validate(c); commitrecord(a); reply; apply(b) apply(a); forget(a)"},
		{"a record without writes is sent again", func(s *fixture) error {
			p := prewrite{s.d.newAttempt(s.t.Context(), s.txn, namesOf("a")[0], 0), &Buffered{}}
			return p.prepareChunk(nil, p.begin(nil))
		}, outcomes{"pending()": {split, down}}, router.ErrClusterDown, "pending(); reply"},
		{"endless splits of a write", run, outcomes{"prewrite(b)": {split}}, ErrConflict, prewritten + "prewrite(b); reply; abort(a); undo(a); forget(a)"},
		{"endless splits of a read", run, outcomes{"validate(c)": {split}}, ErrConflict, prewritten + "validate(c); " + undone},
		{"the commit is refused", run, outcomes{"commitrecord(a)": {withStatus(op.Aborted)}}, ErrConflict, committing + undone},
		{"the record cannot be aborted", run, outcomes{"commitrecord(a)": {down}, "abort(a)": {down}}, router.ErrClusterDown, committing + "reply; abort(a)"},
		{"the record is committed after all", run, outcomes{"commitrecord(a)": {down}, "abort(a)": {committedRecord}}, router.ErrClusterDown,
			committing + "reply; abort(a)"},
		{"the abort wins", run, outcomes{"commitrecord(a)": {uncertain}, "abort(a)": {abortedRecord}}, ErrAborted,
			committing + "abort(a); reply; undo(a) undo(b); forget(a)"},
		{"the abort loses", run, outcomes{"commitrecord(a)": {uncertain}, "abort(a)": {committedRecord}}, nil,
			committing + "abort(a); reply; apply(a) apply(b); forget(a)"},
		{"the record is gone", run, outcomes{"commitrecord(a)": {uncertain}}, errOutcomeLost, committing + "abort(a); reply"},
	})
}

// A commit point must not outlive the aborted record that bars it, the limit of its transaction, or what it has read.
func TestBoundsOfACommitPoint(t *testing.T) {
	bounded := func(run func(*fixture) error, bound func(*fixture) (got, want op.Timestamp)) func(*fixture) error {
		return func(s *fixture) error {
			s.txn.Timeout, s.txn.Limit = 48*time.Hour, s.txn.ID.Add((24 * time.Hour).Milliseconds())
			err := run(s)
			if got, want := bound(s); got != want {
				s.t.Errorf("got the timestamp %d, want %d", got, want)
			}
			return err
		}
	}
	retained, last := gc.MinRecordRetention.Milliseconds(), known(Known{Ops: opsOf("a b"), BusyPrimary: true})
	play(t, []scenario{
		{"the retention, for a part", bounded(exec("a b"), func(s *fixture) (_, _ op.Timestamp) {
			return committest.Sent[*op.Prepare](s.Router)[0].Part.Deadline, s.txn.ID.Add(retained)
		}), nil, nil, "..."},
		{"and for the primary", bounded(last, func(s *fixture) (_, _ op.Timestamp) {
			return committest.Sent[*op.CommitMulti](s.Router)[0].Deadline, s.txn.ID.Add(retained)
		}), nil, nil, "..."},
		{"the limit", bounded(buffered(Buffered{}), func(s *fixture) (_, _ op.Timestamp) {
			return committest.Sent[*op.Prewrite](s.Router)[0].Deadline, s.txn.Limit
		}), nil, nil, "..."},
		{"an expiry in another part", bounded(last, func(s *fixture) (_, _ op.Timestamp) {
			return committest.Sent[*op.CommitMulti](s.Router)[0].EarliestExpiry, 9
		}), outcomes{"prepare(b)": {{Done: true, ExpireAt: 9}}}, nil, "..."},
		{"an expiry on the snapshot", bounded(buffered(Buffered{Parallel: true, Reads: ReadSet{Expiry: 9}}), func(s *fixture) (_, _ op.Timestamp) {
			return committest.Sent[*op.Prewrite](s.Router)[0].Part.Expiry, 9
		}), nil, nil, "..."},
		{"the last timestamp of the steps", bounded(buffered(Buffered{Steps: 3}), func(s *fixture) (_, _ op.Timestamp) {
			return committest.Sent[*op.CommitRecord](s.Router)[0].At, 52
		}), outcomes{"now": {usual, {TS: 50}}}, nil, "..."},
	})
}

// Each part of a parallel commit validates its own reads, and takes a timestamp for each step.
func TestPartsOfBufferedWrites(t *testing.T) {
	c := namesOf("c")
	play(t, []scenario{{"a read and three steps", func(s *fixture) error {
		err := buffered(Buffered{Parallel: true, Steps: 3, OnlyRead: c, Reads: ReadSet{Versions: []op.ReadVersion{{Name: c[0]}}}})(s)
		for i, o := range committest.Sent[*op.Prewrite](s.Router) {
			if len(o.Reads) != i || int(o.ReadIntents) != i || !o.Pipelined || o.Part.Commands != 3 {
				s.t.Errorf("part %d is %+v", i, o)
			}
		}
		return err
	}, nil, nil, "part(a) part(b,c); ..."}})
	for what, b := range map[string]Buffered{
		"a range":       {Reads: ReadSet{Ranges: make([]op.ScannedRange, 1)}},
		"a large write": {Writes: []op.Write{{Value: make([]byte, writesChunkBytes)}}},
		"many reads":    {OnlyRead: slices.Repeat(c, 1024)},
		"one read":      {OnlyRead: c},
	} {
		if got := b.CanBeParallel(); got != (what == "one read") {
			t.Errorf("with %s, CanBeParallel returns %v", what, got)
		}
	}
}

// Writes and ranges are checked from the snapshot, which may differ from the transaction's ID.
func TestSnapshotOtherThanTheID(t *testing.T) {
	play(t, []scenario{{"a range in two partitions", func(s *fixture) error {
		err := buffered(Buffered{Since: 1 << 40, Reads: ReadSet{Ranges: make([]op.ScannedRange, 1)}})(s)
		writes, reads := committest.Sent[*op.PrewriteSince](s.Router), committest.Sent[*op.ValidateReadsSince](s.Router)
		if len(writes) != 2 || len(reads) != 2 || writes[0].Snapshot != 1<<40 || reads[0].Snapshot != 1<<40 {
			s.t.Errorf("the prewrites are %+v, and the validations %+v", writes, reads)
		}
		return err
	}, nil, nil, "pending(a) prewrite(b); validatereadssince(); commitrecord(a); ..."}})
}

func TestPhasesOfAPipeline(t *testing.T) {
	run := func(s *fixture) error {
		res, err := s.d.Pipelined(s.t.Context(), s.txn, opsOf("a b a? d?"), time.Second)
		if o := committest.Sent[*op.Prepare](s.Router)[0]; !slices.Equal(o.Behind(), []uint32{3, 1, 0}) || o.Part.Commands != 4 {
			s.t.Errorf("the first part is %+v", o)
		}
		if own, other := res.Results[2].TS, res.Results[3].TS; err == nil && (own != res.At-3 || other != 49) {
			s.t.Errorf("a read of the first write has the timestamp %d and another read %d, in a commit at %d", own, other, res.At)
		}
		return err
	}
	first := withRecord(op.TxnState{Names: namesOf("a"), Anchors: namesOf("a", "b")})
	first.Sub = []op.Result{{TS: 50}, {TS: 50}, {TS: 49}, {TS: 50}}
	play(t, []scenario{
		{"no fault", run, outcomes{"part(a,d)": {first}}, nil, "part(a,d) part(b); reply; ..."},
		{"it waits for its abort", run, outcomes{"part(a,d)": {conflicting}}, ErrConflict, "part(a,d) part(b); undo(b); reply; forget(b)"},
	})
}

func TestPhasesOfACommitInChunks(t *testing.T) {
	disjoint := func(count int) func(*fixture) error {
		return func(s *fixture) error {
			ops := opsOf("a a")
			for i := range count {
				ops = append(ops, opsOf(fmt.Sprint("{b}:", i))...)
			}
			res, err := s.d.Chunked(s.t.Context(), s.txn, ChunkDisjoint(ops))
			if err == nil && (len(res.Results) != len(ops) || slices.ContainsFunc(res.Results, func(r op.Result) bool { return !r.Done })) {
				s.t.Error("an operation has no result")
			}
			return err
		}
	}
	const first = "pending(); prepare(a); "
	play(t, []scenario{
		{"no fault", disjoint(600), nil, nil, first + "waiting prepare({b}); commitrecord(a); apply(a) apply({b}); apply({b}); reply; forget(a)"},
		{"no record", disjoint(600), outcomes{"pending()": {down}}, router.ErrClusterDown, "pending(); reply; abort(a); forget(a)"},
		{"a precondition fails", disjoint(600), outcomes{"prepare({b})": {{}}}, ErrPreconditionFailed, first + "waiting prepare({b}); reply; abort(a); undo(a); forget(a)"},
	})
	if runs := sameTarget(opsOf("a a b a")); len(runs) != 3 || len(runs[0]) != 2 {
		t.Errorf("the runs are %v", runs)
	}
}

// Recovery resolves only what a final record decides, and deletes a record only after that.
func TestPhasesOfRecovery(t *testing.T) {
	finish := func(found op.TxnStatus) func(*fixture) error {
		return func(s *fixture) error {
			s.d.finish(gc.Transaction{ID: 5, Primary: namesOf("a")[0], State: op.TxnState{Status: found, Names: namesOf("c"), Anchors: namesOf("b")}})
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

// A commit that needs more than the usual time has a pending record with a short deadline, and extends that while it runs.
func TestLargeCommitExtendsItsRecord(t *testing.T) {
	large := func(version op.ClusterVersion, delay time.Duration, wantExtensions int) func(*fixture) error {
		return func(s *fixture) error {
			s.Rules = version
			x := s.d.newDirect(s.t.Context(), &Known{Txn: s.txn, Ops: []op.Op{&op.Set{Key: []byte("a"), Value: make([]byte, 4<<20)}}})
			_, err := x.commit(func() ([]op.Op, error) {
				defer time.Sleep(delay)
				return x.twoPhase()
			})
			time.Sleep(time.Minute)
			first, extensions := committest.Sent[*op.Prewrite](s.Router)[0].Deadline, committest.Sent[*op.ExtendTxn](s.Router)
			short := first == s.txn.From.Add((s.txn.Timeout + recordExtraMax).Milliseconds())
			if short != (version >= op.V11) || len(extensions) != wantExtensions || wantExtensions > 0 && extensions[0].Limit != x.deadline {
				s.t.Errorf("the first deadline is %d, and the extensions are %+v", first, extensions)
			}
			return err
		}
	}
	huge := known(Known{Ops: append(opsOf("a"), &op.Set{Key: []byte("b"), Value: make([]byte, 1<<20)})})
	const prepared = "pending(); prepare(a); "
	play(t, []scenario{
		{"it is quick", large(op.V11, 0, 0), nil, nil, prepared + "commitrecord(a); ..."},
		{"it is slow", large(op.V11, 3*extendInterval, 3), nil, nil, prepared + "extend(a); commitrecord(a); ..."},
		{"before the upgrade", large(op.V10, 3*extendInterval, 0), nil, nil, prepared + "commitrecord(a); ..."},
		{"known operations", huge, nil, nil, "pending(); prepare(a) prepare(b); commitrecord(a); reply; apply(a) apply(b); forget(a)"},
		{"their replies are known", huge, outcomes{"commitrecord(a)": {uncertain}, "abort(a)": {committedRecord}}, nil,
			"pending(); prepare(a) prepare(b); commitrecord(a); abort(a); reply; ..."},
		{"one of their reads expires", huge, outcomes{"prepare(b)": {{Done: true, ExpireAt: 1}}}, ErrConflict,
			"pending(); prepare(a) prepare(b); reply; abort(a); undo(a) undo(b); forget(a)"},
	})
}

// One request for all chunks could exceed the request timeout on a healthy node.
func TestValidationSendsOneChunkAtATime(t *testing.T) {
	validate := func(s *fixture) error {
		reads := &ReadSet{}
		for _, key := range []string{"a", "b", "c"} {
			read := op.ReadVersion{Name: op.Key([]byte(key))}
			reads.Versions = append(reads.Versions, slices.Repeat([]op.ReadVersion{read}, namesChunkBytes/readWeight(read))...)
		}
		err := s.d.Validate(s.t.Context(), s.txn.ID, reads, s.txn.From, false)
		sent := 0
		for _, o := range committest.Sent[*op.ValidateReads](s.Router) {
			sent += len(o.Reads)
		}
		if err == nil && sent != len(reads.Versions) {
			s.t.Errorf("%d of %d reads were validated", sent, len(reads.Versions))
		}
		return err
	}
	play(t, []scenario{
		{"all hold", validate, nil, nil, "validate(a); validate(b); validate(c); reply"},
		{"one has changed", validate, outcomes{"validate(b)": {{Status: op.Conflict}}}, ErrConflict, "validate(a); validate(b); reply"},
	})
}
