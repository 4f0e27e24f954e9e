package locktable

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"kahuna/internal/base/histogram"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/locks"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

// harness runs a waitTable on the real lock rules and a log that the test advances. Each batch
// takes two steps: it is applied and observed, and later its result is delivered.
type harness struct {
	t       *testing.T
	w       *waitTable
	clock   handClock
	view    *viewtest.View
	log     []loggedBatch // proposed
	applied []loggedBatch // applied, with the result not yet delivered
	refuse  error         // if not nil, proposals fail with it
	grants  map[string]op.Timestamp
	onGrant func(o op.Op, batch *loggedBatch)
	tick    int
	timers  []timer
}

type timer struct {
	at time.Duration
	f  func()
}

type loggedBatch struct {
	ops      fsm.RequestBatch
	id       *fsm.RequestID
	ended    func([]op.Result, error)
	results  []op.Result
	plain    bool   // not proposed by the table
	position uint64 // see harness.position
	tick     int    // when it was proposed
}

var testLock = []byte("l")

func newHarness(t *testing.T) *harness {
	r := &harness{t: t, view: viewtest.New(), grants: map[string]op.Timestamp{}}
	r.w = &waitTable{waits: new(histogram.Durations), mono: r.clock.Mono, owns: func([]byte) bool { return true }, held: r.held, token: r.token,
		submit: r.submit, perLock: 100, quota: &WaiterQuota{Max: 1000}, queues: map[string]*waitQueue{}}
	r.w.after = func(d time.Duration, f func()) { r.timers = append(r.timers, timer{r.clock.mono + d, f}) }
	r.w.lead()
	return r
}

func (r *harness) held([]byte) lockMode {
	state := r.state()
	if state == nil {
		return lockMode{}
	}
	return lockMode{shared: state.Shared, permits: max(state.Permits, 1), holders: len(state.Holds)}
}

func (r *harness) token(_, owner []byte) op.Timestamp {
	if state := r.state(); state != nil {
		for _, h := range state.Holds {
			if bytes.Equal(h.Owner, owner) {
				return h.Token
			}
		}
	}
	return 0
}

func (r *harness) submit(p *proposal.Pending) error {
	if r.refuse == nil {
		r.log = append(r.log, loggedBatch{ops: p.Ops, id: p.RequestID, ended: p.OnDone, position: r.position(p.Ops[0]), tick: r.tick})
	}
	return r.refuse
}

// position returns the seq of the waiter for which an operation is proposed, or a higher one if there is none.
func (r *harness) position(o op.Op) uint64 {
	if p := r.w.find(testLock, []byte(ownerOf(o))); p != nil && (p.state == served || p.woken) {
		return p.seq
	}
	return r.w.lastSeq + 1
}

// plain proposes an operation as Submit does. *got holds the result once it is delivered.
func (r *harness) plain(o op.Op) (got *op.Result) {
	got = &op.Result{Status: op.Again}
	batch, _ := r.w.preventOvertaking(fsm.RequestBatch{o})
	r.log = append(r.log, loggedBatch{ops: batch, plain: true, position: r.position(o), tick: r.tick, ended: func(results []op.Result, err error) {
		if err == nil {
			*got = results[0]
		}
	}})
	return got
}

// apply applies the oldest proposed batch.
func (r *harness) apply() bool {
	if len(r.log) == 0 {
		return false
	}
	u := r.log[0]
	r.log = r.log[1:]
	var changes []mvcc.Change
	for _, o := range u.ops {
		r.view.Begin(r.view.Now() + 1)
		res, _, err := locks.Run(r.view, o)
		if err != nil {
			r.t.Fatal(err)
		}
		u.results = append(u.results, res)
		if res.Done && !res.Found && (o.Kind() == op.KindLock || o.Kind() == op.KindLockRenew) {
			r.grants[ownerOf(o)] = op.Timestamp(res.Int)
			if r.onGrant != nil {
				r.onGrant(o, &u)
			}
		}
		changes = append(changes, r.change())
	}
	r.applied = append(r.applied, u)
	r.w.observe(changes)
	return true
}

func (r *harness) change() mvcc.Change {
	c := mvcc.Change{Name: op.Lock(testLock), Record: mvcc.Record{Deleted: true}}
	if state := r.state(); state != nil {
		c.Record = mvcc.Record{Type: op.TypeString, Value: op.AppendLock(nil, state)}
	}
	return c
}

func (r *harness) state() *op.LockState {
	res, err := locks.Info(r.view, testLock, locks.InfoBytesMax)
	if err != nil {
		r.t.Fatal(err)
	}
	return res.Lock
}

// deliver delivers the result of the oldest applied batch.
func (r *harness) deliver() bool {
	if len(r.applied) == 0 {
		return false
	}
	u := r.applied[0]
	r.applied = r.applied[1:]
	if u.ended != nil {
		u.ended(u.results, nil)
	}
	return true
}

// drain applies and delivers everything.
func (r *harness) drain() {
	for n := 0; r.apply() || r.deliver(); n++ {
		if n > 10_000 {
			r.t.Fatal("the log does not come to an end")
		}
	}
}

// pass advances the clock and runs the timers that are due.
func (r *harness) pass(d time.Duration) {
	r.clock.mono += d
	due := func(t timer) bool { return t.at <= r.clock.mono }
	for i := slices.IndexFunc(r.timers, due); i >= 0; i = slices.IndexFunc(r.timers, due) {
		f := r.timers[i].f
		r.timers = slices.Delete(r.timers, i, i+1)
		f()
	}
}

// caller is a call whose context the test ends.
type caller struct {
	*call
	cancel  context.CancelCauseFunc
	outcome chan op.Outcome
}

func (r *harness) add(request Call) *caller {
	ctx, cancel := context.WithCancelCause(context.Background())
	c := &caller{call: &call{Call: request, ctx: ctx}, cancel: cancel, outcome: make(chan op.Outcome, 1)}
	c.then = func(res op.Result, err error) { c.outcome <- op.Outcome{Result: res, Err: err} }
	r.w.add(c.call, func() {})
	return c
}

func (r *harness) enter(o *op.LockAcquire) *caller { return r.add(Call{Acquire: o}) }

// watch adds a watch for an exclusive lock.
func (r *harness) watch(owner string, oneEntry bool) *caller {
	return r.add(Call{Acquire: exclusive(owner), Watch: true, OneEntry: oneEntry})
}

// end ends the context of a call, because its caller has gone or its time is over.
func (r *harness) end(c *caller, gone bool) {
	if gone {
		c.cancel(nil)
		r.w.cancel(c.call)
		return
	}
	c.cancel(context.DeadlineExceeded)
	r.w.timeOut(c.call, nil)
}

// wait enters a call for an exclusive lock and drains the log.
func (r *harness) wait(owner string) *caller {
	r.t.Helper()
	c := r.enter(exclusive(owner))
	r.drain()
	return c
}

func (r *harness) lock(o *op.LockAcquire) op.Result { return r.run(o) }

func (r *harness) unlock(owner string) { r.run(&op.LockRelease{Name: testLock, Owner: []byte(owner)}) }

func (r *harness) run(o op.Op) op.Result {
	got := r.plain(o)
	r.drain()
	return *got
}

func exclusive(owner string) *op.LockAcquire {
	return &op.LockAcquire{Name: testLock, Owner: []byte(owner), TTLMilli: 1000}
}

func shared(owner string) *op.LockAcquire {
	return &op.LockAcquire{Name: testLock, Owner: []byte(owner), TTLMilli: 1000, Shared: true}
}

func permits(owner string, n uint32) *op.LockAcquire {
	return &op.LockAcquire{Name: testLock, Owner: []byte(owner), TTLMilli: 1000, Permits: n}
}

func ownerOf(o op.Op) string {
	switch o := o.(type) {
	case *op.LockAcquire:
		return string(o.Owner)
	case *op.LockRenew:
		return string(o.Owner)
	}
	return ""
}

// got consumes a caller's result: "token", "turn", "soon", "no", "refused", "retry", "gone", an error, or "" if
// there is none yet.
func (c *caller) got() string {
	select {
	case e := <-c.outcome:
		switch {
		case e.Err == context.Canceled:
			return "gone"
		case e.Err != nil:
			return e.Err.Error()
		case e.Status.Retryable():
			return "retry"
		case e.Status != op.OK:
			return "refused"
		case e.Done && !c.Watch:
			return "token"
		case e.Done && e.Found:
			return "turn"
		case e.Done:
			return "soon"
		}
		return "no"
	default:
		return ""
	}
}

func (r *harness) want(c *caller, want string) {
	r.t.Helper()
	if got := c.got(); got != want {
		r.t.Errorf("%s got %q, want %q", c.Acquire.Owner, got, want)
	}
}

// holders returns the lock's holders in order.
func (r *harness) holders() (all string) {
	if state := r.state(); state != nil {
		for _, h := range state.Holds {
			all += string(h.Owner) + " "
		}
	}
	return all
}

func (r *harness) wantHolders(want string) {
	r.t.Helper()
	if got := r.holders(); got != want {
		r.t.Errorf("held by %q, want %q", got, want)
	}
}

// wantEmpty checks that the table has no state left.
func (r *harness) wantEmpty() {
	r.t.Helper()
	w := r.w
	if len(w.queues) != 0 || w.count.Load() != 0 || w.quota.taken.Load() != 0 {
		r.t.Errorf("left behind: %d queues, %d waiters, %d in the quota", len(w.queues), w.count.Load(), w.quota.taken.Load())
	}
	r.pass(absentTimeout)
	if len(r.timers) != 0 {
		r.t.Errorf("left behind: %d timers", len(r.timers))
	}
}
