package partition

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// lockService is the leader's side of locks outside the log: it times leases and queues waiters.
// Writes pass through it, so that a LockAcquire cannot overtake a waiter and a release passes the
// lock on in the same entry.
type lockService struct {
	*core
	proposer *proposer
	leases   *leases
	waiters  *waitTable
}

func newLockService(c *core, p *proposer) *lockService {
	s := &lockService{core: c, proposer: p}
	s.leases = newLeases(c.cfg.Clock, c.machine.State, s.submitExpiries, func() { c.proposeTenure() })
	s.leases.notify = c.cfg.Observer.LeaseDue
	s.leases.metrics = c.cfg.Metrics
	s.waiters = &waitTable{
		waits:    &c.cfg.Metrics.LockWait,
		mono:     c.cfg.Clock.Mono,
		owns:     c.machine.Owns,
		held:     s.leases.mode,
		holds:    s.leases.mayHold,
		submit:   p.submitAsync,
		perLock:  c.cfg.Limits.LockWaiters,
		quota:    c.cfg.Waiters,
		batchOps: grantBatch,
		queues:   map[string]*waitQueue{},
		wake:     newSignal(),
	}
	return s
}

func (s *lockService) submit(u fsm.RequestBatch) (*Pending, error) {
	if s.term.Load() == 0 {
		return nil, ErrNotLeader
	}
	u, _ = s.waiters.preventOvertaking(u)
	return s.submitAndGrant(newPending(u))
}

// submitExpiries submits each expiry as its own request batch, all for the same log entry. The
// Pending of an expiry that was refused is nil.
func (s *lockService) submitExpiries(ops []op.Op) []*Pending {
	s.proposer.queue.hold()
	defer s.proposer.queue.release()
	sent := make([]*Pending, len(ops))
	for i, o := range ops {
		p := newPending(fsm.RequestBatch{o})
		p.expiry = true
		sent[i], _ = s.submitAndGrant(p)
	}
	return sent
}

// submitAndGrant submits p. If p releases locks that have waiters, it adds the next grants to the
// same log entry.
func (s *lockService) submitAndGrant(p *Pending) (*Pending, error) {
	if s.waiters.count.Load() == 0 {
		return s.proposer.submit(p)
	}
	s.proposer.queue.hold()
	defer s.proposer.queue.release()
	p, err := s.proposer.submit(p)
	if err == nil {
		s.waiters.anticipate(p.ops)
	}
	return p, err
}

// annotate completes LockInfo results, also inside a Multi, with what only the leader knows: the
// remaining time of each lease and the number of waiters. It also answers LockQueue.
func (s *lockService) annotate(ops []op.Op, results []op.Result) {
	for i, o := range ops {
		res := &results[i]
		if info, ok := o.(*op.LockInfo); ok && res.Lock != nil {
			s.leases.remaining(info.Name, res.Lock)
			res.Int = int64(s.waiters.waiting(info.Name))
		} else if queue, ok := o.(*op.LockQueue); ok && res.Status == op.OK {
			res.Sub = s.waiters.list(queue.Name, int(queue.Limit))
		} else if get, ok := o.(*op.LeaseGet); ok && res.Done {
			s.leases.remainingOf(get, res)
		} else if m := op.MultiOf(o); m != nil && len(res.Sub) == len(m.Ops) {
			s.annotate(m.Ops, res.Sub)
		}
	}
}

// gain handles a range that the leader starts to serve after a merge or unfreeze. The returned
// function loads the leases in that range. Until that is done, no waiter is accepted there,
// because the holders of the locks are unknown.
func (s *lockService) gain(from, to op.Position, some bool) (loadLeases func()) {
	if !some || !s.leases.leads() {
		return func() {}
	}
	gained := &span{from, to}
	s.waiters.block(gained)
	return func() {
		s.running.Go(func() {
			defer s.waiters.unblock(gained)
			if err := s.leases.load(s.cfg.Store, from, to); err != nil {
				s.fatal(fmt.Errorf("partition %d: cannot load lock leases: %w", s.cfg.ID, err))
			}
		})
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
// release it.
//
// After a retryable rejection, handle it as for any operation and call again; the position is
// kept for detachGrace.
//
// The errors are those of Submit, ErrTooManyWaiters, ctx.Err() after cancellation, and
// ErrUncertain. Only after ErrUncertain may the owner hold the lock; it can ask again to get its
// token.
func (r *Replica) WaitAsync(ctx context.Context, o *op.LockAcquire, waited time.Duration, then func(op.Result, error)) {
	if r.term.Load() == 0 {
		then(op.Result{}, ErrNotLeader)
		return
	}
	c := &caller{}
	var stop atomic.Pointer[func() bool]
	c.callback = func(e waitResult) { // called with the wait table's mutex held
		if stop := stop.Load(); stop != nil { // otherwise the end of ctx would start a needless goroutine
			(*stop)()
		}
		if e.err == nil && cancelled(ctx) {
			r.running.Go(func() { then(r.locks.finish(ctx, c, e)) })
			return
		}
		then(e.public(), e.err)
	}
	if err := r.locks.waiters.addCaller(o, waited, c); err != nil {
		then(notEntered(err))
		return
	}
	stopping := context.AfterFunc(ctx, func() {
		if r.locks.waiters.useChannel(c) {
			then(r.locks.timeOut(ctx, c))
		}
	})
	stop.Store(&stopping)
}

// errMoved means that another partition now owns the lock.
var errMoved = errors.New("the lock has moved to another partition")

// notEntered converts the error of a call that could not join a queue to the result of WaitAsync.
func notEntered(err error) (op.Result, error) {
	if errors.Is(err, errMoved) {
		return op.Result{Status: op.Moved}, nil
	}
	return op.Result{}, err
}

// timeOut finishes a call whose context has ended.
func (s *lockService) timeOut(ctx context.Context, c *caller) (op.Result, error) {
	if !cancelled(ctx) {
		if err := s.confirm(c); err != nil {
			s.waiters.leave(c, false)
			return s.finish(ctx, c, s.awaitResult(c, waitResult{err: err}))
		}
	}
	s.waiters.leave(c, cancelled(ctx))
	return s.finish(ctx, c, s.awaitResult(c, waitResult{}))
}

// awaitResult waits for the result of a call that is leaving. If the call merely did not get the
// lock, it reports e's error.
func (s *lockService) awaitResult(c *caller, e waitResult) waitResult {
	timer := time.NewTimer(endWait)
	defer timer.Stop()
	select {
	case got := <-c.end:
		if got.err == nil && !got.result.Done && got.result.Status == op.OK {
			got.err = e.err
		}
		return got
	case <-timer.C:
		s.waiters.abandon(c)
		return waitResult{err: ErrUncertain}
	}
}

// finish converts a waitResult to the result of WaitAsync. It releases a grant whose client has gone.
func (s *lockService) finish(ctx context.Context, c *caller, e waitResult) (op.Result, error) {
	if e.err != nil || !cancelled(ctx) {
		return e.public(), e.err
	}
	if e.alone && e.result.Done && !e.result.Found {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endWait)
		defer cancel()
		u := fsm.RequestBatch{expireGrant(&c.waiter.request, &e.result)}
		var results []op.Result
		p, err := s.submit(u)
		if err == nil {
			results, err = p.Await(ctx)
		}
		if s.proposer.rerouteIfFailed(u, results, err); err != nil {
			return op.Result{}, ErrUncertain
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
func (s *lockService) confirm(c *caller) error {
	if s.waiters.refusedByLog(c) {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, endWait)
	defer cancel()
	if err := s.confirmLeadership(ctx); ctx.Err() == nil {
		return err
	}
	return ErrNotLeader
}

// Leave declares that an owner has stopped waiting, so its waiter is skipped from now on. It has no
// effect while a call for that owner is running.
func (r *Replica) Leave(name, owner []byte) { r.locks.waiters.dismiss(name, owner) }

// Waiters returns the number of lock waiters at this replica, including absent ones.
func (r *Replica) Waiters() int { return int(r.locks.waiters.count.Load()) }

// WaitersFor returns the number of owners that wait for one lock.
func (r *Replica) WaitersFor(name []byte) int { return r.locks.waiters.waiting(name) }
