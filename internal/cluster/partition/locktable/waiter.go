package locktable

import (
	"container/list"
	"time"

	"kahuna/internal/op"
)

// waiter is one owner's entry in a wait queue. In any state it may have proposals in flight: a
// LockAcquire, or a LockRenew that returns the token to an owner that already holds the lock.
type waiter struct {
	queue   *waitQueue
	since   time.Duration // when the owner began to wait, here or at the previous leader
	seq     uint64        // creation order, which breaks ties
	request op.LockAcquire
	element *list.Element // its element in queue.waiting, or nil
	callers []*caller
	graces  uint64 // changes when a grace period begins or is cut short by a caller

	state    waiterState
	grant    grantPhase
	standing standing
	// leaseFull is set once the lease had no room for the hold, which only the waiter's node can make.
	leaseFull bool

	inFlight int        // number of proposals in flight
	failed   error      // the worst error of those proposals so far
	rejected *op.Result // their last retryable rejection

	granted       *op.Result    // the grant of an unclaimed waiter
	grantProposed time.Duration // when that grant was proposed
}

// waiterState is the state of a waiter. Only waiterTransitions changes it.
type waiterState uint8

const (
	attended  waiterState = iota + 1 // it has a caller; only this state gets new proposals
	detached                         // its caller is expected to return, so it blocks those behind it
	unclaimed                        // it got the lock while detached
	departed                         // no caller is expected, but proposals are in flight
	absent                           // it is skipped, and can reclaim its position for absenceGrace
	displaced                        // its owner has requested another mode; proposals are in flight
	orphaned                         // its queue has ended; proposals are in flight
	finished
)

type waiterEvent uint8

const (
	callerArrived  waiterEvent = iota
	callerTimedOut             // the last call has ended, and its client still waits
	callerGone                 // the last call was cancelled, the owner has left, or detachGrace is over
	grantArrived               // a grant has found no caller
	proposalsEnded             // no proposal is in flight
	modeChanged
	queueEnded
	removed
)

// waiterTransitions holds the next state by state and event. Any other event has no effect.
var waiterTransitions = [finished + 1][removed + 1]waiterState{
	attended:  {callerTimedOut: detached, callerGone: departed, modeChanged: displaced, queueEnded: orphaned, removed: finished},
	detached:  {callerArrived: attended, callerGone: departed, grantArrived: unclaimed, modeChanged: displaced, queueEnded: orphaned, removed: finished},
	unclaimed: {callerArrived: attended, grantArrived: unclaimed, modeChanged: displaced, queueEnded: orphaned, removed: finished},
	departed:  {callerArrived: attended, proposalsEnded: absent, modeChanged: displaced, queueEnded: orphaned, removed: finished},
	absent:    {callerArrived: attended, modeChanged: displaced, queueEnded: orphaned, removed: finished},
	displaced: {proposalsEnded: finished, removed: finished},
	orphaned:  {proposalsEnded: finished, removed: finished},
}

// handle applies an event and reports whether the waiter's state has a transition for it.
func (p *waiter) handle(e waiterEvent) bool {
	next := waiterTransitions[p.state][e]
	if next != 0 {
		p.state = next
	}
	return next != 0
}

// hasPosition reports whether a waiter in this state belongs in waitQueue.waiting while it has no
// grant in flight.
func (s waiterState) hasPosition() bool { return s == attended || s == detached || s == departed }

// grantPhase is the progress of a waiter's LockAcquire.
type grantPhase uint8

const (
	noGrant       grantPhase = iota
	grantProposed            // the LockAcquire is in flight
	grantApplied             // it is applied, but its result has not been delivered
)

// standing is what the log has shown about a waiter's owner.
type standing uint8

const (
	unconfirmed standing = iota // no proposal has been refused
	notHolder
	converting // the owner holds the lock in another mode
)

// before reports whether p is ahead of q.
func (p *waiter) before(q *waiter) bool {
	return p.since < q.since || p.since == q.since && p.seq < q.seq
}

// live returns the number of callers that are not cancelled.
func (p *waiter) live() (n int) {
	for _, c := range p.callers {
		if !c.cancelled {
			n++
		}
	}
	return n
}

// firstCaller returns the caller that has waited longest, or nil if there is none. It returns a
// cancelled caller only if all are cancelled.
func (p *waiter) firstCaller() *caller {
	var first *caller
	for _, c := range p.callers {
		if first == nil || first.cancelled && !c.cancelled || first.cancelled == c.cancelled && c.arrivedAt < first.arrivedAt {
			first = c
		}
	}
	return first
}

// sameMode reports whether o requests the mode that the waiter is waiting for, with the same lease
// and the same condition on the owner's hold.
func (p *waiter) sameMode(o *op.LockAcquire) bool {
	return p.request.Shared == o.Shared && max(p.request.Permits, 1) == max(o.Permits, 1) && p.request.Lease == o.Lease &&
		p.request.Token == o.Token && p.request.Replace == o.Replace
}

// refused records that a proposal did not get the lock for this waiter.
func (p *waiter) refused(r *op.Result) {
	for _, c := range p.callers {
		c.refusedByLog = true
	}
	listed := p.element != nil
	p.queue.quit(p)
	p.standing = notHolder
	if r.Found {
		p.standing = converting
	}
	if listed {
		p.queue.join(p)
	}
}
