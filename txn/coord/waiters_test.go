package coord_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/txn/coord"
)

func lockAs(name, owner string, shared bool) *op.LockAcquire {
	return &op.LockAcquire{Name: []byte(name), Owner: []byte(owner), TTLMilli: time.Hour.Milliseconds(), Shared: shared}
}

// queueWriter makes an owner wait for an exclusive hold. leave ends the wait.
func (w *world) queueWriter(name string) (leave func()) {
	ctx, cancel := context.WithCancel(context.Background())
	left := make(chan struct{})
	w.n.Waits().AwaitLock(ctx, wait.Lock{Acquire: lockAs(name, "writer", false)}, func(op.Outcome) { close(left) })
	synctest.Wait()
	return func() {
		cancel()
		<-left
	}
}

func TestTransactionsDoNotOvertakeWaiters(t *testing.T) {
	paths := map[string]func(w *world, ops ...op.Op) []op.Outcome{
		"snapshot": func(w *world, ops ...op.Op) []op.Outcome { return w.commit(ops...) },
		"interactive": func(w *world, ops ...op.Op) []op.Outcome {
			s := w.begin(w.c, locking)
			defer s.mustCommit()
			return s.do(ops...)
		},
		"direct": func(w *world, ops ...op.Op) (out []op.Outcome) {
			results, _, err := w.c.Atomic(context.Background(), append(ops, set(w.keys[1], "v")), nil)
			if err != nil {
				w.t.Fatal(err)
			}
			for _, r := range results {
				out = append(out, op.Outcome{Result: r})
			}
			return out
		},
	}
	scriptedOn(t, []int{4}, func(w *world) {
		name := w.keys[0]
		token := w.must(lockAs(name, "holder", true))[0].Int
		leave := w.queueWriter(name)
		for path, run := range paths {
			out := run(w, lockAs(name, path, true), lockAs(name, "holder", true))
			if out[0].Done || out[1].Int != token {
				t.Errorf("%s: a new reader got %d, and the holder of %d got %d", path, out[0].Int, token, out[1].Int)
			}
		}
		leave()
		for path, run := range paths {
			if !run(w, lockAs(name, path, true))[0].Done {
				t.Errorf("%s: a reader is refused after the waiter has left", path)
			}
		}
	})
}

func TestCommitDoesNotOvertakeALaterWaiter(t *testing.T) {
	eachMode(t, func(w *world, o coord.BeginOptions) {
		name := w.keys[0]
		w.must(lockAs(name, "holder", true))
		entering, renewing := w.begin(w.c, o), w.begin(w.c, coord.BeginOptions{})
		entering.do(lockAs(name, "reader", true))
		renewing.do(lockAs(name, "holder", true))
		defer w.queueWriter(name)()
		if err := entering.commit(); !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("the commit of a new hold ends with %v, want a conflict", err)
		}
		renewing.mustCommit()
	})
}

func TestCommitDoesNotOvertakeAWaiterThatArrivesDuringItsTurn(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		name, key := w.keys[0], w.keys[1]
		w.must(lockAs(name, "holder", true))
		entering, blocking := w.begin(w.c, coord.BeginOptions{}), w.begin(w.c, locking)
		entering.do(lockAs(name, "reader", true), set(key, "v"))
		blocking.do(get(key))
		committed := make(chan error)
		go func() { committed <- entering.commit() }()
		time.Sleep(100 * time.Millisecond)
		defer w.queueWriter(name)()
		blocking.Rollback()
		if err := <-committed; !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("the commit of a new hold ends with %v, want a conflict", err)
		}
	})
}

// A waiter whose grant is in flight is not listed, but is still ahead of the transaction.
func TestTransactionDoesNotOvertakeAGrantInFlight(t *testing.T) {
	scriptedOn(t, []int{4}, func(w *world) {
		c := coord.New(grantInFlight{w.hooks}, options())
		defer c.Close()
		if _, err := w.begin(c, coord.BeginOptions{}).try(lockAs("l", "reader", true)); !errors.Is(err, coord.ErrConflict) {
			w.t.Errorf("the step ends with %v, want a conflict", err)
		}
	})
}

// grantInFlight is a Router at which every lock has a proposed grant.
type grantInFlight struct{ *hookedRouter }

func (g grantInFlight) Do(ctx context.Context, ops []op.Op) []op.Outcome {
	out := g.hookedRouter.Do(ctx, ops)
	if ops[0].Kind() == op.KindLockQueue {
		out[0].Int = 1
	}
	return out
}
