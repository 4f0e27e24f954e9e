// Package locktable is the leader's side of locks outside the log. It times the leases of a
// partition, and keeps the wait queues of its locks.
//
// These invariants hold while a replica leads:
//
//  1. A lease expires only through an entry that names its grant. A leader proposes that entry
//     after leaders have served for the full length of the lease since the grant was proposed, on
//     their monotonic clocks. A crash, a pause or a clock jump can lengthen a lease but never
//     shorten it.
//  2. Waiters get a lock in order of arrival (see waitTable). The wait queues only decide what to
//     propose, so losing them with the leader neither releases nor grants a lock.
package locktable

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/histogram"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// ErrTooManyWaiters means that the waiter limit of the lock or of the node is reached.
var ErrTooManyWaiters = errors.New("too many clients are waiting for locks")

// Metrics accumulates what the tables of a node measure.
type Metrics struct {
	LockWait histogram.Durations // from joining a lock's queue until the grant
	LockHold histogram.Durations // from the grant of a lock until the hold ends

	LockExpiries  atomic.Uint64 // holds that ran out
	LeaseExpiries atomic.Uint64 // leases of LEASE GRANT that ran out
}

// Deps is what a Table needs from its replica.
type Deps struct {
	Ctx     context.Context // ends when the replica closes
	Running *sync.WaitGroup // the goroutines that the replica waits for when it closes
	Clock   clock.Clock
	Store   *storage.Store
	Machine *fsm.Machine
	Queue   *proposal.Queue
	Metrics *Metrics

	WaitersPerLock int          // 0 means no limit
	Quota          *WaiterQuota // nil means no limit

	Submit            func(*proposal.Pending) error // queues a request for the log
	ConfirmLeadership func(context.Context) error   // asks a quorum
	AdvanceLeaseClock func()                        // proposes an empty entry
	LastProposed      func() time.Duration          // when the last entry with requests was proposed, on the monotonic clock
	Reroute           func([]op.Op)                 // see partition.Host
	LeaseDue          func(op.LeaseID, LeaseTask)   // see partition.Observer
	Fatal             func(error)                   // stops the node
}

// Table holds the lease timers and wait queues of one replica. Writes pass through it, so that a
// LockAcquire cannot overtake a waiter and a release passes the lock on in the same entry.
type Table struct {
	deps    Deps
	leases  *leases
	waiters *waitTable
}

// New returns the table of a replica that does not lead.
func New(deps Deps) *Table {
	s := &Table{deps: deps}
	s.leases = newLeases(deps.Clock, deps.Machine.State, deps.Metrics, deps.LeaseDue)
	s.waiters = &waitTable{
		waits:    &deps.Metrics.LockWait,
		mono:     deps.Clock.Mono,
		version:  deps.Machine.Version,
		after:    func(d time.Duration, f func()) { time.AfterFunc(d, f) },
		owns:     deps.Machine.Owns,
		held:     s.leases.mode,
		holds:    s.leases.mayHold,
		submit:   s.submitAsync,
		perLock:  deps.WaitersPerLock,
		quota:    cmp.Or(deps.Quota, &WaiterQuota{Max: math.MaxInt64}),
		batchOps: grantBatch,
		queues:   waitQueues{},
	}
	return s
}

// LoadLeases starts the lease timers of a new leader.
func (s *Table) LoadLeases() error {
	state := s.deps.Machine.State()
	return s.leases.lead(s.deps.Store, state.From, state.To)
}

// Lead starts to accept waiters.
func (s *Table) Lead() { s.waiters.lead() }

// Follow drops all leases, and fails the waiters with an error.
func (s *Table) Follow(why error) {
	s.waiters.follow(why)
	s.leases.follow()
}

// Observe receives the changes that the state machine has applied.
func (s *Table) Observe(changes []mvcc.Change) {
	s.leases.observe(changes)
	s.waiters.observe(changes)
}

// RangeChanged drops the state of locks that have left the partition, and any stale state of those
// that have joined it. It then loads the leases of a gained range in the background. Until that is
// done, no waiter is accepted there, because the holders of the locks are unknown.
func (s *Table) RangeChanged(c *fsm.RangeChange) {
	state := s.deps.Machine.State()
	from, to, some := c.Gained(&state)
	gained, load := &span{from, to}, some && s.leases.leads()
	if load {
		s.waiters.block(gained) // before queues are ended, so that none is created in between
	}
	stayed := func(name []byte) bool { return state.Owns(name) && c.Before.Owns(name) }
	s.leases.narrow(stayed)
	s.waiters.narrow(stayed)
	if !load {
		return
	}
	s.deps.Running.Go(func() {
		defer s.waiters.unblock(gained)
		if err := s.leases.load(s.deps.Store, from, to); err != nil {
			s.deps.Fatal(err)
		}
	})
}

// Submit submits a request, in which a LockAcquire for a lock with waiters succeeds only for a
// current holder. If the request releases such a lock, Submit queues the next grants with it.
//
// A request that only renews and releases is urgent. The table's own proposals are not. They therefore
// keep their order, and a renewal overtakes an expiry, so overload can only lengthen a lease.
func (s *Table) Submit(p *proposal.Pending) error {
	p.Urgent = !p.Expiry && op.AllUrgent(p.Ops)
	if s.waiters.count.Load() == 0 {
		return s.deps.Submit(p)
	}
	if ops, changed := s.waiters.preventOvertaking(p.Ops); changed {
		p.Replace(ops)
	}
	s.deps.Queue.Hold()
	defer s.deps.Queue.Release()
	err := s.deps.Submit(p)
	if err == nil {
		s.waiters.anticipate(p.Ops)
	}
	return err
}

// submitAsync submits a batch for the wait table without blocking. ended is called on the goroutine
// that completes entries. If it is nil, a batch that fails here is rerouted to the current leader.
func (s *Table) submitAsync(u fsm.RequestBatch, ended func([]op.Result, error)) error {
	p := proposal.New(u)
	p.OnDone = ended
	if ended != nil {
		return s.deps.Submit(p)
	}
	p.OnDone = func(results []op.Result, err error) { s.rerouteIfFailed(u, results, err) }
	err := s.deps.Submit(p)
	if err != nil {
		s.deps.Reroute(u)
	}
	return err
}

// rerouteIfFailed sends a batch to the current leader unless it was applied here.
func (s *Table) rerouteIfFailed(u fsm.RequestBatch, results []op.Result, err error) {
	if err != nil || results[0].Status.Retryable() {
		s.deps.Reroute(u)
	}
}

// Annotate completes LockInfo results, also inside a Multi, with what only the leader knows: the
// remaining time of each lease and the number of waiters. It also answers LockQueue.
func (s *Table) Annotate(ops []op.Op, results []op.Result) {
	for i, o := range ops {
		res := &results[i]
		if info, ok := o.(*op.LockInfo); ok && res.Lock != nil {
			s.leases.remaining(info.Name, res.Lock)
			res.Int = int64(s.waiters.waiting(info.Name))
		} else if queue, ok := o.(*op.LockQueue); ok && res.Status == op.OK {
			res.Sub, res.Int = s.waiters.list(queue.Name, int(queue.Limit))
		} else if get, ok := o.(*op.LeaseGet); ok && res.Done {
			s.leases.remainingOf(get, res)
		} else if m := op.MultiOf(o); m != nil && len(res.Sub) == len(m.Ops) {
			s.Annotate(m.Ops, res.Sub)
		}
	}
}

// endWait limits how long a call that has timed out waits for its proposals in flight.
const endWait = 2 * time.Second

// WaitAsync acquires a lock, waiting in first-come, first-served order without a goroutine. The
// lease starts at the grant. WaitAsync calls then exactly once, from any goroutine; then must not
// block or call the replica. waited is how long the owner has already waited elsewhere, such as at
// the previous leader, and determines its position in the queue.
//
// If the deadline of ctx passes, or ctx is cancelled with the cause context.DeadlineExceeded, the
// result is a grant that is in flight, and otherwise that of a failed LockAcquire. The owner
// then keeps its position for detachGrace but is not granted the lock, so a long wait can be made of
// several calls. If ctx is cancelled with another cause, the waiter is skipped from then on and a
// grant in flight is released, but the owner can still reclaim its position within absenceGrace.
// Leave does the same between two calls.
//
// Found without Done means that the owner has since requested the lock in another mode, which
// replaces this wait. Found with Done means that the owner already held the lock, or that another
// call of the same owner received the same grant. A caller that cannot use such a grant must not
// release it. Calls with Replace do not share a grant: the earliest receives it, and the others get
// the status Exists.
//
// For a request with a lease, see Attached. Its status is LeaseEnded if a grant has found that lease
// ended.
//
// After a retryable rejection, handle it as for any operation and call again; the position is
// kept for detachGrace.
//
// The errors are those of Submit, ErrTooManyWaiters, ctx.Err() after cancellation, and
// ErrUncertain. Only after ErrUncertain may the owner hold the lock; it can ask again to get its
// token.
func (s *Table) WaitAsync(ctx context.Context, o *op.LockAcquire, waited time.Duration, then func(op.Result, error)) {
	c := &caller{}
	var stop atomic.Pointer[func() bool]
	c.callback = func(e waitResult) { // called with the wait table's mutex held
		if stop := stop.Load(); stop != nil { // otherwise the end of ctx would start a needless goroutine
			(*stop)()
		}
		if e.err == nil && cancelled(ctx) {
			s.deps.Running.Go(func() { then(s.finish(ctx, c, e)) })
			return
		}
		then(e.public(), e.err)
	}
	switch err := s.waiters.addCaller(o, waited, c); {
	case errors.Is(err, errMoved):
		then(op.Result{Status: op.Moved}, nil)
		return
	case err != nil:
		then(op.Result{}, err)
		return
	}
	stopping := context.AfterFunc(ctx, func() {
		if s.waiters.useChannel(c) {
			then(s.timeOut(ctx, c))
		}
	})
	stop.Store(&stopping)
}

// errMoved means that another partition now owns the lock.
var errMoved = errors.New("the lock has moved to another partition")

// timeOut finishes a call whose context has ended.
func (s *Table) timeOut(ctx context.Context, c *caller) (op.Result, error) {
	var unconfirmed error
	if !cancelled(ctx) {
		unconfirmed = s.confirm(c)
	}
	s.waiters.leave(c, cancelled(ctx))
	timer := time.NewTimer(endWait)
	defer timer.Stop()
	select {
	case got := <-c.end:
		if got.err == nil && !got.result.Done && got.result.Status == op.OK {
			got.err = unconfirmed
		}
		return s.finish(ctx, c, got)
	case <-timer.C:
		s.waiters.abandon(c)
		return op.Result{}, proposal.ErrUncertain
	}
}

// finish converts a waitResult to the result of WaitAsync. It releases a grant whose client has gone.
func (s *Table) finish(ctx context.Context, c *caller, e waitResult) (op.Result, error) {
	if e.err != nil || !cancelled(ctx) {
		return e.public(), e.err
	}
	if e.alone && e.result.Done && !e.result.Found {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endWait)
		defer cancel()
		u := fsm.RequestBatch{op.ReleaseGrant(&c.waiter.request, &e.result, s.deps.Machine.Version())}
		var results []op.Result
		p := proposal.New(u)
		err := s.Submit(p)
		if err == nil {
			results, err = p.Await(ctx)
		}
		s.rerouteIfFailed(u, results, err)
		if err != nil {
			return op.Result{}, proposal.ErrUncertain
		}
	}
	return op.Result{}, ctx.Err()
}

// cancelled reports whether the caller has gone, as opposed to having run out of time.
func cancelled(ctx context.Context) bool {
	return errors.Is(ctx.Err(), context.Canceled) && !errors.Is(context.Cause(ctx), context.DeadlineExceeded)
}

// confirm makes sure that only a leader reports that an owner did not get a lock. A refusal in the
// log during the call proves that; otherwise it uses ReadIndex.
func (s *Table) confirm(c *caller) error {
	if s.waiters.refusedByLog(c) {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.deps.Ctx, endWait)
	defer cancel()
	if err := s.deps.ConfirmLeadership(ctx); ctx.Err() == nil {
		return err
	}
	return proposal.ErrNotLeader
}

// Leave declares that an owner has stopped waiting, so its waiter is skipped from now on. It has no
// effect while a call for that owner is running.
func (s *Table) Leave(name, owner []byte) { s.waiters.dismiss(name, owner) }

// Waiters returns the number of lock waiters at this replica, including absent ones.
func (s *Table) Waiters() int { return int(s.waiters.count.Load()) }

// WaitersFor returns the number of owners that wait for one lock.
func (s *Table) WaitersFor(name []byte) int { return s.waiters.waiting(name) }

// Held returns the numbers of held locks and of leases if the replica leads, and otherwise zeros.
func (s *Table) Held() (locks, leases int) {
	l := s.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.byLock), l.records
}
