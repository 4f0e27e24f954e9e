package guard

import (
	"testing"

	"kahuna/internal/op"
)

// world is an oracle and one node.
type world struct {
	table Table
	facts Facts
	now   op.Timestamp
}

// request makes the request of an entry with one operation, and reports whether its guards pass.
func (w *world) request(o op.Op) bool {
	var n Notice
	n.Add(o, 0)
	first := w.now + 1
	w.now += op.Timestamp(op.Timestamps(o))
	_, passes := n.Answers(w.table.Serve(&n, first, w.now)).Check(o, w.now)
	return passes
}

// run makes the request for an operation that succeeds, and learns its result.
func (w *world) run(o op.Op, res op.Result) {
	w.request(o)
	res.Done, res.TS = true, w.now
	w.facts.Learn(o, &res)
}

func (w *world) grant(ttlMilli int64) *op.LockHeld {
	token := w.now + 1
	w.run(&op.LockAcquire{Name: lock, Owner: me, TTLMilli: ttlMilli}, op.GrantOf(token))
	return &op.LockHeld{Name: lock, Token: token}
}

func everywhere(op.Name) bool { return true }

// write returns what becomes of a write under a precondition.
func (w *world) write(precondition op.Op) string {
	ops, unknown := w.facts.Substitute([]op.Op{precondition, &op.Set{Key: key.Key}}, key, everywhere)
	switch {
	case len(unknown) > 0:
		return "unknown"
	case w.request(&op.Multi{Ops: ops}):
		return "passes"
	}
	return "refused"
}

func (w *world) want(t *testing.T, what string, precondition op.Op, want string) {
	t.Helper()
	if got := w.write(precondition); got != want {
		t.Errorf("%s: got %s, want %s", what, got, want)
	}
}

func TestGuardOfAHold(t *testing.T) {
	collide := Notice{Announcements: []Announcement{{Cell: myCell + tableSlots}}}
	for name, tc := range map[string]struct {
		change func(w *world)
		want   string
	}{
		"no change":           {func(*world) {}, "passes"},
		"attempt of another":  {func(w *world) { w.request(&op.LockAcquire{Name: lock, Owner: other}) }, "passes"},
		"release":             {func(w *world) { w.request(&op.LockRelease{Name: lock, Owner: me}) }, "refused"},
		"break":               {func(w *world) { w.request(&op.LockBreak{Name: lock, AnyOwner: true}) }, "refused"},
		"range deletion":      {func(w *world) { w.request(&op.DeleteRange{}) }, "refused"},
		"floor at the fact":   {func(w *world) { w.table.RaiseFloor(w.now) }, "passes"},
		"floor above it":      {func(w *world) { w.now++; w.table.RaiseFloor(w.now) }, "refused"},
		"collision":           {func(w *world) { w.now++; w.table.Serve(&collide, w.now, w.now) }, "refused"},
		"before half the TTL": {func(w *world) { w.now = w.now.Add(499) }, "passes"},
		"half the TTL":        {func(w *world) { w.now = w.now.Add(500) }, "refused"},
		"extension elsewhere": {func(w *world) { w.request(&op.LockExtend{Name: lock, Owner: me, TTLMilli: 1}) }, "refused"},
		"extension here": {func(w *world) {
			w.run(&op.LockExtend{Name: lock, Owner: me, TTLMilli: 9000}, op.GrantOf(w.now))
			w.now = w.now.Add(4000)
		}, "passes"},
	} {
		w := &world{now: 100}
		held := w.grant(1000)
		tc.change(w)
		w.want(t, name, held, tc.want)
	}
}

func TestAssertionProvesItsHold(t *testing.T) {
	w, held := &world{now: 100}, &op.LockHeld{Name: lock, Token: 7}
	res := op.Result{Value: me}
	res.SetTTLMilli(1000)
	w.run(Probe(held), res)
	w.want(t, "IFHELD", held, "passes")
	w.want(t, "LOCKASSERT", Probe(held), "passes")
	w.now = w.now.Add(500)
	w.want(t, "after half of the remaining time", held, "refused")
	w.run(Probe(held), op.Result{Value: me})
	w.now = w.now.Add(1e9)
	w.want(t, "a hold on a lease", held, "passes")
	w.request(&op.LockRelease{Name: lock, Owner: me})
	w.want(t, "after the release", held, "refused")
}

func TestFactProvesOnlyItsPrecondition(t *testing.T) {
	w := &world{now: 100}
	held, attach, holder := w.grant(0), &op.LeaseAttach{ID: lease, Name: key}, &op.LeaseHeld{ID: lease}
	w.run(attach, op.Result{})
	w.run(holder, op.Result{})
	for _, o := range []op.Op{held, attach, holder} {
		w.want(t, o.Kind().Info().Name, o, "passes")
	}
	for name, o := range map[string]op.Op{
		"token":    &op.LockHeld{Name: lock, Token: held.Token + 1},
		"lock":     &op.LockHeld{Name: other, Token: held.Token},
		"name":     &op.LeaseAttach{ID: lease, Name: op.Key(other)},
		"lease":    &op.LeaseAttach{ID: lease + 1, Name: key},
		"user":     &op.LeaseAttach{Member: attach.Member, Caller: op.Caller{User: other}},
		"waiter":   &op.LeaseAttach{Member: attach.Member, Waits: true},
		"binding":  &op.LeaseHeld{ID: lease, Binding: 1},
		"its user": &op.LeaseHeld{ID: lease, Caller: op.Caller{User: other}},
	} {
		w.want(t, "another "+name, o, "unknown")
	}
	w.request(&op.LeaseDetach{ID: lease, Name: op.Key(other)})
	w.want(t, "after the pruning of another name", attach, "passes")
	w.request(&op.LeaseDetach{Member: attach.Member})
	w.want(t, "after the pruning of its name", attach, "refused")
	w.run(attach, op.Result{})
	w.request(&op.LeaseSeal{ID: lease})
	w.want(t, "after the seal", attach, "refused")
}

func TestOnlyMarkedResultsAreFacts(t *testing.T) {
	holder, marked := &op.LeaseHeld{ID: lease}, op.Result{Done: true, TS: 5}
	multi := op.Multi{Ops: []op.Op{holder}}
	for name, tc := range map[string]struct {
		o    op.Op
		res  op.Result
		want string
	}{
		"unmarked":     {holder, op.Result{Done: true}, "unknown"},
		"false":        {holder, op.Result{TS: 5}, "unknown"},
		"failed Multi": {&multi, op.Result{Sub: []op.Result{marked}}, "unknown"},
		"Prepare":      {&op.Prepare{Multi: multi}, op.Result{Done: true, TS: 5, Sub: []op.Result{marked}}, "unknown"},
		"Multi":        {&multi, op.Result{Done: true, Sub: []op.Result{marked}}, "passes"},
	} {
		w := &world{now: 100}
		w.facts.Learn(tc.o, &tc.res)
		w.want(t, name, holder, tc.want)
	}
}

func TestChangeInTheSameRequestRefuses(t *testing.T) {
	w := &world{now: 100}
	ops, _ := w.facts.Substitute([]op.Op{w.grant(0)}, key, everywhere)
	write := &op.Multi{Ops: ops}
	var first, second, both Notice
	first.Add(&op.LockRelease{Name: lock, Owner: me}, 0)
	second.Add(write, 0)
	both.Append(&first, 0)
	both.Append(&second, 1)
	if _, passes := both.Answers(w.table.Serve(&both, w.now+1, w.now+2)).Check(write, w.now+2); passes {
		t.Error("the guard has passed")
	}
}

func TestForgetKeepsANewerFact(t *testing.T) {
	w, ops := &world{now: 100}, []op.Op{&op.LeaseHeld{ID: lease}}
	w.run(ops[0], op.Result{})
	refused, _ := w.facts.Substitute(ops, key, everywhere)
	w.facts.Forget(ops, refused)
	w.want(t, "the refused fact", ops[0], "unknown")
	w.run(ops[0], op.Result{})
	w.facts.Forget(ops, refused)
	w.want(t, "a newer fact", ops[0], "passes")
}

func TestFactsAreBounded(t *testing.T) {
	w, used, unused := &world{now: 100}, &op.LeaseHeld{ID: 1}, &op.LeaseHeld{ID: 2}
	for id := range op.LeaseID(3 * generationMax) {
		w.run(&op.LeaseHeld{ID: id + 1}, op.Result{})
		if id%1000 == 0 {
			w.want(t, "a fact in use", used, "passes")
		}
	}
	w.want(t, "an old fact", unused, "unknown")
	if n := len(w.facts.young) + len(w.facts.old); n > 2*generationMax {
		t.Errorf("%d facts are kept", n)
	}
}
