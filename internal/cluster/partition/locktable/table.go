// Package locktable is the leader's side of locks outside the log. It times the holds and leases of a
// partition, and keeps the wait queues of its locks.
//
// These invariants hold while a replica leads:
//
//  1. A hold expires only through an entry that names its grant. A leader proposes that entry
//     after leaders have served for the full TTL since the grant was proposed, on their monotonic
//     clocks. A crash, a pause or a clock jump can lengthen a TTL but never shorten it. The same
//     holds for a lease and its last renewal.
//  2. Waiters get a lock in order of arrival (see waitTable). The wait queues only decide when a write
//     is proposed, so losing them with the leader neither releases nor grants a lock.
//
// docs/internals/locks.md follows a request through this package and its neighbours.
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
	"kahuna/internal/cluster/pace"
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
	Pace    *pace.Meter

	WaitersPerLock int          // 0 means no limit
	Quota          *WaiterQuota // nil means no limit

	Submit            func(*proposal.Pending) error // queues a request for the log
	ConfirmLeadership func(context.Context) error   // asks a quorum
	AdvanceLeaseClock func()                        // proposes an empty entry
	LastProposed      func() time.Duration          // when the last entry with requests was proposed, on the monotonic clock
	LeaseDue          func(op.LeaseID, LeaseTask)   // see partition.Observer
	Fatal             func(error)                   // stops the node
}

// Table holds the timers and wait queues of one replica. Writes pass through it, so that a
// LockAcquire cannot overtake a waiter and a release passes the lock on in the same entry.
type Table struct {
	deps    Deps
	timers  *ttlTimers
	waiters *waitTable
}

// New returns the table of a replica that does not lead.
func New(deps Deps) *Table {
	s := &Table{deps: deps}
	s.timers = newTTLTimers(deps.Clock, deps.Machine.State, deps.Metrics, deps.LeaseDue)
	s.waiters = &waitTable{
		waits:   &deps.Metrics.LockWait,
		mono:    deps.Clock.Mono,
		after:   func(d time.Duration, f func()) { time.AfterFunc(d, f) },
		pace:    deps.Pace,
		owns:    deps.Machine.Owns,
		held:    s.timers.mode,
		token:   s.timers.token,
		submit:  deps.Submit,
		perLock: deps.WaitersPerLock,
		quota:   cmp.Or(deps.Quota, &WaiterQuota{Max: math.MaxInt64}),
		queues:  map[string]*waitQueue{},
	}
	return s
}

// LoadTimers starts the timers of a new leader.
func (s *Table) LoadTimers() error {
	state := s.deps.Machine.State()
	return s.timers.lead(s.deps.Store, state.From, state.To)
}

// Lead starts to accept waiters.
func (s *Table) Lead() { s.waiters.lead() }

// Follow drops all timers, and fails the waiters with an error.
func (s *Table) Follow(why error) {
	s.waiters.follow(why)
	s.timers.follow()
}

// Observe receives the changes that the state machine has applied.
func (s *Table) Observe(changes []mvcc.Change) {
	s.timers.observe(changes)
	s.waiters.observe(changes)
}

// RangeChanged drops the state of locks that have left the partition, and any stale state of those
// that have joined it. It then loads the timers of a gained range in the background. Until that is
// done, no waiter is accepted there, because the holders of the locks are unknown.
func (s *Table) RangeChanged(c *fsm.RangeChange) {
	state := s.deps.Machine.State()
	from, to, some := c.Gained(&state)
	gained, load := &span{from, to}, some && s.timers.leads()
	if load {
		s.waiters.block(gained) // before queues are ended, so that none is created in between
	}
	stayed := func(name []byte) bool { return state.Owns(name) && c.Before.Owns(name) }
	s.timers.narrow(stayed)
	s.waiters.narrow(stayed)
	if !load {
		return
	}
	s.deps.Running.Go(func() {
		defer s.waiters.unblock(gained)
		if err := s.timers.load(s.deps.Store, from, to); err != nil {
			s.deps.Fatal(err)
		}
	})
}

// Submit submits a request, in which a LockAcquire for a lock with waiters succeeds only for a
// current holder. If the request releases such a lock, Submit queues the next grants with it. A
// LeaseSeal becomes a LeaseEnd if its lease has few names.
//
// A request that only renews and releases is urgent. The table's own proposals are not. They therefore
// keep their order, and a renewal overtakes an expiry, so overload can only lengthen a TTL.
func (s *Table) Submit(p *proposal.Pending) error {
	s.completeSeals(p)
	return s.submit(p)
}

// submit is Submit without completeSeals, which reads the store.
func (s *Table) submit(p *proposal.Pending) error {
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

// Annotate completes LockInfo results, also inside a Multi, with what only the leader knows: the
// remaining time of each hold and the number of waiters. It also answers LockQueue, and
// completes LeaseGet. at is the timestamp of the reads, or mvcc.Latest.
func (s *Table) Annotate(at op.Timestamp, ops []op.Op, results []op.Result) {
	for i, o := range ops {
		res := &results[i]
		if info, ok := o.(*op.LockInfo); ok && res.Lock != nil {
			s.timers.remaining(at, info.Name, res.Lock)
			res.SetWaiters(int64(s.waiters.waiting(info.Name)))
		} else if queue, ok := o.(*op.LockQueue); ok && res.Status == op.OK {
			waiters, pendingGrants := s.waiters.list(queue.Name, int(queue.Limit))
			res.Sub = waiters
			res.SetPendingGrants(pendingGrants)
		} else if get, ok := o.(*op.LeaseGet); ok && res.Done {
			s.timers.remainingOf(at, get, res)
		} else if m := op.MultiOf(o); m != nil && len(res.Sub) == len(m.Ops) {
			s.Annotate(at, m.Ops, res.Sub)
		}
	}
}

// Wait queues a call for its lock, without a goroutine. It calls then exactly once, from any goroutine;
// then must not block or call the replica.
//
// The result is one of these:
//
//   - For a write, that of its LockAcquire if the lock was granted or the status is final.
//   - For a watch, Woken or WokenEarly.
//   - A retryable status. The waiter keeps its position for detachedTimeout.
//   - Superseded.
//   - TimedOut, if ctx has ended with the cause context.DeadlineExceeded. The waiter keeps its
//     position for detachedTimeout, so a long wait can be made of several calls.
//
// If ctx ends with another cause, the waiter is skipped, but can reclaim its position within absentTimeout.
// The end of ctx does not stop a write that is already proposed.
//
// The errors are those of Submit, ErrTooManyWaiters, that of ctx, and ErrUncertain. Only after
// ErrUncertain may this call have acquired the lock.
func (s *Table) Wait(ctx context.Context, request Call, then func(op.Result, error)) {
	c := &call{Call: request, ctx: ctx, then: then}
	s.waiters.add(c, func() { s.contextEnded(c) })
}

// endWait limits how long a call that has timed out waits for a quorum, in addition to the time for its write.
const endWait = 2 * time.Second

// contextEnded ends a call. Only a leader may report that the lock was not available, so it first
// confirms the leadership.
func (s *Table) contextEnded(c *call) {
	if c.gone() {
		s.waiters.cancel(c)
		return
	}
	ctx, cancel := pace.WithTimeout(s.deps.Ctx, endWait, s.deps.Pace.Write)
	defer cancel()
	err := s.deps.ConfirmLeadership(ctx)
	if ctx.Err() != nil {
		err = proposal.ErrNotLeader
	}
	if !s.waiters.timeOut(c, err) {
		<-ctx.Done()
		s.waiters.abandon(c)
	}
}

// Leave declares that an owner has stopped waiting, so its waiter is skipped from now on. It has no
// effect while the waiter has a call.
func (s *Table) Leave(name, owner []byte) { s.waiters.leave(name, owner) }

// AwaitsWrite reports whether a watch has woken an owner, which keeps its turn until its write arrives.
func (s *Table) AwaitsWrite(name, owner []byte) bool {
	s.waiters.mu.Lock()
	defer s.waiters.mu.Unlock()
	p := s.waiters.find(name, owner)
	return p != nil && p.woken && p.state == served
}

// Waiters returns the number of lock waiters at this replica, including absent ones.
func (s *Table) Waiters() int { return int(s.waiters.count.Load()) }

// LongestWait returns the longest current wait for a lock. It visits every lock that has waiters.
func (s *Table) LongestWait() time.Duration { return s.waiters.longestWait() }

// WaitersFor returns the number of owners that wait for one lock.
func (s *Table) WaitersFor(name []byte) int { return s.waiters.waiting(name) }

// Held returns the numbers of held locks and of leases if the replica leads, and otherwise zeros.
func (s *Table) Held() (locks, leases int) {
	l := s.timers
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.byLock), l.records
}
