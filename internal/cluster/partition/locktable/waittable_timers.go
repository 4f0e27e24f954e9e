package locktable

import (
	"slices"
	"time"
)

// detach removes a caller from its waiter. The waiter's proposals have ended, or the caller no
// longer waits for them.
func (w *waitTable) detach(c *caller) {
	p := c.waiter
	p.callers = slices.DeleteFunc(p.callers, func(other *caller) bool { return other == c })
	switch {
	case len(p.callers) > 0:
	case c.cancelled:
		p.handle(callerGone)
		w.checkIdle(p)
	case p.handle(callerTimedOut): // its caller may report that the lock was not granted
		w.unlessReturned(p, detachGrace, w.notReturned)
	}
}

// checkIdle moves on a waiter that has only waited for its proposals, if they have ended. One that
// becomes absent is out of its queue until a caller returns.
func (w *waitTable) checkIdle(p *waiter) {
	if p.inFlight > 0 || !p.handle(proposalsEnded) || p.state != absent {
		return
	}
	p.queue.quit(p)
	p.standing = unconfirmed
	w.unlessReturned(p, absenceGrace, w.remove)
	w.grant(p.queue)
}

// unlessReturned calls f when a grace period ends, unless a caller has come to the waiter or another
// grace period has begun.
func (w *waitTable) unlessReturned(p *waiter, grace time.Duration, f func(*waiter)) {
	p.graces++
	current := p.graces
	w.after(grace, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if p.graces == current {
			f(p)
		}
	})
}

// beginFailoverGrace gives waiters time to return from the previous leader.
func (w *waitTable) beginFailoverGrace() {
	began := w.mono()
	w.began = began
	w.after(FailoverGrace, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.began != began {
			return
		}
		w.began = longAgo
		for _, l := range w.queues {
			w.open(l)
		}
	})
}

// open lifts the failover delay from a queue and grants the lock to whichever waiter is next.
func (w *waitTable) open(l *waitQueue) {
	if l.grantFrom != longAgo {
		l.grantFrom = longAgo
		w.grant(l)
	}
}

// notReturned handles a detached waiter whose caller has not returned.
func (w *waitTable) notReturned(p *waiter) {
	switch p.state {
	case unclaimed:
		w.releaseUndelivered(p, p.granted)
		w.remove(p)
	case detached:
		p.handle(callerGone)
		w.checkIdle(p)
	}
}
