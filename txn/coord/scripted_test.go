package coord

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/upgrade/clusterversion"
	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/txn/commit/committest"
)

// scriptedRouter is a Coordinator on a committest.Router.
type scriptedRouter struct {
	*committest.Router
	t       *testing.T
	c       *Coordinator
	ctx     context.Context
	version *clusterversion.Tracker
	facts   guard.Facts
}

func (s *scriptedRouter) DoFirstRun(ctx context.Context, ops []op.Op, _ []op.Outcome) []op.Outcome {
	return s.Try(ctx, ops[:1])
}

func (s *scriptedRouter) Version() *clusterversion.Tracker { return s.version }

func (s *scriptedRouter) Facts() *guard.Facts { return &s.facts }

type outcomes = committest.Outcomes

var (
	usual, uncertain, down, split = committest.Usual, committest.Uncertain, committest.Down, committest.Split
	conflicting, committedRecord  = committest.Conflicting, committest.CommittedRecord
	withStatus, withRecord        = committest.WithStatus, committest.WithRecord
	namesOf, opsOf                = committest.Names, committest.Ops
)

// stored is the outcome of a read that finds a string.
func stored(at op.Timestamp, value string) op.Outcome {
	res := op.Result{Found: true, TS: at, Rev: 1, Value: []byte(value)}
	res.SetKey(op.KeyResult{Type: op.TypeString})
	return op.Outcome{Result: res}
}

func keysOf(keys ...string) (all [][]byte) {
	for _, key := range keys {
		all = append(all, []byte(key))
	}
	return all
}

// scenario is a call of a Coordinator on a scriptedRouter, with the error that it returns and the calls that it makes.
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
			o := DefaultOptions()
			o.Retry = -1
			s := &scriptedRouter{Router: committest.NewRouter(sc.outcomes), t: t, ctx: t.Context(), version: clusterversion.New(op.Newest)}
			s.c = New(s, o)
			s.Check(t, sc.run(s), sc.err, sc.trace)
			s.c.Close()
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

func (*scriptedRouter) WritersWait() bool { return false }

func (*scriptedRouter) Turns() router.Turns { return router.Turns{} }
