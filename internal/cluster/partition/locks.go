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
	s.leases = newLeases(c.cfg.Clock, c.machine.Owns, s.submitEach)
	s.waiters = &waitTable{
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

func (s *lockService) submit(u fsm.Unit) (*Pending, error) {
	if s.term.Load() == 0 {
		return nil, ErrNotLeader
	}
	u, _ = s.waiters.preventOvertaking(u)
	return s.submitAndGrant(newPending(u))
}

// submitEach submits each operation as its own request batch, all for the same log entry. The
// Pending of an operation that was refused is nil.
func (s *lockService) submitEach(ops []op.Op) []*Pending {
	s.proposer.queue.hold()
	defer s.proposer.queue.release()
	sent := make([]*Pending, len(ops))
	for i, o := range ops {
		sent[i], _ = s.submit(fsm.Unit{o})
	}
	return sent
}

// submitAndGrant is submit, with the locks that the operations free for those who wait for them, in the same log entry.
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
// remaining time of each lease and the number of waiters.
func (s *lockService) annotate(ops []op.Op, results []op.Result) {
	for i, o := range ops {
		res := &results[i]
		if info, ok := o.(*op.LockInfo); ok && res.Lock != nil {
			s.leases.remaining(info.Name, res.Lock)
			res.Int = int64(s.waiters.waiting(info.Name))
		} else if m := op.MultiOf(o); m != nil && len(res.Sub) == len(m.Ops) {
			s.annotate(m.Ops, res.Sub)
		}
	}
}

// gain takes over, on the leader, what has come to the partition: the leases of its locks start afresh, with the call of adopt. Until
// they have, nobody stands in a line there: how a lock is held would not be known.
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

// endWait bounds how long a call whose time is over waits for what is under way for it.
const endWait = 2 * time.Second

// Wait asks for a lock and waits for its turn: first come, first served. The lease begins when it is granted.
//
// When the time of ctx is over it answers that the owner does not get the lock, as LockAcquire does, but the owner's place is kept
// as if it waited on, for returnGap: who comes back within it goes on waiting. So a long wait can be made of slices. When ctx is
// cancelled, nobody waits any more: the place is passed over from then on, though for absenceGrace its owner can come back to it,
// and a grant that was under way is given back. Leave says the same of a wait made of slices.
//
// Found without Done says that the owner has asked for the lock in another mode since, and so does not wait for this one any more.
//
// A grant is told as Found, besides when the owner had the lock already, when another call of the same owner is told of it too: then it
// is not to be given back by who can't use it.
//
// A result that is a bounce is to be dealt with as that of any operation, and Wait called again, for the place is kept for
// returnGap. Errors: those of Submit, ErrWaiters, and ErrUncertain when the end of what was proposed was not seen, after which the
// owner may ask again, and gets its token if it was granted; ctx.Err() when that was cancelled. Save for ErrUncertain, nothing was
// changed.
func (r *Replica) Wait(ctx context.Context, o *op.LockAcquire) (op.Result, error) {
	if r.term.Load() == 0 {
		return op.Result{}, ErrNotLeader
	}
	c, err := r.locks.waiters.enter(o)
	if err != nil {
		return notEntered(err)
	}
	select {
	case e := <-c.end:
		return r.locks.finish(ctx, c, e)
	case <-ctx.Done():
		return r.locks.timeOut(ctx, c)
	}
}

// WaitThen is Wait for who does not wait himself: then is told the end, once, from any goroutine. It must not wait, nor call the
// replica. While nothing happens, who waits so costs a place in the line and no goroutine. waited is for how long the owner has waited
// elsewhere, as at the leader before: he stands before those who came later than he did there.
func (r *Replica) WaitThen(ctx context.Context, o *op.LockAcquire, waited time.Duration, then func(op.Result, error)) {
	if r.term.Load() == 0 {
		then(op.Result{}, ErrNotLeader)
		return
	}
	c := &caller{}
	var stop atomic.Pointer[func() bool]
	c.callback = func(e waitResult) { // w.mu is held
		if stop := stop.Load(); stop != nil { // else the end of ctx wakes it for nothing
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

// errMoved: the lock is another partition's by now.
var errMoved = errors.New("the lock has moved to another partition")

// notEntered is the end of a call that got no place.
func notEntered(err error) (op.Result, error) {
	if errors.Is(err, errMoved) {
		return op.Result{Status: op.Moved}, nil
	}
	return op.Result{}, err
}

// timeOut ends a call whose time is over, or that nobody waits for any more.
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

// awaitResult is what a call ends with whose time is over: what has come for it meanwhile, or else e.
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

// finish turns an ending to what Wait returns. A grant whose client is not there any more is given back.
func (s *lockService) finish(ctx context.Context, c *caller, e waitResult) (op.Result, error) {
	if e.err != nil || !cancelled(ctx) {
		return e.public(), e.err
	}
	if e.alone && e.result.Done && !e.result.Found {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endWait)
		defer cancel()
		u := fsm.Unit{expireGrant(&c.waiter.request, &e.result)}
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

func cancelled(ctx context.Context) bool { return errors.Is(ctx.Err(), context.Canceled) }

// confirm sees that the answer that an owner does not get a lock comes from a leader: by what the log has said during the call, or
// else by the read index.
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

// Leave says that nobody waits any more for an owner's turn: the place is passed over from now on. It is of no effect while a Wait
// for it is under way.
func (r *Replica) Leave(name, owner []byte) { r.locks.waiters.dismiss(name, owner) }

// Waiters is how many owners wait for locks of this partition here, and those lately gone.
func (r *Replica) Waiters() int { return int(r.locks.waiters.count.Load()) }

// WaitersFor is how many owners wait for one lock here.
func (r *Replica) WaitersFor(name []byte) int { return r.locks.waiters.waiting(name) }
