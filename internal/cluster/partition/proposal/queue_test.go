package proposal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

func pending(ops, bytes int) *Pending {
	return &Pending{Ops: slices.Repeat(fsm.RequestBatch{&op.Set{}}, ops), Encoded: make([]byte, bytes), done: make(chan struct{})}
}

// Batches leave the queue once, whole and in order, within the limits of an entry.
func TestQueueKeepsOrderAndLimits(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		q := NewQueue(Limits{QueueOps: 40, QueueBytes: 400, EntryOps: 10, EntryBytes: 100})
		var in, out []*Pending
		for len(in) < 300 {
			p := pending(1+rng.IntN(12), rng.IntN(150))
			before := [3]int{q.ops, q.bytes, len(q.batches)}
			err := q.Put(p)
			switch {
			case err == nil:
				in = append(in, p)
			case !errors.Is(err, ErrQueueFull) || before != [3]int{q.ops, q.bytes, len(q.batches)}:
				t.Fatalf("refused with %v: %v became %v", err, before, [3]int{q.ops, q.bytes, len(q.batches)})
			}
			if q.ops > 40 || q.bytes > 400 && len(q.batches) > 1 {
				t.Fatalf("%d operations of %d bytes wait", q.ops, q.bytes)
			}
			if err != nil || rng.IntN(4) == 0 && len(q.batches) > 0 {
				out = append(out, checkEntry(t, q)...)
			}
		}
		for q.Waiting() > 0 {
			out = append(out, checkEntry(t, q)...)
		}
		if fmt.Sprint(in) != fmt.Sprint(out) || q.bytes != 0 {
			t.Fatal("another order, or something was lost")
		}
	}
}

func checkEntry(t *testing.T, q *Queue) []*Pending {
	t.Helper()
	got := q.Take()
	ops, bytes := 0, 0
	for _, p := range got {
		ops, bytes = ops+len(p.Ops), bytes+len(p.Encoded)
	}
	if len(got) == 0 || len(got) > 1 && (ops > q.limits.EntryOps || bytes > q.limits.EntryBytes) {
		t.Fatalf("an entry of %d batches, %d operations, %d bytes", len(got), ops, bytes)
	}
	return got
}

// An empty queue accepts a batch above its limits, which could otherwise never be submitted.
func TestEmptyQueueAcceptsLargeBatch(t *testing.T) {
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 100, EntryOps: 10, EntryBytes: 100})
	if err := q.Put(pending(50, 500)); err != nil {
		t.Fatal(err)
	}
	if err := q.Put(pending(1, 1)); !errors.Is(err, ErrQueueFull) {
		t.Fatalf("behind it: %v", err)
	}
}

func TestQueueStops(t *testing.T) {
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 100, EntryOps: 10, EntryBytes: 100})
	p := pending(1, 1)
	if err := q.Put(p); err != nil {
		t.Fatal(err)
	}
	if left := q.Stop(ErrNotLeader); len(left) != 1 || left[0] != p {
		t.Errorf("left: %v", left)
	}
	if err := q.Put(pending(1, 1)); !errors.Is(err, ErrNotLeader) {
		t.Errorf("after it stopped: %v", err)
	}
	if got := q.Take(); len(got) != 0 {
		t.Errorf("taken after it stopped: %v", got)
	}
}

// Batches queued between hold and release go into one entry.
func TestHoldKeepsTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQueue(Limits{QueueOps: 10, QueueBytes: 1000, EntryOps: 10, EntryBytes: 1000})
		taken := make(chan []*Pending, 1)
		go func() { taken <- q.Take() }()
		synctest.Wait()
		q.Hold()
		put := func() {
			if err := q.Put(&Pending{Ops: fsm.RequestBatch{&op.LockRelease{}}}); err != nil {
				t.Fatal(err)
			}
		}
		put()
		synctest.Wait()
		put()
		q.Release()
		if n := len(<-taken); n != 2 {
			t.Errorf("%d batches in the entry", n)
		}
	})
}

// Latches and reads wait for the writes that Unfinished returns, so it must not miss one in flight.
func TestUnfinishedCoversQueuedAndTakenBatches(t *testing.T) {
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 100, EntryOps: 1, EntryBytes: 100})
	all := []*Pending{pending(1, 0), pending(1, 0), New(fsm.RequestBatch{&op.Delete{}}), pending(1, 0)}
	for _, p := range all {
		if err := q.Put(p); err != nil {
			t.Fatal(err)
		}
	}
	q.Take()
	q.Forget(q.Take())
	found := q.Unfinished(func(o op.Op) bool { return o.Kind() == op.KindSet })
	if !slices.Equal(found, []*Pending{all[0], all[3]}) {
		t.Errorf("%d batches are unfinished", len(found))
	}
}
