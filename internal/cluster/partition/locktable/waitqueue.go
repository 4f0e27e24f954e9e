package locktable

import (
	"container/list"
	"time"

	"kahuna/internal/op"
)

// waitQueue is the queue of one lock. The mutex of the waitTable guards it.
type waitQueue struct {
	name    string
	held    lockMode // the lock's applied state
	serving lockMode // the mode and the number of the waiters in state served
	byOwner map[string]*waiter
	waiting list.List // the attended and the detached waiters, in order

	// grantFrom delays waiters that began to wait before this time, at the previous leader, because
	// waiters ahead of them may not have returned yet.
	grantFrom time.Duration
}

// waiter is one owner's entry in a wait queue.
type waiter struct {
	queue   *waitQueue
	since   time.Duration  // when the owner began to wait, here or at the previous leader
	seq     uint64         // creation order, which breaks ties
	request op.LockAcquire // that of its first call
	calls   []*call        // those that wait for the turn
	element *list.Element  // its element in queue.waiting, or nil
	state   waiterState
	changes uint64 // counts the calls of setState, so that a timer or a result can tell that it is late
	woken   bool   // a watch has reported its turn, and no call has come since
}

// waiterState is the state of a waiter. A call makes a waiter attended in any state, and a grant to its
// owner removes it.
//
//	from      event                                                  to
//	attended  its turn has come                                      served
//	attended  its calls have timed out or were answered out of turn  detached
//	attended  its callers have gone                                  absent
//	served    its write has not got the lock                         detached
//	served    turnTimeout has passed since its watch was woken       absent
//	detached  detachedTimeout has passed, or Table.Leave             absent
//	absent    absentTimeout has passed                               removed
type waiterState uint8

const (
	absent   waiterState = iota // it is skipped, but can reclaim its position
	attended                    // it has a call
	detached                    // another call is expected, so it blocks those behind it
	served                      // its write is expected to get the lock
	removed
)

// setState changes the state of a waiter, and the list and the count that follow from it.
func (p *waiter) setState(next waiterState) {
	l := p.queue
	if p.state == served {
		l.serving.holders--
	}
	if next == served {
		holders := l.serving.holders
		l.serving = requestedMode(&p.request)
		l.serving.holders += holders
	}
	switch listed := next == attended || next == detached; {
	case listed && p.element == nil:
		l.insert(p)
	case !listed && p.element != nil:
		l.waiting.Remove(p.element)
		p.element = nil
	}
	p.state = next
	p.changes++
}

// before reports whether p is ahead of q.
func (p *waiter) before(q *waiter) bool {
	return p.since < q.since || p.since == q.since && p.seq < q.seq
}

// sameMode reports whether o requests the mode that the waiter is waiting for, with the same lease
// and the same condition on the owner's hold.
func (p *waiter) sameMode(o *op.LockAcquire) bool {
	return requestedMode(&p.request) == requestedMode(o) && p.request.Lease == o.Lease &&
		p.request.Token == o.Token && p.request.Replace == o.Replace
}

// first returns the first listed waiter, or nil.
func (l *waitQueue) first() *waiter {
	if e := l.waiting.Front(); e != nil {
		return e.Value.(*waiter)
	}
	return nil
}

// insert lists a waiter in order of arrival.
func (l *waitQueue) insert(p *waiter) {
	if first := l.first(); first == nil || p.before(first) {
		p.element = l.waiting.PushFront(p)
		return
	}
	e := l.waiting.Back()
	for p.before(e.Value.(*waiter)) {
		e = e.Prev()
	}
	p.element = l.waiting.InsertAfter(p, e)
}

// expected returns how the lock will be held if all served waiters get it. doubtful is true if they cannot,
// because the lock is not released yet or another request has taken it. The next waiters must then wait for
// the results, because those that lose are ahead of them.
func (l *waitQueue) expected() (t lockMode, doubtful bool) {
	if l.serving.holders == 0 {
		return l.held, false
	}
	return l.held.plus(l.serving), !l.held.fits(l.serving)
}

// overtakes reports whether a request from outside the queue would take the lock from a waiter.
func (l *waitQueue) overtakes(o *op.LockAcquire) bool {
	if p := l.byOwner[string(o.Owner)]; p != nil && p.woken && p.sameMode(o) {
		return false
	}
	t, doubtful := l.expected()
	return l.waiting.Len() > 0 || l.serving.holders > 0 && (doubtful || !t.fits(requestedMode(o)))
}

// list returns the first waiters in the form of op.LockQueue.
func (l *waitQueue) list(limit int, now time.Duration) (waiters []op.Result) {
	for e := l.waiting.Front(); e != nil && len(waiters) < limit; e = e.Next() {
		p := e.Value.(*waiter)
		wanted := op.LockState{Shared: p.request.Shared, Permits: p.request.Permits, Holds: []op.Hold{{Owner: p.request.Owner}}}
		element := op.Result{Lock: &wanted}
		element.SetWaitedMilli((now - p.since).Milliseconds())
		waiters = append(waiters, element)
	}
	return waiters
}
