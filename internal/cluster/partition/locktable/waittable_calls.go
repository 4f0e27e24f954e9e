package locktable

import (
	"bytes"
	"math"
	"slices"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// useChannel switches a call from its callback to its channel. It returns false if the call has
// already ended.
func (w *waitTable) useChannel(c *caller) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.ended {
		return false
	}
	c.callback, c.end = nil, make(chan waitResult, 1)
	return true
}

// addCaller attaches a call to its owner's waiter, which it creates if necessary.
func (w *waitTable) addCaller(o *op.LockAcquire, waited time.Duration, c *caller) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.leading || slices.ContainsFunc(w.unready, func(s *span) bool { return fsm.InRange(o.Name, s.from, s.to) }) {
		return proposal.ErrNotLeader
	}
	if !w.owns(o.Name) { // a queue here would never move, and would keep its owners from the right one
		return errMoved
	}
	p, err := w.waiterFor(o, waited)
	if err != nil {
		return err
	}
	c.waiter, c.arrivedAt = p, w.mono()-waited
	longer := o.TTLMilli > p.request.TTLMilli
	if longer {
		c.arrivedAt = w.mono() // an earlier proposal has too short a lease
	}
	if longer || len(p.callers) == 0 {
		p.request.TTLMilli = o.TTLMilli
	}
	p.callers = append(p.callers, c)
	p.graces++
	p.handle(callerArrived)
	old := p.granted
	p.granted = nil
	if old != nil && !w.holds(p.request.Name, p.request.Owner) {
		old = nil // the hold ended before any caller learned of it
	}
	if old != nil && p.grantProposed >= c.arrivedAt {
		w.complete(p, *old, p.grantProposed)
		return nil
	}
	p.queue.join(p)
	if old != nil {
		w.restartLease(p, old)
	}
	w.grant(p.queue)
	if p.state == attended && p.standing == unconfirmed && p.inFlight == 0 && w.needsProposal(p) {
		w.proposeRenew(p)
	}
	return nil
}

// restartLease handles a grant from before the current call, whose caller expects a lease that
// starts no earlier than the call. A hold that the owner had anyway is renewed. An undelivered
// grant is released and replaced by a new one, which can in turn be released if it is not
// delivered.
func (w *waitTable) restartLease(p *waiter, old *op.Result) {
	if old.Found {
		w.proposeRenew(p)
		return
	}
	w.releaseUndelivered(p, old)
	w.freedBy(p.request.Name, p.request.Owner)
}

// needsProposal reports whether the log could give a waiter a result other than "keep waiting": the
// owner may already hold the lock, or the request clashes with the number of permits. Plain waiting
// costs no log entry.
func (w *waitTable) needsProposal(p *waiter) bool {
	t, _ := p.queue.expected()
	return t.clashes(&p.request) || w.holds(p.request.Name, p.request.Owner)
}

// waiterFor finds or creates an owner's waiter. An owner that requests a different mode loses its
// position.
func (w *waitTable) waiterFor(o *op.LockAcquire, waited time.Duration) (*waiter, error) {
	l := w.queues[string(o.Name)]
	if l != nil {
		if p := l.byOwner[string(o.Owner)]; p != nil && p.sameMode(o) {
			return p, nil
		} else if p != nil {
			w.displace(p)
			l = w.queues[string(o.Name)]
		}
	}
	if l != nil && w.perLock > 0 && len(l.byOwner) >= w.perLock || !w.quota.take() {
		return nil, ErrTooManyWaiters
	}
	w.count.Add(1)
	if l == nil {
		l = newWaitQueue(o.Name, w.held(o.Name), w.began)
		w.queues[string(l.name)] = l
	}
	w.lastSeq++
	request := *o
	request.Name, request.Owner = l.name, bytes.Clone(o.Owner)
	p := &waiter{queue: l, since: w.mono() - waited, seq: w.lastSeq, request: request, state: attended}
	l.byOwner[string(request.Owner)] = p
	return p, nil
}

// superseded is the result of a call whose owner has since requested another mode.
var superseded = waitResult{result: op.Result{Found: true}}

// displace ends the calls of a waiter whose owner has requested another mode. They first wait for
// their proposals in flight.
func (w *waitTable) displace(p *waiter) {
	w.releaseUndelivered(p, p.granted)
	w.unlist(p)
	p.handle(modeChanged)
	w.checkIdle(p)
	for _, c := range p.callers {
		c.leaving = true
		if p.state == finished {
			c.deliver(superseded)
		}
	}
}

// leave ends a call whose context has ended. The caller then receives its result, which is
// delivered once no proposal is in flight for it.
func (w *waitTable) leave(c *caller, gone bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.ended {
		return
	}
	c.cancelled = gone
	if !gone {
		w.open(c.waiter.queue)
	}
	if c.waiter.inFlight > 0 {
		c.leaving = true
		return
	}
	c.deliver(waitResult{})
	w.detach(c)
}

// abandon ends a call without delivering a result.
func (w *waitTable) abandon(c *caller) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !c.ended {
		c.ended = true
		w.detach(c)
	}
}

func (w *waitTable) refusedByLog(c *caller) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return c.refusedByLog
}

func (w *waitTable) dismiss(name, owner []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.queues[string(name)]
	if l == nil {
		return
	}
	if p := l.byOwner[string(owner)]; p != nil {
		w.notReturned(p)
	}
}

// preventOvertaking replaces each LockAcquire that would overtake a waiter with a LockRenew, in a
// copy of the batch. changed reports whether there was any.
func (w *waitTable) preventOvertaking(u fsm.RequestBatch) (result fsm.RequestBatch, changed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queues.rewriteAll(u)
}

// anticipate proposes grants for the locks that a batch is about to release. The batch was just
// queued, so release and grant share one log entry. If the release has no effect, the grant fails
// and the waiter keeps its position.
func (w *waitTable) anticipate(u fsm.RequestBatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, o := range u {
		switch o := o.(type) {
		case *op.LockRelease:
			w.freedBy(o.Name, o.Owner)
		case *op.LockExpire:
			w.freedBy(o.Name, o.Owner)
		case *op.LockBreak:
			if o.AnyOwner {
				w.freed(o.Name, math.MaxInt)
			} else {
				w.freedBy(o.Name, o.Owner)
			}
		}
	}
}

// freedBy anticipates that one owner releases a lock. It does nothing if the owner is not a holder.
func (w *waitTable) freedBy(name, owner []byte) {
	if w.queues[string(name)] != nil && w.holds(name, owner) {
		w.freed(name, 1)
	}
}

// freed proposes grants as if the given number of holders had left. It does nothing while grants
// are in flight.
func (w *waitTable) freed(name []byte, holders int) {
	if l := w.queues[string(name)]; l != nil && l.granting.holders == 0 && l.held.holders > 0 {
		t := l.held
		t.holders = max(0, t.holders-holders)
		w.grantAs(l, t, false)
	}
}
