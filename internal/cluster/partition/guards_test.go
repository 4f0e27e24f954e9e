package partition

import (
	"context"
	"slices"
	"testing"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/guard"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// tableClock is an oracle with a table. It calls then once, after it has served a request.
type tableClock struct {
	counterClock
	table guard.Table
	then  func()
}

func (c *tableClock) NextForEntry(ctx context.Context, n int, notice *guard.Notice) (op.Timestamp, guard.Answers, error) {
	first, err := c.Next(ctx, n)
	answers := notice.Answers(c.table.Serve(notice, first, first+op.Timestamp(n)-1))
	if then := c.then; then != nil {
		c.then = nil
		then()
	}
	return first, answers, err
}

// change refuses all earlier facts.
func (c *tableClock) change() { c.table.RaiseFloor(op.Timestamp(c.last.Add(1))) }

func (c *tableClock) guardedIncr() op.Op {
	g := &op.Guard{At: []byte("n"), Since: op.Timestamp(c.last.Load()), Cells: []op.Cell{1}}
	return &op.Multi{Ops: []op.Op{g, &op.Incr{Key: g.At, Delta: 1}}}
}

func onGuardedReplica(t *testing.T, test func(t *testing.T, r *Replica, c *tableClock)) {
	c := new(tableClock)
	onReplica(t, c, func(t *testing.T, r *Replica) {
		r.awaitLead(t)
		test(t, r, c)
	})
}

func wantCount(t *testing.T, r *Replica, want string) {
	t.Helper()
	if results, err := r.Read(t.Context(), mvcc.Latest, getsOf("n")); err != nil || string(results[0].Value) != want {
		t.Errorf("the counter is %+v, want %q: %v", results, want, err)
	}
}

func TestRefusedGuardFailsOnlyItsOperation(t *testing.T) {
	onGuardedReplica(t, func(t *testing.T, r *Replica, c *tableClock) {
		stale := c.guardedIncr()
		c.change()
		results, err := r.Write(t.Context(), fsm.RequestBatch{stale, c.guardedIncr()})
		if err != nil || results[0].Status != op.GuardRefused || !results[1].Done {
			t.Fatalf("%+v, %v", results, err)
		}
		wantCount(t, r, "1")
		if m := r.cfg.Metrics; m.GuardsPassed.Load() != 1 || m.GuardsRefused.Load() != 1 {
			t.Errorf("%d guards have passed, and %d were refused", m.GuardsPassed.Load(), m.GuardsRefused.Load())
		}
	})
}

func TestRepeatedRequestAsksAgain(t *testing.T) {
	onGuardedReplica(t, func(t *testing.T, r *Replica, c *tableClock) {
		write := c.guardedIncr()
		c.then = func() {
			c.change()
			r.maxRead.mu.Lock()
			defer r.maxRead.mu.Unlock()
			r.maxRead.overtake(op.Timestamp(c.last.Load()))
		}
		if results, err := r.Write(t.Context(), fsm.RequestBatch{write}); err != nil || results[0].Status != op.GuardRefused {
			t.Errorf("%+v, %v", results, err)
		}
	})
}

// The sender would repeat a write for which it gets a refusal.
func TestResentWriteKeepsItsResultDespiteARefusal(t *testing.T) {
	onGuardedReplica(t, func(t *testing.T, r *Replica, c *tableClock) {
		batch := fsm.RequestBatch{c.guardedIncr()}
		for range 2 {
			p, err := r.SubmitForwarded([]fsm.RequestBatch{batch}, fsm.AppendBatch(nil, batch), fsm.RequestID{Incarnation: 1, Seq: 1})
			if err != nil {
				t.Fatal(err)
			}
			if results, err := p.Await(t.Context()); err != nil || !results[0].Done {
				t.Errorf("%+v, %v", results, err)
			}
			c.change()
		}
		wantCount(t, r, "1")
	})
}

// A grant whose announcement is above its timestamp would never be a useful fact, and a lower one would be missed.
func TestAnnouncementsHaveTheirOperationsPositions(t *testing.T) {
	release := func(name string) op.Op { return &op.LockRelease{Name: []byte(name), Owner: []byte("me")} }
	notice := newNotice([]*proposal.Pending{
		proposal.New(fsm.RequestBatch{release("a"), &op.Multi{Ops: []op.Op{release("b"), &op.Set{}}}}),
		proposal.New(nil),
		proposal.New(fsm.RequestBatch{release("c")}),
	})
	var offsets []uint32
	for _, a := range notice.Announcements {
		offsets = append(offsets, a.Offset)
	}
	if want := []uint32{0, 2, 4}; !slices.Equal(offsets, want) {
		t.Errorf("the offsets are %v, want %v", offsets, want)
	}
}

func TestLoadOfAConditionalWriteIsAtItsKey(t *testing.T) {
	at, _ := positionOf(&op.Multi{Ops: []op.Op{&op.LockHeld{Name: []byte("leader")}, &op.Set{Key: []byte("k")}}})
	if string(at.Name) != "k" {
		t.Errorf("the position is %q", at.Name)
	}
}
