package partition

import (
	"bytes"
	"math"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// enter adds a call to its owner's place. Its ending comes by its channel.
func (w *waitTable) enter(o *op.LockAcquire) (*caller, error) {
	c := &caller{end: make(chan waitResult, 1)}
	return c, w.addCaller(o, 0, c)
}

// useChannel has the ending of a parked call come by its channel from now on. False: it has ended.
func (w *waitTable) useChannel(c *caller) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.ended {
		return false
	}
	c.callback, c.end = nil, make(chan waitResult, 1)
	return true
}

// addCaller adds a call to its owner's place, which is made when there is none.
func (w *waitTable) addCaller(o *op.LockAcquire, waited time.Duration, c *caller) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.leading || slices.ContainsFunc(w.unready, func(s *span) bool { return fsm.InRange(o.Name, s.from, s.to) }) {
		return ErrNotLeader
	}
	if !w.owns(o.Name) { // a line for it would stand still, and keep its owners from the right one
		return errMoved
	}
	p, err := w.waiterFor(o, waited)
	if err != nil {
		return err
	}
	c.waiter, c.arrivedAt = p, w.mono()-waited
	longer := o.TTLMilli > p.request.TTLMilli
	if longer {
		c.arrivedAt = w.mono() // what was asked for before does not do
	}
	if longer || len(p.callers) == 0 {
		p.request.TTLMilli = o.TTLMilli
	}
	p.callers = append(p.callers, c)
	old := p.granted
	if old != nil && !w.holds(p.request.Name, p.request.Owner) {
		old = nil // it has ended before anybody was told
	}
	if old != nil && p.grantProposed >= c.arrivedAt {
		w.complete(p, *old, p.grantProposed)
		return nil
	}
	p.granted = nil
	p.absent, p.detached, p.paused = false, false, false
	p.queue.join(p)
	if old != nil {
		w.restartLease(p, old)
	}
	w.grant(p.queue)
	if !p.refusedByLog && !p.finished && p.inFlight == 0 && len(p.callers) > 0 && w.needsProposal(p) {
		w.proposeRenew(p)
	}
	return nil
}

// restartLease has the lease begin again of a place that was granted the lock before its owner began this wait: whoever asks counts on a lease that
// lasts from then on. A grant that nobody was told of is given back for another one, so that this can be given back in its turn.
func (w *waitTable) restartLease(p *waiter, old *op.Result) {
	if old.Found {
		w.proposeRenew(p)
		return
	}
	w.releaseUndelivered(p, old)
	w.freedBy(p.request.Name, p.request.Owner)
}

// needsProposal tells whether the log may have another answer for an owner who waits than that he is to wait: he may hold the lock, or
// the request clashes with how it is held. Who is just to wait costs no log entry.
func (w *waitTable) needsProposal(p *waiter) bool {
	t, _ := p.queue.expected()
	return t.clashes(&p.request) || w.holds(p.request.Name, p.request.Owner)
}

// waiterFor is an owner's place in the line of a lock. Who asks for another mode than it waits for loses that place.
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
		return nil, ErrWaiters
	}
	w.count.Add(1)
	if l == nil {
		l = newWaitQueue(o.Name, w.held(o.Name), w.began)
		w.queues[string(l.name)] = l
	}
	w.lastSeq++
	request := *o
	request.Name, request.Owner = l.name, bytes.Clone(o.Owner)
	p := &waiter{queue: l, since: w.mono() - waited, seq: w.lastSeq, request: request}
	l.byOwner[string(request.Owner)] = p
	return p, nil
}

// superseded is told to the calls for a mode that their owner does not want any more.
var superseded = waitResult{result: op.Result{Found: true}}

// displace ends the calls for a place whose owner wants something else now. What is under way for them is waited for.
func (w *waitTable) displace(p *waiter) {
	if p.granted != nil && !p.granted.Found {
		w.releaseUndelivered(p, p.granted)
	}
	w.remove(p)
	if p.displaced = p.inFlight > 0; p.displaced {
		p.finished = false
	}
	for _, c := range p.callers {
		if c.leaving = true; p.finished {
			c.deliver(superseded)
		}
	}
}

// leave ends a call whose time is over. The caller then reads its ending, which comes when nothing is under way for it any more.
func (w *waitTable) leave(c *caller, gone bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.ended {
		return
	}
	if c.cancelled = gone; !gone {
		w.open(c.waiter.queue)
	}
	if c.waiter.inFlight > 0 {
		c.leaving = true
		return
	}
	c.deliver(waitResult{})
	w.detach(c)
}

// abandon ends a call that does not wait for its ending.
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
	if p := l.byOwner[string(owner)]; p != nil && len(p.callers) == 0 {
		w.notReturned(p)
	}
}

// preventOvertaking gives the unit in which requests for locks that others wait for are such as make no new holder: who did not wait in line
// does not overtake those who did; changed tells that there were such. Of no cost while nobody waits.
func (w *waitTable) preventOvertaking(u fsm.Unit) (result fsm.Unit, changed bool) {
	if w.count.Load() == 0 {
		return u, false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queues.rewriteAll(u)
}

// anticipate proposes, behind a unit that was just put into the queue, the locks that it frees for those whose turn it is then. So a
// lock is passed on in one log entry. When the unit frees nothing, who was proposed does not get the lock and waits on.
func (w *waitTable) anticipate(u fsm.Unit) {
	if w.count.Load() == 0 {
		return
	}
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

// freedBy is freed for one owner who lets the lock go. One who does not hold it frees nothing.
func (w *waitTable) freedBy(name, owner []byte) {
	if w.queues[string(name)] != nil && w.holds(name, owner) {
		w.freed(name, 1)
	}
}

// freed proposes a lock as if so many of its holders had gone. While grants are under way it does not.
func (w *waitTable) freed(name []byte, holders int) {
	if l := w.queues[string(name)]; l != nil && l.granting.holders == 0 && l.held.holders > 0 {
		t := l.held
		t.holders = max(0, t.holders-holders)
		w.grantAs(l, t, false)
	}
}
