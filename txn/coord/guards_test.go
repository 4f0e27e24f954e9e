package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/txn/commit"
	"kahuna/txn/commit/committest"
)

// lastSent returns the last operation of a type that the coordinator has sent.
func lastSent[T op.Op](s *scriptedRouter) (last T) {
	if all := committest.Sent[T](s.Router); len(all) > 0 {
		last = all[len(all)-1]
	}
	return last
}

// interactively runs each operation as a step of an interactive transaction, and commits it.
func interactively(o BeginOptions, ops ...op.Op) func(*scriptedRouter) error {
	return func(s *scriptedRouter) error {
		x, err := s.c.Begin(s.ctx, o)
		if err != nil {
			return err
		}
		defer x.Rollback()
		for _, o := range ops {
			if err := x.Step(s.ctx, oneByOne(o)); err != nil {
				return err
			}
		}
		_, err = x.Commit(s.ctx)
		return err
	}
}

func TestPhasesOfAnInteractiveTransaction(t *testing.T) {
	const committed = "pending() prewrite(a,d); commitrecord(txn); reply; apply(a,d); forget(txn)"
	const locked = "pessimisticlock(a); read(a); pessimisticlock(d); read(d); "
	pessimistic, newer := interactively(BeginOptions{Pessimistic: true}, opsOf("a? d?")...), []op.Outcome{stored(1<<50, "v")}
	play(t, []scenario{
		{"the record has its own key", func(s *scriptedRouter) error {
			for op.TxnPrimary(s.Last+1024).Slot() >= 8192 || s.Last < 1<<21 { // Keep the record out of the partition of a.
				s.Last += 1 << 21
			}
			return interactively(BeginOptions{}, opsOf("a d")...)(s)
		}, nil, nil, "read(a); read(d); " + committed},
		{"a conflict ends it", interactively(BeginOptions{}, opsOf("a b")...), outcomes{"read(b)": {withStatus(op.Collected)}}, ErrConflict,
			"read(a); read(b); reply; abort(txn)"},
		{"it is read-only", interactively(BeginOptions{ReadOnly: true}, opsOf("a? b")...), nil, ErrReadOnly, "get(a); reply"},
		{"its snapshot is in the future", interactively(BeginOptions{ReadOnly: true, AsOf: 1 << 50}), nil, router.ErrFuture, "reply"},
		{"its timeout is too long", interactively(BeginOptions{Timeout: time.Hour}), nil, errTooLarge, "reply"},
		{"its reads are unchanged", pessimistic, nil, nil, locked + "reply; pessimisticlock(d)"},
		{"a newer version advances it", pessimistic, outcomes{"read(d)": newer}, nil, locked + "validate(a); reply; pessimisticlock(d)"},
		{"so does a later expiry", pessimistic, outcomes{"read(d)": {{TS: 1, ExpireAt: 1 << 50}}}, nil,
			locked + "validate(a); reply; pessimisticlock(d)"},
		{"unless a read has changed", pessimistic, outcomes{"read(d)": newer, "validate(a)": {conflicting}}, ErrConflict,
			locked + "validate(a); reply; pessimisticlock(d)"},
		{"or expired", pessimistic, outcomes{"read(d)": newer, "read(a)": {{Found: true, TS: 1, ExpireAt: 2}}}, ErrConflict,
			locked + "reply; pessimisticlock(d)"},
		{"a lock is refused", pessimistic, outcomes{"pessimisticlock(a)": {conflicting}}, ErrConflict, "pessimisticlock(a); reply; pessimisticlock(a)"},
		{"a lock fails", pessimistic, outcomes{"pessimisticlock(a)": {down}}, router.ErrClusterDown, "pessimisticlock(a); reply; pessimisticlock(a)"},
		{"a lock was preempted", interactively(BeginOptions{Pessimistic: true}, opsOf("a")...),
			outcomes{"pessimisticlock(a)": {split, conflicting}, "commitmulti(txn)": {conflicting}}, ErrConflict,
			"pessimisticlock(a); read(a); commitmulti(txn); pessimisticlock(a); reply; ..."},
	})
}

// The first cause ends a transaction. It interrupts a step, but no commit.
func TestCausesThatEndATransaction(t *testing.T) {
	after := func(delay time.Duration, call func(context.Context, *Tx) error, want Status) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			x, _ := s.c.Begin(s.ctx, BeginOptions{Timeout: 1500 * time.Microsecond})
			_ = x.Step(s.ctx, oneByOne(opsOf("a")...))
			time.Sleep(delay)
			err := call(s.ctx, x)
			if got := s.c.LocalStatus(x.Start()); got.State != want.State || s.c.Open() != 0 {
				s.t.Errorf("the state is %d, want %d; %d are open", got.State, want.State, s.c.Open())
			}
			x.Rollback()
			if later := x.Step(s.ctx, nil); later != cmp.Or(err, errCommitted) {
				s.t.Errorf("a later step returns %v", later)
			}
			return err
		}
	}
	commits := func(ctx context.Context, x *Tx) error {
		_, err := x.Commit(ctx)
		return err
	}
	step := func(ctx context.Context, x *Tx) error {
		return x.Step(ctx, func(d Doer) error {
			<-d.(boundDoer).ctx.Done()
			return nil
		})
	}
	play(t, []scenario{
		{"the timeout during a commit", after(0, commits, committedAt(0)), nil, nil, "read(a); commitmulti(txn); reply"},
		{"the timeout before a commit", after(time.Second, commits, aborted), nil, ErrTimedOut, "read(a); abort(txn); reply"},
		{"the timeout during a step", after(0, step, aborted), nil, ErrTimedOut, "read(a); reply; abort(txn)"},
		{"an uncertain commit", after(0, commits, Status{}), outcomes{"commitmulti(txn)": {uncertain}, "abort(txn)": {down}}, commit.ErrInDoubt,
			"read(a); commitmulti(txn); abort(txn); reply"},
		{"a full queue is no reason for intents", after(0, commits, aborted), outcomes{"commitmulti(txn)": {{Err: router.ErrTryAgain}}}, router.ErrTryAgain,
			"read(a); commitmulti(txn); reply; abort(txn)"},
	})
}

// Only the record, or the node that runs a transaction, can tell that it has ended.
func TestSourcesOfAStatus(t *testing.T) {
	const start = op.Timestamp(1 << 20)
	at := func(age time.Duration) []op.Outcome {
		return []op.Outcome{{TS: start.Add(age.Milliseconds())}}
	}
	status := func(remote *Status, remoteErr error, want op.TxnStatus) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			s.c.o.RecordsKept = 2 * gc.MinRecordRetention
			if remote != nil {
				s.c.o.RemoteStatus = func(context.Context, op.Timestamp) (Status, error) { return *remote, remoteErr }
			}
			got, err := s.c.Status(s.ctx, start)
			if err == nil && got.State != want {
				s.t.Errorf("the state is %d, want %d", got.State, want)
			}
			return err
		}
	}
	local := func(wrote bool) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			s.c.txns.outcomes[start] = outcome{committedAt(7), wrote}
			return status(nil, nil, op.TxnCommitted)(s)
		}
	}
	const asked, recorded = "txnread(txn); ", "pending(); commitrecord(txn); push(txn); reply"
	pending := func(deadline op.Timestamp) outcomes {
		return outcomes{"txnread(txn)": {withRecord(op.TxnState{Status: op.TxnPending, Deadline: deadline})}}
	}
	unknown, committed := &Status{}, outcomes{"push(txn)": {committedRecord}}
	play(t, []scenario{
		{"committed here", local(true), nil, nil, "reply"},
		{"committed here without a record", local(false), committed, nil, recorded},
		{"that record is refused", local(false), outcomes{"pending()": {down}}, router.ErrClusterDown, "pending(); reply"},
		{"that record is not committed", local(false), outcomes{"commitrecord(txn)": {down}}, router.ErrClusterDown, "pending(); commitrecord(txn); reply"},
		{"it is too old for a record", local(false), outcomes{"now": at(time.Hour)}, nil, "reply"},
		{"the record is unavailable", status(nil, nil, 0), outcomes{"txnread(txn)": {down}}, router.ErrClusterDown, asked + "reply"},
		{"the record is final", status(nil, nil, op.TxnCommitted), outcomes{"txnread(txn)": {committedRecord}}, nil, asked + "reply"},
		{"the record is pending", status(nil, nil, op.TxnPending), pending(op.MaxTimestamp), nil, asked + "reply"},
		{"the record is overdue", status(nil, nil, op.TxnAborted), pending(1), nil, asked + "push(txn); reply"},
		{"it may still commit", status(nil, nil, op.TxnPending), outcomes{"now": at(TimeoutLimit)}, nil, asked + "reply"},
		{"it cannot commit any more", status(nil, nil, op.TxnAborted), outcomes{"now": at(TimeoutLimit + time.Minute)}, nil, asked + "reply"},
		{"its record may be gone", status(&aborted, nil, 0), outcomes{"now": at(time.Hour)}, nil, asked + "reply"},
		{"it is in the future", status(&aborted, nil, 0), outcomes{"now": at(-time.Millisecond)}, nil, asked + "reply"},
		{"no node knows it", status(unknown, nil, op.TxnAborted), nil, nil, asked + "push(txn); reply"},
		{"and another may have deleted its record", status(unknown, nil, 0), outcomes{"now": at(gc.MinRecordRetention + time.Second)}, nil, asked + "reply"},
		{"another node runs it", status(&Status{State: op.TxnPending}, nil, op.TxnPending), outcomes{"now": at(gc.MinRecordRetention + time.Second)}, nil, asked + "reply"},
		{"another node has committed it", status(new(committedAt(7)), nil, op.TxnCommitted), committed, nil, asked + recorded},
		{"the nodes cannot be asked", status(unknown, errScript, op.TxnPending), nil, nil, asked + "reply"},
	})
}

func TestTimestampsOfASnapshot(t *testing.T) {
	read := func(at op.Timestamp, want op.Status) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			s.c.observed.Store(10)
			d, _, err := s.c.Snapshot(s.ctx, at)
			if err != nil {
				return err
			}
			if got := d.Do(s.ctx, opsOf("a?"))[0].Status; got != want {
				s.t.Errorf("the first read has the status %d, want %d", got, want)
			}
			s.Set("get(a)", withStatus(op.Collected), usual)
			if got := d.Do(s.ctx, opsOf("a?"))[0].Status; got != op.Collected {
				s.t.Error("the snapshot has moved after its first read")
			}
			return nil
		}
	}
	replaced := outcomes{"get(a)": {withStatus(op.Collected), usual}}
	play(t, []scenario{
		{"the present moves", read(0, op.OK), replaced, nil, "get(a); reply"},
		{"the past does not", read(20, op.Collected), replaced, nil, "get(a); reply"},
		{"an observed timestamp needs no oracle", read(10, op.OK), outcomes{"now": {down}}, nil, "get(a); reply"},
		{"the future is refused", read(1<<50, op.OK), nil, router.ErrFuture, "reply"},
	})
}

// inTx runs a check in a transaction that is never committed.
func inTx(check func(s *scriptedRouter, t *tx)) func(*scriptedRouter) error {
	return func(s *scriptedRouter) error {
		t, err := s.c.begin(s.ctx)
		if err == nil {
			check(s, t)
		}
		return err
	}
}

func TestWhatAPrewriteCarries(t *testing.T) {
	large := func(s *scriptedRouter) error {
		return s.runJob(&Job{Run: oneByOne(&op.Set{Key: []byte("a"), Value: make([]byte, 1<<20)})})
	}
	play(t, []scenario{
		{"the newest unvalidated read", func(s *scriptedRouter) error {
			err := script("a b", "a")(s)
			if o := lastSent[*op.PrewriteSince](s); o == nil || o.Snapshot != 1<<50 {
				s.t.Errorf("the prewrite is %+v", o)
			}
			return err
		}, outcomes{"read(a)": {stored(1<<50, "v")}}, nil, "latest read(a) read(b); part(a); " + appliedA},
		{"the versions of steps", func(s *scriptedRouter) error {
			err := members("[a] [a] [b]", "a", "a", "b? !fail")(s)
			o := lastSent[*op.Prewrite](s)
			if want := op.EncodePipelinedWrites([]op.PipelinedWrite{{Value: []byte("v")}, {}}); !o.Pipelined || len(o.Writes[0].Value) < len(want) {
				s.t.Errorf("the prewrite is %+v", o)
			}
			return err
		}, nil, nil, "read(a); read(b); pending(a); validate(b); commitrecord(a); reply; apply(a); forget(a)"},
		{"a large write needs a pending record", large, nil, nil, "read(a); pending(); prewrite(a); commitrecord(a); apply(a); reply; forget(a)"},
		{"deadlines", inTx(func(s *scriptedRouter, t *tx) {
			time.Sleep(time.Minute)
			if txn, _ := t.timeLimits(s.ctx); txn.From < t.start.Add(time.Minute.Milliseconds()) {
				s.t.Error("the deadline of a slow attempt has passed")
			}
			t.interactive = true
			if txn, _ := t.timeLimits(s.ctx); txn.Limit != s.c.lastDeadline(t.start) {
				s.t.Error("an interactive transaction may commit after the time on which Status relies")
			}
		}), nil, nil, "reply"},
		{"staged pages need a pending record", inTx(func(s *scriptedRouter, t *tx) {
			t.set.pages.stagedAt = 1
			if t.mayBeParallel(&commit.Buffered{}) {
				s.t.Error("the commit is parallel")
			}
		}), nil, nil, "reply"},
		{"a retry asks for a fresh ID", func(s *scriptedRouter) error {
			_, _ = s.c.directTxn(s.ctx, false)
			before, _ := s.Now(s.ctx, 1)
			txn, err := s.c.directTxn(s.ctx, true)
			if txn.ID < before {
				s.t.Errorf("the ID %d is below %d", txn.ID, before)
			}
			return err
		}, nil, nil, "reply"},
	})
}

// A fencing token and the creation time of a sequence are fresh timestamps, and later reads are not below them.
func TestTimestampsOfOperations(t *testing.T) {
	play(t, []scenario{{"tokens", inTx(func(s *scriptedRouter, t *tx) {
		seq := &op.SeqNext{Name: []byte("s"), Count: 1}
		_, _ = t.touch(s.ctx, seq.Target())
		for _, o := range []op.Op{&op.LockAcquire{Name: []byte("l")}, seq} {
			before, _ := s.Now(s.ctx, 1)
			token, _ := t.now(s.ctx, o)
			read, _ := t.now(s.ctx, &op.LockInfo{Name: []byte("l")})
			if token <= before || read != token {
				s.t.Errorf("%T runs at %d after %d, and a later read at %d", o, token, before, read)
			}
		}
	}), nil, nil, "reply"},
		{"the history is read from the snapshot", func(s *scriptedRouter) error {
			return s.runJob(&Job{Run: oneByOne(&op.Get{Key: []byte("a"), AtRev: 1})})
		}, nil, nil, "read(a); get(a); reply"},
		{"a collected range is a conflict", func(s *scriptedRouter) error {
			return s.runJob(&Job{Run: oneByOne(&op.Scan{Space: op.SpaceKey, Limit: 1})})
		}, outcomes{"scan()": {withStatus(op.Collected)}}, ErrContended, "scan(); reply"},
	})
}

// A page shows exactly the transaction's writes within its bounds, and the transaction records these bounds.
func TestOwnWritesInAPage(t *testing.T) {
	slot := func(key string) op.Position { return op.Position{Slot: op.Slot([]byte(key)), Name: []byte(key)} }
	page := func(o op.Scan, next *op.Position, want string) func(*scriptedRouter) error {
		return inTx(func(s *scriptedRouter, t *tx) {
			t.Do(s.ctx, append(opsOf("a b c? d"), &op.Delete{Key: []byte("e")}))
			res := op.Result{Next: next}
			if o.ByName && next == nil {
				res.Items = []op.Item{{Key: []byte("b")}, {Key: []byte("e")}}
			}
			s.Set("scan()", op.Outcome{Result: res})
			o.Space, o.Limit = max(o.Space, op.SpaceKey), max(o.Limit, 2)
			got := ""
			for _, it := range t.Do(s.ctx, []op.Op{&o})[0].Items {
				got += string(it.Key) + string(it.Value)
			}
			if r := t.set.scans[0]; len(r.Start)+len(r.End) > 0 {
				got += fmt.Sprintf(" %q..%q", r.Start, r.End)
			}
			if got != want {
				s.t.Errorf("the page and its range are %s, want %s", got, want)
			}
		})
	}
	found, b := outcomes{"read(e)": {stored(5, "v")}}, []byte("b")
	var scenarios []scenario
	for name, run := range map[string]func(*scriptedRouter) error{
		"by slot":       page(op.Scan{}, nil, "bda"),
		"values":        page(op.Scan{Values: true}, nil, "bvdvav"),
		"another space": page(op.Scan{Space: op.SpaceLock}, nil, ""),
		"a prefix":      page(op.Scan{Prefix: b}, nil, "b"),
		"a pattern":     page(op.Scan{Match: []byte("[ab]")}, nil, "ba"),
		"positions":     page(op.Scan{From: slot("d"), To: slot("a")}, nil, "d"),
		"a next slot":   page(op.Scan{}, new(slot("d")), "b"),
		"by name":       page(op.Scan{ByName: true, Limit: 9}, nil, "abd"),
		"a limit":       page(op.Scan{ByName: true}, nil, "ab"),
		"names":         page(op.Scan{ByName: true, Start: b, End: []byte("d")}, &op.Position{Name: []byte("z")}, `b "b".."d"`),
		"after a name":  page(op.Scan{ByName: true, Start: b, After: true}, &op.Position{Name: []byte("z")}, `d "b".."z\x00"`),
		"a next name":   page(op.Scan{ByName: true, Limit: 9}, &op.Position{Name: b}, `ab "".."b\x00"`),
	} {
		scenarios = append(scenarios, scenario{name, run, found, nil, "read(a) read(b) read(c) read(d) read(e); scan(); reply"})
	}
	play(t, append(scenarios, scenario{"a count", inTx(func(s *scriptedRouter, t *tx) {
		out := t.Do(s.ctx, append(opsOf("a b c? d"), &op.Delete{Key: []byte("e")}, &op.Count{Space: op.SpaceKey, From: slot("c")}))
		if got := out[len(out)-1].Int; got != 1 {
			s.t.Errorf("two new keys and a deletion in the range count %d", got)
		}
	}), found, nil, "read(a) read(b) read(c) read(d) read(e); countdatabase(); reply"}))
}

// A range that is merged into another, or counts as locked, must lie within it.
func TestContainmentOfRanges(t *testing.T) {
	base := op.ScannedRange{Space: op.SpaceKey, From: op.Position{Slot: 5}, To: op.Position{Slot: 9}, Prefix: []byte("p"), Start: []byte("c"), End: []byte("e")}
	for what, c := range map[string]struct {
		change  func(r *op.ScannedRange)
		covered bool
		end     string // after extend, or "-" if it refuses
	}{
		"the same":            {func(*op.ScannedRange) {}, true, "e"},
		"an earlier end":      {func(r *op.ScannedRange) { r.End = []byte("d") }, true, "e"},
		"a later end":         {func(r *op.ScannedRange) { r.End = []byte("f") }, false, "f"},
		"no end":              {func(r *op.ScannedRange) { r.End = nil }, false, ""},
		"an earlier start":    {func(r *op.ScannedRange) { r.Start = []byte("b") }, false, "-"},
		"a gap":               {func(r *op.ScannedRange) { r.Start, r.End = []byte("f"), []byte("g") }, false, "-"},
		"another space":       {func(r *op.ScannedRange) { r.Space = op.SpaceLock }, false, "-"},
		"another prefix":      {func(r *op.ScannedRange) { r.Prefix = []byte("q") }, false, "-"},
		"an earlier position": {func(r *op.ScannedRange) { r.From.Slot-- }, false, "-"},
		"a later position":    {func(r *op.ScannedRange) { r.To.Slot++ }, false, "-"},
		"all later positions": {func(r *op.ScannedRange) { r.To.Slot = 0 }, false, "-"},
	} {
		r, grown, end := base, base, "-"
		c.change(&r)
		if extend(&grown, &r) {
			end = string(grown.End)
		}
		if covered := (&lockSet{scans: []op.ScannedRange{base}}).covers(&r); covered != c.covered || end != c.end {
			t.Errorf("%s: covered %v, and the extended range ends at %q", what, covered, end)
		}
	}
	open := op.ScannedRange{Space: op.SpaceKey}
	if by := (op.ScannedRange{Space: op.SpaceKey, Start: []byte("x"), End: []byte("y")}); !extend(&open, &by) || open.End != nil {
		t.Errorf("a range without an end has become %+v", open)
	}
}

// A page of a lease's names has those that the transaction has attached.
func TestOwnAttachmentsInAPage(t *testing.T) {
	page := func(after string, done bool, limit uint32, want string) func(*scriptedRouter) error {
		return inTx(func(s *scriptedRouter, t *tx) {
			o := &op.LeaseNames{ID: 7, After: []byte(after), Limit: limit}
			attach := func(space op.Space, key []byte, sub string) *name {
				n := &name{id: op.Name{Space: space, Key: key, Sub: []byte(sub)}, written: true}
				t.set.addName(n)
				return n
			}
			lease := o.Target().Key
			attach(op.SpaceAttach, lease, "a")
			attach(op.SpaceAttach, lease, "z")
			attach(op.SpaceAttach, lease, "b").written = false
			attach(op.SpaceAttach, lease, "c").next = mvcc.Record{Deleted: true}
			attach(op.SpaceAttach, lease, "m").seen.Live = true
			attach(op.SpaceAttach, []byte("other"), "d")
			attach(op.SpaceHold, lease, "e")
			s.Set(committest.Describe(o), op.Outcome{Done: done, Items: []op.Item{{Key: []byte("m")}}})
			got := ""
			for _, it := range t.Do(s.ctx, []op.Op{o})[0].Items {
				got += string(it.Key)
			}
			if got != want || len(t.set.scans) != 1 {
				s.t.Errorf("the page has %s, want %s; %d ranges are validated", got, want, len(t.set.scans))
			}
		})
	}
	play(t, []scenario{
		{"all", page("", true, 9, "amz"), nil, nil, "leasenames(..."},
		{"more than the limit", page("", true, 2, "am"), nil, nil, "leasenames(..."},
		{"the first", page("", false, 9, "am"), nil, nil, "leasenames(..."},
		{"the last", page("a", true, 9, "mz"), nil, nil, "leasenames(..."},
	})
}

func TestLimitsOfSteps(t *testing.T) {
	future := time.Now().Add(time.Hour)
	for what, c := range map[string]struct {
		l    stepLog
		s    workingSet
		want string
	}{
		"room":             {stepLog{ran: 1}, workingSet{}, ""},
		"the first step":   {stepLog{}, workingSet{cache: valueCache{bytes: stepCacheBytesMax}}, ""},
		"enough steps":     {stepLog{ran: 2}, workingSet{}, "full crowded"},
		"large values":     {stepLog{ran: 1}, workingSet{cache: valueCache{bytes: stepCacheBytesMax}}, "full crowded"},
		"many writes":      {stepLog{writes: stepWritesMax}, workingSet{}, "crowded"},
		"too many writes":  {stepLog{writes: stepWritesMax + 1}, workingSet{}, "crowded exceeded"},
		"too many reads":   {stepLog{}, workingSet{order: make([]*name, stepReadsMax+1)}, "crowded exceeded"},
		"too large writes": {stepLog{}, workingSet{bytes: stepBytesMax + 1}, "crowded exceeded"},
	} {
		c.l.until, c.l.ranMax = future, 2
		var got []string
		for i, is := range []bool{c.l.full(&c.s), c.l.crowded(&c.s), !c.l.admits(&c.s)} {
			if is {
				got = append(got, []string{"full", "crowded", "exceeded"}[i])
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", what, got, c.want)
		}
	}
	var l *stepLog
	var limits []int
	for range 4 {
		l = new(tx).beginSteps(l)
		l.ran, limits = min(l.ranMax, 8), append(limits, l.ranMax)
	}
	if !slices.Equal(limits, []int{op.PipelineOpsMax, op.PipelineOpsMax, 4, 2}) {
		t.Errorf("the attempts may run %d steps", limits)
	}
	if decodeList([]byte{1, 'a', 5}) != nil || decodeList(make([]byte, op.PipelineOpsMax+1)) != nil || encodeSteps([]Step{{Encode: func() []byte { return nil }}}) != nil {
		t.Error("a malformed or oversized list of steps is accepted")
	}
}

// Pipelines whose common commit has failed run separately, unless it may have taken effect.
func TestFailureOfQueuedPipelines(t *testing.T) {
	three := func(s *scriptedRouter) error {
		errs := make([]error, 3)
		var all sync.WaitGroup
		for i, words := range []string{"c", "a", "d"} {
			all.Go(func() { _, errs[i] = s.c.commitQueued(s.ctx, opsOf(words)) })
			time.Sleep(time.Microsecond)
		}
		all.Wait()
		if !errors.Is(errs[0], ErrConflict) || !errors.Is(errs[1], errs[2]) {
			s.t.Errorf("the pipelines end with %v", errs)
		}
		return errs[2]
	}
	play(t, []scenario{
		{"refused", three, outcomes{"part(c)": {conflicting}, "part(a,d)": {down}}, errSharedAttempt, "part(c); part(a,d); reply"},
		{"in doubt", three, outcomes{"part(c)": {conflicting}, "part(a,d)": {uncertain}, "abort(a)": {down}}, commit.ErrInDoubt, "part(c); part(a,d); abort(a); reply"},
	})
}
