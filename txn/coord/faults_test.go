package coord_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/base/testutil/disktest"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/cluster/clustertest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

// fault is a failure injected at one phase of a transaction.
type fault struct {
	name  string
	after bool  // the phase takes effect first
	err   error // returned to the caller
	dead  bool  // the coordinator stops
}

var errDead = fmt.Errorf("%w: the coordinator is dead", router.ErrClusterDown)

var faults = []fault{
	{name: "refused", err: fmt.Errorf("%w: injected", router.ErrTryAgain)},
	{name: "no quorum", err: fmt.Errorf("%w: injected", router.ErrClusterDown)},
	{name: "uncertain, not done", err: fmt.Errorf("%w: injected", router.ErrUncertain)},
	{name: "uncertain, done", err: fmt.Errorf("%w: injected", router.ErrUncertain), after: true},
	{name: "died before", err: errDead, dead: true},
	{name: "died after", err: errDead, dead: true, after: true},
}

// ways lists the ways to run the transaction. start is 0 if it has no status.
var ways = []struct {
	name string
	// commit is the phase that commits the transaction, and push follows if pushAfter is uncertain.
	commit, pushAfter string
	run               func(w *world, c *coord.Coordinator) (start op.Timestamp, err error)
}{
	{"EXEC", "prepare", "prepare", (*world).exec},
	{"EXEC with the primary last", "commit", "commit", func(w *world, c *coord.Coordinator) (op.Timestamp, error) {
		c.ShareFirstWrites(w.keys[0])
		return w.exec(c)
	}},
	{"parallel script", "prewrite", "prewrite", func(w *world, c *coord.Coordinator) (op.Timestamp, error) {
		_, err := transact(c, get(w.keys[1]), set(w.keys[0], "1"), set(w.keys[1], "1"))
		return 0, err
	}},
	{"script with declared keys", "prewrite", "prewrite", func(w *world, c *coord.Coordinator) (op.Timestamp, error) {
		return 0, declared(c, w.keys[:3], get(w.keys[2]), set(w.keys[0], "1"), set(w.keys[1], "1"))
	}},
	{"script", "decide", "prewrite", func(w *world, c *coord.Coordinator) (op.Timestamp, error) {
		_, err := transact(c, get(w.keys[2]), set(w.keys[0], "1"), set(w.keys[1], "1"))
		return 0, err
	}},
	{"optimistic", "decide", "prewrite", func(w *world, c *coord.Coordinator) (op.Timestamp, error) {
		return w.stepByStep(c, coord.BeginOptions{})
	}},
	{"pessimistic", "decide", "prewrite", func(w *world, c *coord.Coordinator) (op.Timestamp, error) {
		return w.stepByStep(c, coord.BeginOptions{Pessimistic: true})
	}},
}

func (w *world) exec(c *coord.Coordinator) (op.Timestamp, error) {
	_, _, err := c.Atomic(context.Background(), []op.Op{get(w.keys[2]), set(w.keys[0], "1"), set(w.keys[1], "1")}, nil)
	return 0, err
}

func (w *world) stepByStep(c *coord.Coordinator, o coord.BeginOptions) (op.Timestamp, error) {
	x, err := c.Begin(context.Background(), o)
	if err != nil {
		return 0, err
	}
	defer x.Rollback()
	s := session{x, w}
	for _, o := range []op.Op{get(w.keys[2]), set(w.keys[0], "1"), set(w.keys[1], "1"), scanOf("none")} {
		if _, err := s.try(o); err != nil {
			return x.Start(), err
		}
	}
	return x.Start(), s.commit()
}

// For any fault at any phase, the transaction is atomic, its result and status are true, and nothing
// is left behind.
func TestFaultInEveryPhase(t *testing.T) {
	longtest.SkipIfShort(t)
	for way := range ways {
		for _, partitions := range []int{4, 16} {
			if way > 0 && partitions > 4 {
				continue
			}
			t.Run(fmt.Sprint(ways[way].name, " ", partitions), func(t *testing.T) { faultAtEveryStep(t, way, partitions) })
		}
	}
}

func faultAtEveryStep(t *testing.T, way, partitions int) {
	dir := disktest.Dir(t)
	synctest.Test(t, func(t *testing.T) {
		n := clustertest.Open(t, clustertest.Config(dir, partitions))
		defer clustertest.Close(t, n)
		w := newWorld(t, n)
		defer w.other.Close()
		hit := 0
		for _, phase := range []string{"now", "run", "lock", "confirm", "prepare", "commit", "prewrite", "check", "decide", "push", "resolve", "forget", "release"} {
			for _, f := range faults {
				for nth := 1; nth <= 2; nth++ {
					if w.withFault(way, phase, f, nth) {
						hit++
					}
				}
			}
		}
		if hit < 30 {
			t.Errorf("only %d faults were met", hit)
		}
		clustertest.AwaitIdle(t, n)
	})
}

// withFault injects a fault into the nth call of a phase, and reports whether that call was reached.
func (w *world) withFault(way int, phase string, f fault, nth int) (met bool) {
	a, b, c := w.keys[0], w.keys[1], w.keys[2]
	w.must(set(a, "0"), set(b, "0"), set(c, "0"))
	var mu sync.Mutex // background goroutines call the same hooks
	seen, dead, done := 0, false, false
	hook := func(after bool) func(string, []op.Op) error {
		return func(at string, _ []op.Op) error {
			mu.Lock()
			defer mu.Unlock()
			if dead {
				return errDead
			}
			if at == phase && after == f.after {
				if seen++; seen == nth {
					met, dead = true, f.dead
					done = after && at == ways[way].commit
					return f.err
				}
			}
			return nil
		}
	}
	w.hooks.set(hook(false), hook(true))
	if phase == "push" { // reached only when another phase fails
		w.failFirst(ways[way].pushAfter, hook)
	}
	tc := coord.New(w.hooks, options())
	start, err := ways[way].run(w, tc)
	time.Sleep(150 * time.Millisecond) // The coordinator deletes the records.
	tc.Close()
	w.hooks.set(nil, nil)
	what := fmt.Sprintf("%s %s (%d)", phase, f.name, nth)
	w.truthful(what, err, f.dead, done)
	if start > 0 {
		w.checkStatus(what, start)
	}
	return met
}

// checkStatus compares the status that another node reports with the data. It may be pending only
// while no write is visible.
func (w *world) checkStatus(what string, start op.Timestamp) {
	w.t.Helper()
	is, visible := w.status(w.other, start), w.values(w.keys[0])[0] == "1"
	if is == "unknown" || visible != (is == "committed") {
		w.t.Errorf("%s: the status is %s, and it is there: %v", what, is, visible)
	}
}

// failFirst makes the first call for a phase fail, on top of other hooks.
func (w *world) failFirst(phase string, hook func(after bool) func(string, []op.Op) error) {
	failed, before := false, hook(false)
	w.hooks.set(func(at string, ops []op.Op) error {
		if at == phase && !failed {
			failed = true
			return fmt.Errorf("%w: injected", router.ErrUncertain)
		}
		return before(at, ops)
	}, hook(true))
}

// truthful compares the caller's result with the data. A dead coordinator has no result.
func (w *world) truthful(what string, err error, dead, committed bool) {
	w.t.Helper()
	var a, b string
	for range 10 { // while a dead coordinator's intents may block reads
		out := w.n.Router().Do(context.Background(), []op.Op{get(w.keys[0]), get(w.keys[1])})
		if a, b = text(out[0]), text(out[1]); out[0].Err == nil && out[1].Err == nil {
			break
		}
	}
	switch {
	case a != b || a != "0" && a != "1":
		w.t.Errorf("%s: half of the transaction is there: %q and %q", what, a, b)
	case dead && committed && a != "1":
		w.t.Errorf("%s: it was decided, and is not there", what)
	case dead || errors.Is(err, router.ErrUncertain):
	case err == nil && a != "1":
		w.t.Errorf("%s: committed, as was said, and not there", what)
	case err != nil && a != "0":
		w.t.Errorf("%s: there, and what was said is %v", what, err)
	}
}

// tight is a Router that resolves one name per operation, as if more did not fit in a log entry.
type tight struct {
	*router.Router
	done map[string]bool // names resolved
	cuts int
}

func (r *tight) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	out := make([]op.Outcome, len(ops))
	for i, o := range ops {
		all, ok := o.(*op.Resolve)
		if !ok {
			out[i] = r.Router.Do(ctx, []op.Op{o})[0]
			continue
		}
		pending := 0
		for _, n := range all.Names {
			if r.done[string(n.Key)] {
				continue
			}
			if pending++; pending == 1 {
				one := *all
				one.Names = []op.Name{n}
				out[i] = r.Router.Do(ctx, []op.Op{&one})[0]
				r.done[string(n.Key)] = true
			}
		}
		out[i].Done = pending <= 1
		r.cuts += pending / 2
	}
	return out
}

// A record is deleted only after a resolution that takes several log entries is complete.
func TestResolutionInParts(t *testing.T) {
	scripted(t, func(w *world) {
		r := &tight{Router: w.n.Router(), done: map[string]bool{}}
		c := coord.New(r, options())
		ops := []op.Op{set(w.keys[1], "1")}
		for i := range 5 {
			ops = append(ops, set(fmt.Sprintf("{%s}%d", w.keys[0], i), "1"))
		}
		if _, err := transact(c, ops...); err != nil {
			w.t.Fatal(err)
		}
		synctest.Sleep(100 * time.Millisecond) // The period in which records are deleted can end at this very instant.
		if found, err := clustertest.Inspect(w.n); err != nil || found.Intents+found.Committed > 0 {
			w.t.Errorf("left after the resolution: %+v, %v", found, err)
		}
		c.Close()
		if r.cuts == 0 {
			w.t.Error("nothing was resolved in parts")
		}
	})
}
