package coord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/txn/commit"
	"kahuna/txn/contention"
)

// runWords runs the words of opsOf, and words that make a command fail or unfit to share a commit. It replies with the
// first word.
func runWords(d Doer, command string) (reply []byte, err error) {
	words := strings.Fields(command)
	reply = []byte(words[0])
	for _, word := range words {
		switch word {
		case "!fail":
			return reply, errScript
		case "!slow":
			time.Sleep(2 * stepsTime)
		case "!declines":
			return nil, errScript
		case "!verbose":
			reply = make([]byte, messageRepliesBytesMax*2/3)
		case "!large":
			err = oneByOne(&op.Set{Key: []byte("d"), Value: make([]byte, stepBytesMax)})(d)
		case "!lock":
			err = oneByOne(&op.LockInfo{Name: []byte("d")})(d)
		case "!reads":
			for i := 0; i < stepRequestsMax && err == nil; i++ {
				err = oneByOne(opsOf(fmt.Sprint("{b}:", i, "?"))...)(d)
			}
		case "!held":
			err = oneByOne(&op.LockHeld{Name: []byte("d"), Token: 1})(d)
		case "!scan":
			err = oneByOne(&op.Scan{Space: op.SpaceKey, Limit: 1})(d)
		case "!timestamp":
			err = oneByOne(&op.Set{Key: []byte("a"), Cond: op.IfTimestamp})(d)
		default:
			err = oneByOne(opsOf(word)...)(d)
		}
		if err != nil {
			return nil, err
		}
	}
	return reply, nil
}

// serve lets the coordinator commit its own messages.
func (s *scriptedRouter) serve() {
	s.c.sharing.execute.Store(new(Executor(func(_ context.Context, command []byte) func(Doer) ([]byte, error) {
		if string(command) == "!unknown" {
			return nil
		}
		return func(d Doer) ([]byte, error) { return runWords(d, string(command)) }
	})))
}

// memberOf returns a member whose steps are separated by commas.
func memberOf(steps string) *member {
	m := &member{}
	for step := range strings.SplitSeq(steps, ",") {
		m.steps = codec.AppendBytes(m.steps, step)
	}
	return m
}

// members runs a message and checks the reply of each member: that of its steps, "alone" or "again".
func members(want string, all ...string) func(*scriptedRouter) error {
	return func(s *scriptedRouter) error {
		s.serve()
		m := &message{}
		for _, steps := range all {
			m.members = append(m.members, memberOf(steps))
		}
		err := s.c.sharing.enqueue(s.ctx, m)
		var got []string
		for _, b := range m.members {
			switch {
			case b.reply.state == memberAgain:
				got = append(got, "again")
			case len(b.reply.replies) == 0:
				got = append(got, "alone")
			default:
				got = append(got, strings.ReplaceAll(fmt.Sprintf("%.1s", decodeList(b.reply.replies)), "\x00", "0"))
			}
		}
		if strings.Join(got, " ") != want {
			s.t.Errorf("%q: the replies are %q, want %q", all, got, want)
		}
		return err
	}
}

// A member that fails or cannot share the commit leaves no write in it.
func TestMembersAreIndependent(t *testing.T) {
	const onlyA = "read(a); read(b); part(a); " + appliedA
	play(t, []scenario{
		{"two", members("[a] [b]", "a", "b"), nil, nil, "read(a); read(b); part(a) part(b); " + appliedAB},
		{"one fails, and its read counts", members("[a] [b]", "a", "b !fail"), nil, nil,
			"read(a); read(b); pending(a); validate(b); commitrecord(a); reply; apply(a); forget(a)"},
		{"one declines", members("[a] alone", "a", "b !declines"), nil, nil, onlyA},
		{"one is unknown", members("alone [a]", "!unknown", "a"), nil, nil, "read(a); part(a); " + appliedA},
		{"one uses a lock", members("[a] alone", "a", "b !lock"), nil, nil, onlyA},
		{"one sends too many reads", members("[a] alone", "a", "b !reads"), nil, nil, "read(a); read(b); read({b}); part(a); " + appliedA},
		{"one scans", members("[a] alone", "a", "b !scan"), nil, nil, onlyA},
		{"one needs a timestamp", members("[a] alone", "a", "b !timestamp"), nil, nil, onlyA},
		{"the first may need one", members("[a]", "a !timestamp"), nil, nil, "read(a); part(a); " + appliedA},
		{"one is large", members("[a] alone", "a", "!large"), nil, nil, "read(a); read(d); part(a); " + appliedA},
		{"one cannot read", members("[a] alone", "a", "b"), outcomes{"read(b)": {down}}, nil, onlyA},
		{"a pipeline ends at such a step", members("[a]", "a,b !declines,c"), nil, nil, onlyA},
		{"the replies of a pipeline are too long", members("[0]", "a !verbose,b !verbose"), nil, nil, onlyA},
		{"there is no room for replies", members("[0] again", "a !verbose", "b"), nil, nil, "read(a); part(a); " + appliedA},
		{"one is slow", members("[a] again", "a !slow", "b"), nil, nil, "read(a); part(a); " + appliedA},
		{"a step is slow", members("[a]", "a !slow,b"), nil, nil, "read(a); part(a); " + appliedA},
		{"one is slow and declines", members("alone again", "!slow !declines", "b"), nil, nil, "reply"},
	})
}

// sharedJob runs a command that may share a commit, and notes where it has run.
func sharedJob(declared, command string) func(*scriptedRouter) error {
	return func(s *scriptedRouter) error {
		out, err := s.c.Run(s.ctx, &Job{Keys: keysOf(strings.Fields(declared)...), Encode: func() []byte { return []byte(command) }, Run: func(d Doer) error {
			if _, err := runWords(d, strings.TrimSuffix(command, " !declines")); err != nil {
				return fmt.Errorf("a wrapped error: %v", err)
			}
			return nil
		}})
		if out.Reply != nil {
			s.Note("shared")
		}
		return err
	}
}

func TestJobsThatShare(t *testing.T) {
	contended := func(run func(*scriptedRouter) error) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			s.serve()
			s.c.Contend("a")
			return run(s)
		}
	}
	described := func(j Job, encoded []byte) func(*scriptedRouter) error {
		j.Encode = func() []byte { return encoded }
		return contended(func(s *scriptedRouter) error { return s.runJob(&j) })
	}
	const shared, alone = "read(a); part(a); shared; " + appliedA, "read(a); keylatch(a); read(a); part(a); " + appliedA
	play(t, []scenario{
		{"a declared key", contended(sharedJob("a", "a")), nil, nil, shared},
		{"an undeclared key", contended(sharedJob("", "a")), nil, nil, shared},
		{"another key", contended(sharedJob("d", "d")), nil, nil, "read(d); part(d); reply; apply(d) decidetxn(d); forget(d)"},
		{"declined", contended(sharedJob("a", "a !declines")), nil, nil, alone},
		{"refused", contended(sharedJob("a", "a")), outcomes{"part(a)": {down, usual}}, nil, "read(a); part(a); " + shared},
		{"refused each time", contended(sharedJob("a", "a")), outcomes{"part(a)": {down, down, down, down, usual}}, nil,
			strings.Repeat("read(a); part(a); ", shareAttempts) + alone},
		{"unavailable", contended(sharedJob("a b", "a b")), outcomes{"read(b)": {down}}, router.ErrClusterDown,
			"read(a) read(b); reply"},
		{"in doubt", contended(sharedJob("a", "a")), outcomes{"part(a)": {uncertain}, "abort(a)": {down}}, commit.ErrInDoubt, "read(a); part(a); abort(a); reply"},
		{"no description", described(Job{Ops: opsOf("a")}, nil), nil, nil, "multi(a); reply"},
		{"a large description", described(Job{Ops: opsOf("a")}, make([]byte, batchBytesMax+1)), nil, nil, "multi(a); reply"},
		{"only reads", described(Job{Ops: opsOf("a?")}, []byte("a")), nil, nil, "multi(a); reply"},
		{"a watch", described(Job{Ops: opsOf("a"), Watches: []op.ReadVersion{{Name: namesOf("a")[0]}}}, []byte("a")), nil, nil, "multi(a); reply"},
		{"no Executor", func(s *scriptedRouter) error {
			s.c.Contend("a")
			return sharedJob("a", "a")(s)
		}, nil, nil, "read(a); part(a); " + appliedA},
		{"known operations meet another commit", func(s *scriptedRouter) error {
			s.serve()
			s.c.exclusive.add(keysOf("b"), 1)
			defer s.c.exclusive.add(keysOf("b"), -1)
			return s.runJob(&Job{Ops: opsOf("a b"), Encode: func() []byte { return []byte("a b") }})
		}, nil, nil, "read(a) read(b); part(a) part(b); " + appliedAB},
	})
}

// Only the members of a commit share its uncertainty.
func TestUncertainCommitSparesOtherMembers(t *testing.T) {
	play(t, []scenario{{"in doubt", func(s *scriptedRouter) error {
		s.serve()
		errs := make([]error, 3)
		queue := contention.Queue[*member]{Run: s.c.sharing.send, WeightMax: 3, Go: s.c.running.Go}
		var all sync.WaitGroup
		for i, steps := range []string{"!slow", "!declines", "a"} {
			all.Go(func() {
				errs[i] = queue.Do(s.ctx, &contention.Item[*member]{Value: memberOf(steps), Keys: keysOf("a")})
			})
			time.Sleep(time.Millisecond)
		}
		all.Wait()
		if errs[0] != nil || errors.Is(errs[1], router.ErrUncertain) {
			s.t.Errorf("the members outside the commit end with %v", errs[:2])
		}
		return errs[2]
	}, outcomes{"part(a)": {uncertain}, "abort(a)": {down}}, commit.ErrInDoubt, "read(a); part(a); abort(a); reply"}})
}

func TestOutcomesOfAReceivedMessage(t *testing.T) {
	r := receipt{key: []byte("d"), until: op.Timestamp(1 << 20).Add(receiptLifetime.Milliseconds()), request: op.RequestID{Seq: 2}}
	receive := func(m message) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			s.serve()
			res, err := s.c.sharing.receive(s.ctx, r.request, codec.Append(nil, &m))
			if res.Status == op.Conflict {
				return ErrContended
			}
			if err == nil && !res.Done {
				return errNotDone
			}
			return err
		}
	}
	cancel := with(retrying, func(s *scriptedRouter) error {
		res, err := s.c.cancelReceipt(s.ctx, r)
		if err == nil && !res.Done {
			return errNotDone
		}
		return err
	})
	ofSeq := func(seq byte) outcomes { return outcomes{"read(d)": {stored(5, string([]byte{7: seq, 8: 'r'}))}} }
	b := []*member{memberOf("b")}
	valid, old := receive(message{receipt: r, members: b}), receipt{key: r.key, until: 1 << 20}
	const parts, applied = "read(d); read(b); part(d) part(b); ", "reply; apply(d) apply(b) decidetxn(d); forget(d) forget(b)"
	const barring = "reply; apply(d) decidetxn(d); forget(d)"
	play(t, []scenario{
		{"committed", valid, nil, nil, parts + applied},
		{"after an earlier message", valid, ofSeq(1), nil, parts + applied},
		{"repeated", valid, ofSeq(2), partition.ErrUncertain, "read(d); reply"},
		{"after a later message", valid, ofSeq(3), partition.ErrUncertain, "read(d); reply"},
		{"expired", receive(message{receipt: old, members: b}), nil, errNotDone, "read(d); reply"},
		{"no receipt", receive(message{members: b}), nil, errNotDone, "reply"},
		{"an unreadable receipt", valid, outcomes{"read(d)": {down}}, ErrContended, "read(d); reply"},
		{"in doubt", valid, outcomes{"part(b)": {uncertain}, "abort(d)": {down}}, partition.ErrUncertain, parts + "abort(d); reply"},
		{"a conflict makes no key contended", func(s *scriptedRouter) error {
			err := valid(s)
			if s.c.contended.Active() {
				s.t.Errorf("the contended keys are %s", s.c.contended.Among(keysOf("b", "d")))
			}
			return err
		}, outcomes{"part(b)": {conflicting}, "part(d)": {conflicting}}, ErrContended, parts + "reply"},
		{"cancelled", cancel, nil, errNotDone, "read(d); part(d); " + barring},
		{"cancelled too late", cancel, ofSeq(2), nil, "read(d); reply"},
		{"cancelled at the second attempt", cancel, outcomes{"part(d)": {down, usual}}, errNotDone, "read(d); part(d); read(d); part(d); " + barring},
		{"not cancelled", cancel, outcomes{"read(d)": {down}}, partition.ErrUncertain, "read(d); reply"},
	})
}

func TestOutcomesOfPipelinedSteps(t *testing.T) {
	run := func(commands string, events bool, want ...int) func(*scriptedRouter) error {
		return func(s *scriptedRouter) (err error) {
			var steps []Step
			for command := range strings.SplitSeq(commands, ",") {
				steps = append(steps, Step{Keys: keysOf(command[:1]), Run: func(d Doer) ([]byte, error) { return runWords(d, command) }})
			}
			var got []int
			for p := new(Pipeline); len(got) < len(want) && err == nil; {
				var replies [][]byte
				replies, err = s.c.RunSteps(s.ctx, p, steps, events)
				got = append(got, len(replies))
			}
			if !slices.Equal(got, want) {
				s.t.Errorf("%s: %d steps have run, want %d", commands, got, want)
			}
			return err
		}
	}
	const read, parts = "read(a) read(b) read(d) read(c); ", "part(a,d) part(b,c); "
	play(t, []scenario{
		{"all", run("a,b,d,c", false, 4), nil, nil, read + parts + "reply; apply(a,d) apply(b,c) decidetxn(a); forget(a) forget(b)"},
		{"few runs", run("a,b", false, 0), nil, nil, "reply"},
		{"writes with events", run("a,b,d,c", true, 0), nil, nil, read + "reply"},
		{"writes with events need the leader", run("a,d", true, 0), nil, nil, "read(a) read(d); reply"},
		{"the first runs alone", run("a !declines,b,d,c", false, 0), nil, nil, read + "reply"},
		{"the second runs alone", run("a,b !declines,d,c", false, 1), nil, nil, read + "part(a); " + appliedA},
		{"a read in advance has failed", run("a,b,d,c", false, 1), outcomes{"read(b)": {down, usual}}, nil, read + "part(a); " + appliedA},
		{"a failure separates the batch", run("a,a,a,a", false, 0, 0), outcomes{"part(a)": {down}}, nil, "read(a); part(a); read(a); reply"},
		{"an unavailable key fails its transactions", run("a,a,a,a", false, 1), outcomes{"read(a)": {down}}, router.ErrClusterDown, "read(a); reply"},
		{"in doubt", run("a,b,d,c", false, 4), outcomes{"part(a,d)": {uncertain}, "abort(a)": {down}}, commit.ErrInDoubt, read + parts + "abort(a); reply"},
	})
}

// The expiry of a hold can be late, so a step compares the time of the hold itself. The router finds the hold at any time.
func TestStepUnderAHoldThatRunsOut(t *testing.T) {
	run := func(ttlMilli int64, want string) func(*scriptedRouter) error {
		return func(s *scriptedRouter) error {
			now, _ := s.Now(s.ctx, 1)
			lock, granting := op.Lock([]byte("d")), s.c.newTx(now, time.Now())
			granting.set.add(lock, &op.Outcome{})
			_, _ = fsm.RunOn(view{t: granting, now: 1}, &op.LockAcquire{Name: lock.Key, Owner: lock.Key, TTLMilli: 1})
			_, _ = fsm.RunOn(view{t: granting, now: now}, &op.LockExtend{Name: lock.Key, Owner: lock.Key, TTLMilli: ttlMilli})
			s.Set("read(d)", stored(5, string(granting.set.find(lock).next.Value)))
			return members(want, "!held a")(s)
		}
	}
	play(t, []scenario{
		{"long after the commit", run(1000, "[!]"), nil, nil, "read(d); read(a); pending(a); validate(d); commitrecord(a); reply..."},
		{"before the commit", run(3, "[!]"), nil, ErrContended, "read(d); read(a); pending(a); reply..."},
		{"before the step", run(1, "alone"), nil, nil, "read(d); reply"},
	})
}
