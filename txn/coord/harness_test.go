package coord_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/node"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// hookedRouter is a Router with hooks that observe, delay or fail a call, or drop its response.
type hookedRouter struct {
	*router.Router
	mu     sync.Mutex
	before func(phase string, ops []op.Op) error
	after  func(phase string, ops []op.Op) error
	down   atomic.Uint32 // a partition that does not respond, or 0
}

// phaseOf returns the protocol phase that a call belongs to.
func phaseOf(ops []op.Op) string {
	if len(ops) == 0 {
		return "run"
	}
	switch o := ops[0].(type) {
	case *op.Prewrite, *op.PrewriteSince:
		return "prewrite"
	case *op.Prepare:
		return "prepare"
	case *op.CommitMulti:
		return "commit"
	case *op.ValidateReads, *op.ValidateReadsSince:
		return "check"
	case *op.PessimisticLock:
		return []string{"lock", "confirm", "release", "renew"}[o.Act]
	case *op.CommitRecord, *op.DecideTxn:
		return "decide"
	case *op.PushTxn:
		return "push"
	case *op.Resolve:
		return "resolve"
	case *op.DeleteRecord:
		return "forget"
	}
	return "run"
}

func (s *hookedRouter) current() (before, after func(string, []op.Op) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.before, s.after
}

// set sets the hooks; nil for none.
func (s *hookedRouter) set(before, after func(string, []op.Op) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.before, s.after = before, after
}

// once runs f before the first call of a phase.
func (s *hookedRouter) once(phase string, f func() error) {
	done := false
	s.set(func(at string, _ []op.Op) error {
		if at != phase || done {
			return nil
		}
		done = true
		return f()
	}, nil)
}

func failed(ops []op.Op, err error) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	for i := range out {
		out[i].Err = err
	}
	return out
}

func (s *hookedRouter) call(phase string, ops []op.Op, run func() []op.Outcome) []op.Outcome {
	before, after := s.current()
	if before != nil {
		if err := before(phase, ops); err != nil {
			return failed(ops, err)
		}
	}
	out := run()
	if after != nil {
		if err := after(phase, ops); err != nil {
			return failed(ops, err)
		}
	}
	return out
}

// route calls run with the operations whose partitions respond. The others fail after the timeout of a Router.
func (s *hookedRouter) route(ctx context.Context, ops []op.Op, run func(context.Context, []op.Op) []op.Outcome) []op.Outcome {
	return s.call(phaseOf(ops), ops, func() []op.Outcome {
		down := s.down.Load()
		isDown := func(o op.Op) bool { return s.Partition(o.Target()) == down }
		if down == 0 || !slices.ContainsFunc(ops, isDown) {
			return run(ctx, ops)
		}
		out := failed(ops, router.ErrClusterDown)
		for i, o := range ops {
			if !isDown(o) {
				out[i] = run(ctx, ops[i:i+1])[0]
			}
		}
		clock.Pause(ctx, 5*time.Second)
		return out
	})
}

func (s *hookedRouter) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	return s.route(ctx, ops, s.Router.Do)
}

func (s *hookedRouter) Try(ctx context.Context, ops []op.Op) []op.Outcome {
	return s.route(ctx, ops, s.Router.Try)
}

func (s *hookedRouter) ReadAt(ctx context.Context, at op.Timestamp, ops []op.Op, wait bool) []op.Outcome {
	return s.route(ctx, ops, func(ctx context.Context, ops []op.Op) []op.Outcome { return s.Router.ReadAt(ctx, at, ops, wait) })
}

func (s *hookedRouter) Now(ctx context.Context, n int) (ts op.Timestamp, err error) {
	out := s.call("now", []op.Op{&op.Get{}}, func() []op.Outcome {
		ts, err = s.Router.Now(ctx, n)
		return make([]op.Outcome, 1)
	})
	return ts, errors.Join(err, out[0].Err)
}

// world is a node with two coordinators. The one under test uses a hookedRouter.
type world struct {
	t     *testing.T
	n     *node.Node
	hooks *hookedRouter
	c     *coord.Coordinator
	other *coord.Coordinator
	keys  []string // in distinct partitions where possible
}

// options returns a server's options without retries, so that the test controls every attempt.
func options() coord.Options {
	o := coord.DefaultOptions()
	o.Retry = -time.Millisecond
	return o
}

// scripted runs a script with 4 and 16 partitions, and checks that nothing is left behind.
func scripted(t *testing.T, script func(w *world)) {
	t.Helper()
	scriptedOn(t, []int{4, 16}, script)
}

// scriptedOn is scripted with the given partition counts. The quick suite uses only the first.
func scriptedOn(t *testing.T, numbers []int, script func(w *world)) {
	t.Helper()
	for _, partitions := range longtest.Pick(numbers[:1], numbers) {
		t.Run(fmt.Sprint(partitions, " partitions"), func(t *testing.T) {
			dir := disktest.Dir(t)
			synctest.Test(t, func(t *testing.T) {
				n := clustertest.Open(t, clustertest.Config(dir, partitions))
				defer clustertest.Close(t, n)
				w := newWorld(t, n)
				defer w.other.Close()
				defer func() { w.c.Close() }()
				script(w)
				w.hooks.set(nil, nil)
				clustertest.AwaitIdle(t, n)
			})
		})
	}
}

func newWorld(t *testing.T, n *node.Node) *world {
	w := &world{t: t, n: n, hooks: &hookedRouter{Router: n.Router()}}
	w.c = coord.New(w.hooks, options())
	o := options()
	o.Abandoned = n.GC().AbandonedTransactions
	w.other = coord.New(n.Router(), o)
	for i := 0; len(w.keys) < 4; i++ {
		k := fmt.Sprint("key", i)
		if n.Router().Partition(op.Key([]byte(k))) == uint32(len(w.keys)+1) {
			w.keys = append(w.keys, k)
		}
	}
	return w
}

// reconfigure replaces the coordinator under test.
func (w *world) reconfigure(change func(*coord.Options)) {
	o := options()
	change(&o)
	w.c.Close()
	w.c = coord.New(w.hooks, o)
}

// twoPhase makes the coordinator under test commit every snapshot transaction in two phases.
func (w *world) twoPhase() { w.reconfigure(func(o *coord.Options) { o.Direct = false }) }

// primaryLast makes its direct commits run the primary's part last.
func (w *world) primaryLast() { w.c.ShareFirstWrites(w.keys...) }

func set(key, value string) op.Op { return &op.Set{Key: []byte(key), Value: []byte(value)} }
func get(key string) op.Op        { return &op.Get{Key: []byte(key)} }

// transact runs operations as one snapshot transaction.
func transact(c *coord.Coordinator, ops ...op.Op) ([]op.Outcome, error) {
	var out []op.Outcome
	_, err := c.Transact(context.Background(), nil, func(tx coord.Doer) error {
		out = tx.Do(context.Background(), ops)
		for i := range out {
			if out[i].Err != nil {
				return out[i].Err
			}
		}
		return nil
	})
	return out, err
}

// must runs operations outside the transaction under test.
func (w *world) must(ops ...op.Op) []op.Outcome {
	w.t.Helper()
	out := w.n.Router().Do(context.Background(), ops)
	for i := range out {
		if out[i].Err != nil {
			w.t.Fatalf("%T: %v", ops[i], out[i].Err)
		}
	}
	return out
}

// commit runs another transaction, which has to commit.
func (w *world) commit(ops ...op.Op) []op.Outcome {
	w.t.Helper()
	out, err := transact(w.other, ops...)
	if err != nil {
		w.t.Fatalf("the other transaction: %v", err)
	}
	return out
}

// begun starts another transaction and runs its operations. finish commits it.
func (w *world) begun(ops ...op.Op) (finish func() error) {
	w.t.Helper()
	ran, on, end := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := w.other.Transact(context.Background(), nil, func(tx coord.Doer) error {
			out := tx.Do(context.Background(), ops)
			close(ran)
			<-on
			return out[len(out)-1].Err
		})
		end <- err
	}()
	<-ran
	return func() error { close(on); return <-end }
}

// conflict runs the transaction under test, which must conflict.
func (w *world) conflict(ops ...op.Op) {
	w.t.Helper()
	if _, err := transact(w.c, ops...); !errors.Is(err, coord.ErrConflict) {
		w.t.Errorf("the transaction ends with %v, want a conflict", err)
	}
}

// values reads keys, and returns "-" for an absent one.
func (w *world) values(keys ...string) (all []string) {
	w.t.Helper()
	for _, k := range keys {
		all = append(all, text(w.must(get(k))[0]))
	}
	return all
}

func text(o op.Outcome) string {
	if !o.Found {
		return "-"
	}
	return string(o.Value)
}

func (w *world) want(got []string, want ...string) {
	w.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		w.t.Errorf("got %v, want %v", got, want)
	}
}
