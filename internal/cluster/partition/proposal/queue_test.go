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
		q := NewQueue(Limits{QueueOps: 40, QueueBytes: 400, EntryOps: 10, EntryBytes: 100}, func(bool) {})
		var in, out []*Pending
		for len(in) < 300 {
			p := pending(1+rng.IntN(12), rng.IntN(150))
			before := q.ordinary.size
			err := q.Put(p)
			switch {
			case err == nil:
				in = append(in, p)
			case !errors.Is(err, ErrQueueFull) || before != q.ordinary.size:
				t.Fatalf("refused with %v: %v became %v", err, before, q.ordinary.size)
			}
			if q.ordinary.size.ops > 40 || q.ordinary.size.bytes > 400 && len(q.ordinary.batches) > 1 {
				t.Fatalf("%d operations of %d bytes wait", q.ordinary.size.ops, q.ordinary.size.bytes)
			}
			if err != nil || rng.IntN(4) == 0 && len(q.ordinary.batches) > 0 {
				out = append(out, checkEntry(t, q)...)
			}
		}
		for q.Waiting() > 0 {
			out = append(out, checkEntry(t, q)...)
		}
		if fmt.Sprint(in) != fmt.Sprint(out) || q.ordinary.size.bytes != 0 {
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
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 100, EntryOps: 10, EntryBytes: 100}, func(bool) {})
	if err := q.Put(pending(50, 500)); err != nil {
		t.Fatal(err)
	}
	if err := q.Put(pending(1, 1)); !errors.Is(err, ErrQueueFull) {
		t.Fatalf("behind it: %v", err)
	}
}

func TestQueueStops(t *testing.T) {
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 100, EntryOps: 10, EntryBytes: 100}, func(bool) {})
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
	ready := 0
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 1000, EntryOps: 10, EntryBytes: 1000}, func(bool) { ready++ })
	q.Hold()
	putAll(t, q, pending(1, 0))
	if taken := q.Take(); len(taken) > 0 || ready > 0 {
		t.Errorf("during the hold, %d batches were taken and %d were announced", len(taken), ready)
	}
	putAll(t, q, pending(1, 0))
	q.Release()
	if n := len(q.Take()); n != 2 || ready != 1 {
		t.Errorf("%d batches in the entry, after %d announcements", n, ready)
	}
}

// The queue announces its first batch and its first renewal. A release is urgent, but is no renewal.
func TestQueueAnnouncesRenewals(t *testing.T) {
	var announced []bool
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 1000, EntryOps: 10, EntryBytes: 1000}, func(renews bool) { announced = append(announced, renews) })
	for _, o := range []op.Op{&op.LockRelease{}, &op.Set{}, &op.Multi{Ops: []op.Op{&op.LeaseRenew{}}}, &op.LockExtend{}} {
		putAll(t, q, &Pending{Ops: fsm.RequestBatch{o}, Urgent: op.IsUrgent(o)})
	}
	if !slices.Equal(announced, []bool{false, true}) || !q.Renews() {
		t.Errorf("announced %v, and Renews is %t", announced, q.Renews())
	}
	if q.Take(); q.Renews() {
		t.Error("an empty queue renews")
	}
}

// Latches and reads wait for the writes that Unfinished returns, so it must not miss one in flight.
func TestUnfinishedCoversQueuedAndTakenBatches(t *testing.T) {
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 100, EntryOps: 1, EntryBytes: 100}, func(bool) {})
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

func urgent(ops, bytes int) *Pending {
	p := pending(ops, bytes)
	p.Urgent = true
	return p
}

func putAll(t *testing.T, q *Queue, batches ...*Pending) {
	t.Helper()
	for _, p := range batches {
		if err := q.Put(p); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUrgentBatchesShareEntries(t *testing.T) {
	for name, c := range map[string]struct {
		queued []*Pending
		want   [][]int // the indexes of the batches in each entry
	}{
		"ahead of a full list": {[]*Pending{pending(8, 0), pending(8, 0), pending(4, 0), urgent(1, 0)}, [][]int{{3, 0}, {1}, {2}}},
		"half of an entry": {
			[]*Pending{urgent(5, 0), urgent(5, 0), urgent(5, 0), urgent(5, 0), pending(5, 0)}, [][]int{{0, 4}, {1, 2}, {3}},
		},
		"turns with large batches": {
			[]*Pending{pending(1, 500), pending(1, 500), urgent(6, 1), urgent(6, 1), urgent(6, 1)}, [][]int{{2}, {0}, {3}, {1}, {4}},
		},
	} {
		q := NewQueue(Limits{QueueOps: 20, QueueBytes: 1000, EntryOps: 10, EntryBytes: 100}, func(bool) {})
		putAll(t, q, c.queued...)
		if n := len(q.Unfinished(func(op.Op) bool { return true })); n != len(c.queued) {
			t.Errorf("%s: %d batches are unfinished", name, n)
		}
		var got [][]int
		for q.Waiting() > 0 {
			var entry []int
			for _, p := range checkEntry(t, q) {
				entry = append(entry, slices.Index(c.queued, p))
			}
			got = append(got, entry)
		}
		if !slices.EqualFunc(got, c.want, slices.Equal) {
			t.Errorf("%s: the entries are %v, want %v", name, got, c.want)
		}
	}
}

func TestUrgentListIsBounded(t *testing.T) {
	q := NewQueue(Limits{QueueOps: 10, QueueBytes: 100, EntryOps: 10, EntryBytes: 100}, func(bool) {})
	putAll(t, q, urgent(10, 0), pending(10, 0))
	if err := q.Put(urgent(1, 0)); !errors.Is(err, ErrQueueFull) {
		t.Errorf("above the limit: %v", err)
	}
	if left := q.Stop(ErrNotLeader); len(left) != 2 {
		t.Errorf("%d batches were left", len(left))
	}
}

// A batch whose client has given up takes no room in the queue or in an entry.
func TestWithdrawnBatchesAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewQueue(Limits{QueueOps: 20, QueueBytes: 100, EntryOps: 10, EntryBytes: 100}, func(bool) {})
		all := []*Pending{pending(20, 0), pending(5, 0), pending(9, 0), pending(5, 0), pending(1, 0), pending(1, 0)}
		putAll(t, q, all[0])
		all[0].Withdraw()
		putAll(t, q, all[1:5]...)
		all[2].Withdraw()
		if got := q.Take(); !slices.Equal(got, []*Pending{all[1], all[3]}) {
			t.Errorf("the entry has %d batches", len(got))
		}
		all[4].Withdraw()
		putAll(t, q, all[5])
		if got := q.Take(); !slices.Equal(got, all[5:]) {
			t.Errorf("after only a withdrawn batch, the entry has %d batches", len(got))
		}
		for _, i := range []int{0, 2, 4} {
			if _, err := all[i].Await(t.Context()); !errors.Is(err, ErrNotLeader) {
				t.Errorf("withdrawn batch %d ended with %v", i, err)
			}
		}
	})
}
