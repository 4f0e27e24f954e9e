package partition

import "time"

// detach removes a caller from its waiter. The waiter's proposals have ended, or the caller no
// longer waits for them.
func (w *waitTable) detach(c *caller) {
	p := c.waiter
	p.drop(c)
	switch {
	case len(p.callers) > 0:
	case c.cancelled:
		p.handle(callerGone)
		w.checkIdle(p)
	case p.handle(callerTimedOut): // its caller may report that the lock was not granted
		p.leftAt = w.mono()
		w.detached = append(w.detached, absence{p, p.leftAt})
		w.wake.notify()
	}
}

// checkIdle moves on a waiter that has only waited for its proposals, if they have ended. One that
// becomes absent is out of its queue until a caller returns.
func (w *waitTable) checkIdle(p *waiter) {
	if p.inFlight > 0 || !p.handle(proposalsEnded) || p.state != absent {
		return
	}
	p.queue.quit(p)
	p.standing, p.leftAt = unconfirmed, w.mono()
	w.absences = append(w.absences, absence{p, p.leftAt})
	w.wake.notify()
	w.grant(p.queue)
}

// run expires grace periods until stop is closed.
func (w *waitTable) run(stop <-chan struct{}) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		timer.Reset(w.overdue())
		select {
		case <-timer.C:
		case <-w.wake:
		case <-stop:
			return
		}
	}
}

// overdue handles the grace periods that have expired and returns the time until the next one.
func (w *waitTable) overdue() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.mono()
	for p := due(&w.detached, now-detachGrace); p != nil; p = due(&w.detached, now-detachGrace) {
		w.notReturned(p)
	}
	for p := due(&w.absences, now-absenceGrace); p != nil; p = due(&w.absences, now-absenceGrace) {
		if p.state == absent {
			w.remove(p)
		}
	}
	if w.began != longAgo && w.began <= now-FailoverGrace {
		w.began = longAgo // waiters have had time to return from the previous leader
		for _, l := range w.queues {
			w.open(l)
		}
	}
	next := time.Hour
	if w.began != longAgo {
		next = w.began + FailoverGrace - now
	}
	if len(w.detached) > 0 {
		next = min(next, w.detached[0].since+detachGrace-now)
	}
	if len(w.absences) > 0 {
		next = min(next, w.absences[0].since+absenceGrace-now)
	}
	return max(next, 0)
}

// open lifts the failover delay from a queue and grants the lock to whichever waiter is next.
func (w *waitTable) open(l *waitQueue) {
	if l.grantFrom != longAgo {
		l.grantFrom = longAgo
		w.grant(l)
	}
}

// due removes and returns the first waiter that has had no caller since the given time, or nil.
func due(all *[]absence, since time.Duration) *waiter {
	for len(*all) > 0 && (*all)[0].since <= since {
		a := (*all)[0]
		(*all)[0] = absence{}
		*all = (*all)[1:]
		if len(*all) == 0 {
			*all = nil
		}
		if p := a.waiter; p.state != finished && len(p.callers) == 0 && p.leftAt == a.since {
			return p
		}
	}
	return nil
}

// notReturned handles a detached waiter whose caller has not returned.
func (w *waitTable) notReturned(p *waiter) {
	switch p.state {
	case unclaimed:
		if !p.granted.Found {
			w.releaseUndelivered(p, p.granted)
		}
		w.remove(p)
	case detached:
		p.handle(callerGone)
		w.checkIdle(p)
	}
}
