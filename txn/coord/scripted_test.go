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
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// scriptedRouter is a Router without a cluster. It records each call, and applies every operation unless the test
// has given it another outcome. The keys a and d are in one partition, and b and c in another.
type scriptedRouter struct {
	t       *testing.T
	c       *Coordinator
	ctx     context.Context
	state   placement.State
	version *clusterversion.Tracker

	mu       sync.Mutex
	last     op.Timestamp
	outcomes outcomes
	trace    []string
	sent     []op.Op
}

// outcomes has the outcomes of the next operations with a description, or of the next requests for "now". The last
// one repeats. usual stands for the outcome without a fault.
type outcomes map[string][]op.Outcome

var (
	usual       = op.Outcome{Err: errors.New("the usual outcome")}
	uncertain   = op.Outcome{Err: router.ErrUncertain}
	down        = op.Outcome{Err: router.ErrClusterDown}
	split       = op.Outcome{Err: router.ErrParted}
	conflicting = withStatus(op.Conflict)
)

func withStatus(s op.Status) op.Outcome { return op.Outcome{Result: op.Result{Status: s}} }

func withRecord(s op.TxnState) op.Outcome {
	return op.Outcome{Result: op.Result{Done: true, Found: true, Txn: &s}}
}

// stored is the outcome of a read that finds a string.
func stored(at op.Timestamp, value string) op.Outcome {
	res := op.Result{Found: true, TS: at, Rev: 1, Value: []byte(value)}
	res.SetKey(op.KeyResult{Type: op.TypeString})
	return op.Outcome{Result: res}
}

func namesOf(keys ...string) []op.Name { return keyNames(keysOf(keys...)) }

func keysOf(keys ...string) (all [][]byte) {
	for _, key := range keys {
		all = append(all, []byte(key))
	}
	return all
}

// opsOf returns a Set for each word, or a Get if it ends with a question mark.
func opsOf(words string) (ops []op.Op) {
	for word := range strings.FieldsSeq(words) {
		if key, read := strings.CutSuffix(word, "?"); read {
			ops = append(ops, &op.Get{Key: []byte(key)})
		} else {
			ops = append(ops, &op.Set{Key: []byte(key), Value: []byte("v")})
		}
	}
	return ops
}

// describe returns a verb for an operation, followed by its keys.
func describe(o op.Op) string {
	verb, names := strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", o), "*op.")), []op.Name{o.Target()}
	if since, ok := o.(*op.PrewriteSince); ok {
		return describe(&since.Prewrite)
	}
	switch o := o.(type) {
	case *op.Version:
		verb = "read"
	case *op.Prewrite:
		names = intentTargets(o)
		verb = map[bool]string{true: "pending", false: verb}[o.AtPrimary]
		verb = map[bool]string{true: "part", false: verb}[o.Part != nil]
	case *op.Prepare:
		names = commandTargets(o)
		verb = map[bool]string{true: "part", false: verb}[o.Part != nil]
	case *op.PushTxn:
		verb = map[bool]string{true: "abort", false: "push"}[o.Abort]
	case *op.Resolve:
		verb, names = map[bool]string{true: "apply", false: "undo"}[o.Committed], o.Names
	case *op.ValidateReads:
		verb, names = "validate", nil
		for _, r := range o.Reads {
			names = append(names, r.Name)
		}
	case *op.DeleteRecord:
		verb = "forget"
	}
	var keys []string
	for _, n := range names {
		key, _, _ := strings.Cut(string(n.Key), ":")
		keys = append(keys, map[bool]string{true: "txn", false: key}[n.Space == op.SpaceTxn])
	}
	return verb + "(" + strings.Join(slices.Compact(keys), ",") + ")"
}

func commandTargets(o *op.Prepare) []op.Name {
	return targets(slices.DeleteFunc(slices.Clone(o.Ops), func(o op.Op) bool { return o.Kind() == op.KindPipeline }))
}

// usualResult returns the result of an operation that succeeds, or that reads a missing name.
func usualResult(o op.Op, now op.Timestamp) op.Result {
	res := op.Result{Done: true, TS: now}
	part := func(p *op.Part) *op.TxnState {
		return &op.TxnState{At: now, Names: intentTargets(o), Anchors: cmp.Or(p, new(op.Part)).Anchors}
	}
	switch o := o.(type) {
	case *op.Version, *op.Get, *op.TxnRead, *op.LockQueue:
		return op.Result{}
	case *op.PrewriteSince:
		return usualResult(&o.Prewrite, now)
	case *op.Prewrite:
		if o.Part != nil {
			res.Txn = part(o.Part)
		}
	case *op.Prepare:
		res.Txn, res.Sub = part(o.Part), slices.Repeat([]op.Result{res}, len(o.Ops))
		res.Txn.Names = commandTargets(o)
	case *op.Multi:
		res.Sub = slices.Repeat([]op.Result{res}, len(o.Ops))
	case *op.PushTxn:
		res.Txn = &op.TxnState{Status: op.TxnAborted}
	case *op.FindIntents:
		res.Txn = &op.TxnState{}
	}
	return res
}

// next returns the next outcome for a description, and a timestamp. The caller holds s.mu.
func (s *scriptedRouter) next(description string) (op.Outcome, op.Timestamp) {
	s.last = max(s.last+1024, op.Timestamp(1<<20).Add(time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Milliseconds()))
	list := s.outcomes[description]
	if len(list) == 0 {
		return usual, s.last
	}
	s.outcomes[description] = list[min(1, len(list)-1):]
	return list[0], s.last
}

// call takes a millisecond, so that the trace shows what a reply waits for. The trace omits the sequences that
// are read in advance, and the renewals and releases of latches.
func (s *scriptedRouter) call(prefix string, ops []op.Op) []op.Outcome {
	time.Sleep(time.Millisecond)
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []string
	out := make([]op.Outcome, len(ops))
	for i, o := range ops {
		latch, _ := o.(*op.KeyLatch)
		if o.Target().Space == op.SpaceSeq || latch != nil && latch.Act != op.LatchAcquire {
			continue
		}
		all, s.sent = append(all, describe(o)), append(s.sent, o)
		outcome, now := s.next(describe(o))
		if outcome.Err == usual.Err {
			outcome = op.Outcome{Result: usualResult(o, now)}
		}
		out[i] = outcome
	}
	if len(all) > 0 {
		s.trace = append(s.trace, prefix+strings.Join(slices.Compact(all), " "))
	}
	return out
}

// Do marks the intents that may wait for others.
func (s *scriptedRouter) Do(_ context.Context, ops []op.Op) []op.Outcome {
	return s.call(map[bool]string{true: "waiting "}[len(ops) > 0 && ops[0].Kind() == op.KindPrepare], ops)
}

func (s *scriptedRouter) DoFirstRun(_ context.Context, ops []op.Op, _ []op.Outcome) []op.Outcome {
	return s.call("", ops[:1])
}

func (s *scriptedRouter) Try(_ context.Context, ops []op.Op) []op.Outcome { return s.call("", ops) }

func (s *scriptedRouter) ReadAt(_ context.Context, at op.Timestamp, ops []op.Op, _ bool) []op.Outcome {
	return s.call(map[bool]string{true: "latest "}[at == mvcc.Latest], ops)
}

func (s *scriptedRouter) Now(context.Context, int) (op.Timestamp, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	out, now := s.next("now")
	if out.Err == usual.Err {
		return now, nil
	}
	return out.TS, out.Err
}

func (s *scriptedRouter) Partition(n op.Name) uint32       { return s.state.Find(n.Key).ID }
func (s *scriptedRouter) State() *placement.State          { return &s.state }
func (s *scriptedRouter) Version() *clusterversion.Tracker { return s.version }

// set changes the outcomes for a description.
func (s *scriptedRouter) set(description string, out ...op.Outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outcomes[description] = out
}

func (s *scriptedRouter) note(what string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trace = append(s.trace, what)
}

// scenario is a call of a Coordinator on a scriptedRouter, with the error that it returns and the calls that it makes.
// In the trace, "reply" marks its return, and a call that is repeated at once appears once. A trace that ends with
// three dots leaves the later calls open.
type scenario struct {
	name     string
	run      func(s *scriptedRouter) error
	outcomes outcomes
	err      error
	trace    string
}

// play runs scenarios on coordinators that do not retry conflicts.
func play(t *testing.T, scenarios []scenario) {
	for _, sc := range scenarios {
		bubble := func(t *testing.T) {
			middle, o := op.Position{Slot: 8192}, DefaultOptions()
			o.Retry = -1
			s := &scriptedRouter{t: t, ctx: t.Context(), version: clusterversion.New(op.Newest), outcomes: outcomes{},
				state: placement.State{Ranges: []placement.Range{{ID: 1, To: middle}, {ID: 2, From: middle}}}}
			for description, out := range sc.outcomes {
				s.set(description, out...)
			}
			s.c = New(s, o)
			err := sc.run(s)
			s.note("reply")
			time.Sleep(3 * resolveTimeout)
			s.c.Close()
			if !errors.Is(err, sc.err) || errors.Is(err, router.ErrUncertain) != errors.Is(sc.err, router.ErrUncertain) {
				t.Errorf("got the error %v, want %v", err, sc.err)
			}
			got := strings.Join(slices.Compact(s.trace), "; ")
			if start, open := strings.CutSuffix(sc.trace, "..."); got != sc.trace && !(open && strings.HasPrefix(got, start)) {
				t.Errorf("the calls are\n%.600s\nand not\n%s", got, sc.trace)
			}
			if len(s.c.exclusive.counts)+len(s.c.latched.counts) > 0 {
				t.Errorf("the keys %v and %v are still counted", s.c.exclusive.counts, s.c.latched.counts)
			}
		}
		t.Run(sc.name, func(t *testing.T) { synctest.Test(t, bubble) })
	}
}

var errNotDone = errors.New("the job is not done")

func (s *scriptedRouter) runJob(j *Job) error {
	out, err := s.c.Run(s.ctx, j)
	if err == nil && !out.Done {
		return errNotDone
	}
	if err != nil && out.Done {
		s.t.Errorf("the job is done, with the error %v", err)
	}
	return err
}

// exec runs the known operations of opsOf.
func exec(words string) func(*scriptedRouter) error {
	return func(s *scriptedRouter) error { return s.runJob(&Job{Ops: opsOf(words)}) }
}

// oneByOne returns the function that runs operations one by one.
func oneByOne(ops ...op.Op) func(Doer) error {
	return func(tx Doer) error {
		for _, o := range ops {
			if err := tx.Do(context.Background(), []op.Op{o})[0].Err; err != nil {
				return err
			}
		}
		return nil
	}
}

// script runs the operations of opsOf as a function that declares some keys.
func script(declared, words string) func(*scriptedRouter) error {
	return func(s *scriptedRouter) error {
		return s.runJob(&Job{Keys: keysOf(strings.Fields(declared)...), Run: oneByOne(opsOf(words)...)})
	}
}

// with changes the options before it calls run.
func with(change func(*Options), run func(*scriptedRouter) error) func(*scriptedRouter) error {
	return func(s *scriptedRouter) error {
		change(&s.c.o)
		return run(s)
	}
}

func retrying(o *Options)  { o.Retry = time.Second }
func twoPhases(o *Options) { o.Direct = false }
