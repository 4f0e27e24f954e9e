package coord

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/commit/committest"
	"kahuna/txn/contention"
)

// The ends of the traces of parallel commits.
const (
	appliedA  = "reply; apply(a) decidetxn(a); forget(a)"
	appliedAB = "reply; apply(a) apply(b) decidetxn(a); forget(a) forget(b)"
)

var errScript = errors.New("the script has failed")

func TestChoiceOfPath(t *testing.T) {
	const direct, snapshot = "part(a,d); reply; apply(a,d) decidetxn(a); forget(a)", "read(a) read(d); "
	twice := []op.Outcome{conflicting, usual}
	play(t, []scenario{
		{"one partition", exec("a d"), nil, nil, "multi(a); reply"},
		{"one partition is down", exec("a d"), outcomes{"multi(a)": {down}}, router.ErrClusterDown, "multi(a); reply"},
		{"an unexpected status", func(s *scriptedRouter) error {
			if err := exec("a d")(s); err == nil || err == errNotDone {
				s.t.Errorf("an entry with an unexpected status ends with %v", err)
			}
			return nil
		}, outcomes{"multi(a)": {conflicting}}, nil, "multi(a); reply"},
		{"it has split", exec("a d"), outcomes{"multi(a)": {split}}, nil, "multi(a); " + direct},
		{"the entry is too large", exec("a d"), outcomes{"multi(a)": {withStatus(op.TooLarge)}}, nil, "multi(a); " + snapshot + direct},
		{"the request is too large", exec("a d"), outcomes{"multi(a)": {{Err: errTooLarge}}}, nil, "multi(a); " + snapshot + direct},
		{"no single entries", with(func(o *Options) { o.SingleEntry = false }, exec("a d")), nil, nil, direct},
		{"no direct commits", with(twoPhases, exec("a b")), nil, nil, "read(a) read(b); pending(a) prewrite(b); commitrecord(a); reply; apply(a) apply(b); forget(a)"},
		{"too many names", with(func(o *Options) { o.NamesMax = 1 }, exec("a d")), nil, errTooLarge, snapshot + "reply"},
		{"no writes", exec("a? b?"), nil, nil, "read(a) read(b); reply"},
		{"no operations", exec(""), nil, nil, "reply"},
		{"a scan", func(s *scriptedRouter) error {
			return s.runJob(&Job{Ops: append(opsOf("a"), &op.Scan{Space: op.SpaceKey, Limit: 1})})
		}, nil, nil, "read(a); scan(); pending(a); validate(); commitrecord(a); reply; apply(a); forget(a)"},
		{"a failed read", with(twoPhases, exec("a b")), outcomes{"read(a)": {down}}, router.ErrClusterDown, "read(a) read(b); reply"},
		{"a precondition that holds", with(twoPhases, func(s *scriptedRouter) error {
			return s.runJob(&Job{Ops: []op.Op{&op.Absent{Key: []byte("a")}}})
		}), nil, nil, "..."},
		{"a failed precondition", with(twoPhases, func(s *scriptedRouter) error {
			s.c.o.SingleEntry = false // Guards need single entries.
			return s.runJob(&Job{Ops: append(opsOf("a"), &op.LockHeld{Name: []byte("b")})})
		}), nil, errNotDone, "read(a) read(b); reply"},
		{"known operations wait for latches after a conflict", with(retrying, exec("a b")), outcomes{"part(a)": twice, "part(b)": twice}, nil,
			"part(a) part(b); keylatch(b); keylatch(a); waiting part(a) part(b); " + appliedAB},
		{"so does a function", with(retrying, script("", "a")), outcomes{"part(a)": twice}, nil, "read(a); part(a); keylatch(a); read(a); part(a); " + appliedA},
		{"and a job behind a latch of this node", func(s *scriptedRouter) error {
			s.c.latched.add(keysOf("a"), 1)
			defer s.c.latched.add(keysOf("a"), -1)
			return script("a b", "a b")(s)
		}, nil, nil, "keylatch(b); keylatch(a); read(a) read(b); part(a) part(b); " + appliedAB},
		{"a latch fails", with(retrying, script("", "a")), outcomes{"part(a)": twice, "keylatch(a)": {down}}, router.ErrClusterDown, "read(a); part(a); keylatch(a); reply"},
		{"the client leaves the queue", with(retrying, func(s *scriptedRouter) error {
			var cancel context.CancelFunc
			s.ctx, cancel = context.WithTimeout(s.ctx, 20*time.Millisecond)
			defer cancel()
			return script("", "a")(s)
		}), outcomes{"part(a)": twice, "keylatch(a)": {{}}}, ErrContended, "read(a); part(a); keylatch(a); reply"},
	})
}

func TestWatchOnASnapshot(t *testing.T) {
	watch := func(at op.Timestamp, live bool) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			return s.runJob(&Job{Watches: []op.ReadVersion{{Name: namesOf("a")[0], TS: at, Live: live}}, Run: oneByOne(opsOf("a")...)})
		}
	}
	found := outcomes{"read(a)": {stored(5, "v")}}
	play(t, []scenario{
		{"unchanged", watch(5, true), found, nil, "read(a); part(a); " + appliedA},
		{"written", watch(4, true), found, errNotDone, "read(a); reply"},
		{"expired", watch(5, true), outcomes{"read(a)": {{TS: 5, ExpireAt: 6}}}, errNotDone, "read(a); reply"},
	})
}

// validatedBy runs a job, and checks which reads its prewrites validate.
func validatedBy(run func(*scriptedRouter) error, want string) func(*scriptedRouter) error {
	return func(s *scriptedRouter) error {
		err := run(s)
		var got []string
		for _, o := range committest.Sent[op.Op](s.Router) {
			if since, ok := o.(*op.PrewriteSince); ok {
				o = &since.Prewrite
			}
			if p, ok := o.(*op.Prewrite); ok {
				for _, r := range p.Reads {
					got = append(got, string(r.Name.Key))
				}
			}
		}
		if strings.Join(got, " ") != want {
			s.t.Errorf("the prewrites validate %q, want %q", got, want)
		}
		return err
	}
}

func TestProtectionOfReads(t *testing.T) {
	const read, checked = "latest read(a) read(b); ", "pending(a); validate(b); commitrecord(a); reply; apply(a); forget(a)"
	tombstone, expired := op.Outcome{TS: 3, Rev: 2}, op.Outcome{TS: 1, Rev: 1, ExpireAt: 2}
	play(t, []scenario{
		{"the snapshot protects a write", validatedBy(script("", "a"), ""), outcomes{"read(a)": {stored(5, "v")}}, nil, "read(a); part(a); " + appliedA},
		{"and a new key", validatedBy(script("", "a"), ""), nil, nil, "read(a); part(a); " + appliedA},
		{"but no tombstone", validatedBy(script("", "a"), "a"), outcomes{"read(a)": {tombstone}}, nil, "read(a); part(a); " + appliedA},
		{"nor a write beside an expired key", validatedBy(script("", "a b"), "a b"), outcomes{"read(a)": {expired, tombstone}}, nil,
			"read(a); read(b); deleteexpired(a); read(a); part(a) part(b); " + appliedAB},
		{"unvalidated reads", validatedBy(script("a b", "a b"), "a b"), nil, nil, read + "part(a) part(b); " + appliedAB},
		{"an undeclared unvalidated read", script("a b", "d"), nil, nil, read + "latest read(d); part(d); reply; apply(d) decidetxn(d); forget(d)"},
		{"a read intent", validatedBy(script("a b", "a b?"), "a b"), nil, nil, read + "part(a) part(b); " + appliedAB},
		{"no read intent without declared keys", script("", "a b?"), nil, nil, "read(a); read(b); " + checked},
		{"no read intent in a retry", with(retrying, script("a b", "a b?")), outcomes{"part(a)": {conflicting}, "part(b)": {conflicting}}, nil,
			read + "part(a) part(b); read(a) read(b); " + checked},
		{"no second read intent of this node", func(s *scriptedRouter) error {
			s.c.exclusive.add(keysOf("b"), 1)
			defer s.c.exclusive.add(keysOf("b"), -1)
			return script("a b", "a b?")(s)
		}, nil, nil, read + strings.Replace(checked, "validate(b)", "validate(a) validate(b)", 1)},
	})
}

// Neither a reply nor an error may depend on unvalidated reads that do not hold at one timestamp.
func TestRepliesAfterUnvalidatedReads(t *testing.T) {
	const read, checked = "latest read(a) read(b); ", "latest read(a) read(b); read(a) read(b); reply"
	reads := script("a b", "a? b?")
	then := func(out op.Outcome) outcomes { return outcomes{"read(a)": {stored(5, "v"), out}} }
	fails := func(s *scriptedRouter) error {
		return s.runJob(&Job{Keys: keysOf("a", "b"), Run: func(tx Doer) error { return errors.Join(oneByOne(opsOf("a? b?")...)(tx), errScript) }})
	}
	tooLarge := with(func(o *Options) { o.NamesMax = 1 }, script("a b", "a b"))
	play(t, []scenario{
		{"unchanged", reads, then(stored(5, "v")), nil, checked},
		{"written", reads, then(stored(6, "v")), ErrContended, checked},
		{"expired", reads, then(op.Outcome{TS: 5}), ErrContended, checked},
		{"collected", reads, outcomes{"read(a)": {usual, withStatus(op.Collected)}}, ErrContended, checked},
		{"unavailable", reads, outcomes{"read(a)": {usual, down}}, router.ErrClusterDown, checked},
		{"a true failure", fails, nil, errScript, checked},
		{"a false failure", fails, then(stored(6, "v")), ErrContended, checked},
		{"a true excess", tooLarge, nil, errTooLarge, checked},
		{"a false excess", tooLarge, then(stored(6, "v")), ErrContended, checked},
		{"a failed read in advance is repeated", script("a b", "a"), outcomes{"read(a)": {down, usual}}, nil, read + "latest read(a); part(a); " + appliedA},
		{"so is one without a version", script("a", "a"), outcomes{"read(a)": {withStatus(op.Collected)}}, ErrContended, "read(a); reply"},
		{"a failed read is not validated", reads, outcomes{"read(b)": {down}}, router.ErrClusterDown, read + "latest read(b); reply"},
	})
}

// A function that ignores an error of its transaction must not commit.
func TestIgnoredErrorFailsTheJob(t *testing.T) {
	play(t, []scenario{{"ignored", func(s *scriptedRouter) error {
		return s.runJob(&Job{Run: func(tx Doer) error {
			for _, o := range opsOf("a b c") {
				tx.Do(s.ctx, []op.Op{o})
			}
			tx.Do(s.ctx, opsOf("c d"))
			return nil
		}})
	}, outcomes{"read(b)": {down}}, router.ErrClusterDown, "read(a); read(b); reply"}})
}

// A value that was evicted must be read again at the same version.
func TestReloadOfAnEvictedValue(t *testing.T) {
	large := stored(5, strings.Repeat("v", 4000))
	run := with(func(o *Options) { o.WorkingBytesMax = 3000 }, func(s *scriptedRouter) error {
		return s.runJob(&Job{Run: func(d Doer) error {
			_, _, err := view{t: d.(*tx), ctx: s.ctx}.Get(namesOf("a")[0])
			return err
		}})
	})
	play(t, []scenario{
		{"the same", run, outcomes{"read(a)": {large}}, nil, "read(a); reply"},
		{"another", run, outcomes{"read(a)": {large, stored(6, "v")}}, ErrContended, "read(a); reply"},
		{"none", run, outcomes{"read(a)": {large, {TS: 5}}}, ErrContended, "read(a); reply"},
	})
}

func TestQueuedKeysAreDistinctAndLimited(t *testing.T) {
	if got := fmt.Sprintf("%s", queuedKeys(keysOf("a", "", "b", "a"))); got != "[a b]" {
		t.Errorf("got %s", got)
	}
	var many []string
	for i := range latchKeysMax + 1 {
		many = append(many, fmt.Sprint(i))
	}
	if n, large := len(queuedKeys(keysOf(many...))), queuedKeys(keysOf("a", strings.Repeat("k", latchBytesMax))); n != latchKeysMax || len(large) != 1 {
		t.Errorf("got %d of many keys, and %d of two large ones", n, len(large))
	}
}

// The planner runs plain commands as steps if their keys are contended, or if transactions are near.
func TestChoiceBetweenOperationsAndSteps(t *testing.T) {
	// A word that begins with + is a transaction, and one that begins with - is a transaction that cannot be a step.
	run := func(contended, commands string, want int, wantSteps bool) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			s.serve()
			s.c.Contend(strings.Fields(contended)...)
			words := strings.Fields(commands)
			b := Batch{Ops: opsOf(commands), Step: func(i int) Step {
				word := strings.TrimLeft(words[i], "+-")
				step := Step{Keys: keysOf(word[:1]), Bytes: len(word), Encode: func() []byte { return []byte(word) }}
				if words[i][0] != '-' {
					step.Run = func(d Doer) ([]byte, error) { return runWords(d, word[:1]) }
				}
				return step
			}}
			for i, word := range words {
				if strings.ContainsAny(word, "+-") {
					b.Ops[i] = nil
				}
			}
			if out, asSteps := s.c.RunPipelined(s.ctx, new(Pipeline), b); len(out) != want || asSteps != wantSteps {
				s.t.Errorf("got %d outcomes, as steps: %t; want %d, %t", len(out), asSteps, want, wantSteps)
			}
			return nil
		}
	}
	const read, parts = "read(a) read(b) read(d) read(c); ", "part(a,d) part(b,c); "
	once, many := []op.Outcome{conflicting, usual}, strings.Repeat("a ", longRun)
	play(t, []scenario{
		{"no contention", run("", "a b d c", 4, false), nil, nil, parts + "..."},
		{"a contended key", run("d", "a b d c", 4, true), nil, nil, read + parts + "..."},
		{"a conflict", run("", "a b d c", 4, true), outcomes{"part(a,d)": once, "part(b,c)": once}, nil, parts + read + parts + "..."},
		{"contended reads", run("d", "a? b? d? c?", 4, false), nil, nil, "get(a) ..."},
		{"an uncertain commit is not repeated", run("", "a b d c", 4, false),
			outcomes{"part(a,d)": {{Done: true, Intent: &op.Intent{Txn: 3}}}, "part(b,c)": {uncertain}, "abort(a)": {down}}, nil,
			parts + "abort(a); reply"},
		{"around a transaction", run("", "a b +d c", 4, true), nil, nil, read + parts + "..."},
		{"before one that cannot be a step", run("", "a b d c -a", 4, false), nil, nil, parts + "..."},
		{"such a one is left to the caller", run("", "-a +a", 0, false), nil, nil, "reply"},
		{"and so is a single one", run("", "+a", 0, false), nil, nil, "reply"},
		{"a few plain commands before it", run("", many+"+a", longRun+1, true), nil, nil, "..."},
		{"many before it", run("", many+"a +a", 1, false), nil, nil, "set(a); reply"},
		{"many behind it", run("", "+a "+many+"a +a", longRun+1, true), nil, nil, "..."},
		{"large arguments", run("", "+a +a +a"+strings.Repeat("x", joinedStepsBytesMax), 2, true), nil, nil, "..."},
	})
}

// Renewals and releases do not wait for the commit of another connection's pipeline.
func TestRenewalsPassTheQueueOfPipelines(t *testing.T) {
	play(t, []scenario{{"held up", func(s *scriptedRouter) error {
		release := make(chan struct{})
		defer close(release)
		s.c.pipelines.Run = func(batch []*contention.Item[*queuedPipeline]) {
			<-release
			batch[0].Finish(router.ErrUncertain)
		}
		go s.c.RunOps(s.ctx, new(Pipeline), opsOf("a b d c"), false)
		synctest.Wait()
		s.serve()
		s.c.Contend("a", "b", "c", "d")
		ops := []op.Op{&op.LockExtend{Name: []byte("a")}, &op.LockRelease{Name: []byte("b")}, &op.LockExtend{Name: []byte("d")}, &op.LockExtend{Name: []byte("c")}}
		return s.c.RunOps(s.ctx, new(Pipeline), ops, false)[3].Err
	}, nil, nil, "part(a,d) part(b,c); reply..."}})
}

func TestJoiningOfPipelinedCommands(t *testing.T) {
	// run checks the outcomes of a batch: + for success, ? for an uncertain one, and - for any other error.
	run := func(words string, events bool, want string) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			got, p := "", new(Pipeline)
			for ops := opsOf(words); len(ops) > 0; {
				for _, out := range s.c.RunOps(s.ctx, p, ops, events) {
					ops, got = ops[1:], got+map[[2]bool]string{{}: "+", {true}: "-", {true, true}: "?"}[[2]bool{out.Err != nil, errors.Is(out.Err, router.ErrUncertain)}]
				}
			}
			if got != want {
				s.t.Errorf("%s: the outcomes are %s, want %s", words, got, want)
			}
			return nil
		}
	}
	const parts, separate = "part(a,d) part(b,c); ", "set(a); set(b); set(d); set(c); reply"
	const applied = "reply; apply(a,d) apply(b,c) decidetxn(a); forget(a) forget(b)"
	play(t, []scenario{
		{"joined", run("a b d c", false, "++++"), nil, nil, parts + applied},
		{"writes with events", run("a b d c", true, "++++"), nil, nil, separate},
		{"few runs", run("a d b c", false, "++++"), nil, nil, "set(a); set(d); set(b); set(c); reply"},
		{"reads are no reason to join", run("a b? d c?", false, "++++"), nil, nil, "set(a); get(b); set(d); get(c); reply"},
		{"reads", run("a? b? d? c", true, "++++"), nil, nil, "get(a) get(b) get(d); set(c); reply"},
		{"a superseded read", run("a? b? d?", false, "+++"), outcomes{"get(b)": {withStatus(op.Collected), usual}}, nil, "get(a) get(b) get(d); get(b); get(d); reply"},
		{"a failed read", run("a? b? d?", false, "+++"), outcomes{"get(b)": {down, usual}}, nil, "get(a) get(b) get(d); get(b); get(d); reply"},
		{"a conflict", run("a b d c", false, "++++"), outcomes{"part(a,d)": {conflicting}, "part(b,c)": {conflicting}}, nil, parts + separate},
		{"in doubt", run("a b d c", false, "????"), outcomes{"part(a,d)": {uncertain}, "abort(a)": {down}}, nil, parts + "abort(a); reply"},
		{"a partition is down", run("a b d c", false, "+-+-"), outcomes{"part(a,d)": {conflicting}, "part(b,c)": {down}, "read(b)": {down}, "read(c)": {down}}, nil,
			parts + "read(a) read(b) read(d) read(c); set(a); set(d); reply"},
		{"a partition is down for a run", run("a b d", false, "-+-"), outcomes{"set(a)": {down}, "read(d)": {down}}, nil, "set(a); read(b) read(d); set(b); reply"},
		{"the oracle is down", run("a b d", false, "---"), outcomes{"set(a)": {down}, "now": {down}}, nil, "set(a); read(b) read(d); reply"},
		{"reads do not need it", run("a? b? d?", false, "+++"), outcomes{"now": {down}}, nil, "get(a); get(b); get(d); reply"},
		{"a suspected outage", func(s *scriptedRouter) error {
			defer s.c.outage.watch()()
			time.Sleep(outageDelay + time.Millisecond)
			return run("a b d c", false, "+-++")(s)
		}, outcomes{"read(b)": {down}}, nil, "read(a) read(b) read(d) read(c); set(a); set(d); set(c); reply"},
	})
}
