package locktable

import (
	"bytes"
	"container/list"
	"time"

	"kahuna/internal/op"
)

// waitQueue is the queue of one lock. The mutex of the waitTable guards it.
type waitQueue struct {
	name       []byte
	held       lockMode // the lock's applied state
	granting   lockMode // the mode and number of the grants in flight
	arrived    int      // how many of those grants held already includes
	byOwner    map[string]*waiter
	waiting    *list.List
	converting int  // number of waiters that hold the lock in another mode
	ended      bool // the leadership has ended, so nothing more is proposed

	// grantFrom delays waiters that began to wait before this time, at the previous leader, because
	// waiters ahead of them may not have returned yet.
	grantFrom time.Duration
}

func newWaitQueue(name []byte, held lockMode, from time.Duration) *waitQueue {
	return &waitQueue{name: bytes.Clone(name), held: held, byOwner: map[string]*waiter{}, waiting: list.New(), grantFrom: from}
}

// caller is one call of WaitAsync.
type caller struct {
	waiter       *waiter
	arrivedAt    time.Duration   // a grant proposed before this time does not satisfy the call
	end          chan waitResult // buffered; receives the result unless callback is set
	callback     func(waitResult)
	ended        bool
	leaving      bool // the call has timed out and waits for the proposals in flight
	cancelled    bool // the client has gone
	refusedByLog bool // during this call, a proposal has confirmed that the owner does not get the lock
}

// waitResult is the result of one call.
type waitResult struct {
	result op.Result
	err    error
	alone  bool // no other caller received this result
}

// public returns the result as WaitAsync reports it. A grant shared with another caller has
// Found set.
func (e *waitResult) public() op.Result {
	r := e.result
	r.Found = r.Found || r.Done && !e.alone
	return r
}

func (c *caller) deliver(e waitResult) {
	switch {
	case c.ended:
		return
	case c.callback != nil:
		c.callback(e)
	default:
		c.end <- e
	}
	c.ended = true
}

// expected returns how the lock will be held if all grants in flight succeed. doubtful is true if
// they cannot all succeed, for example because another request took the lock first. New grants must
// then wait for their results, because the waiters that lose are ahead in the queue.
func (l *waitQueue) expected() (t lockMode, doubtful bool) {
	if l.granting.holders == 0 {
		return l.held, false
	}
	return l.held.plus(l.granting), !l.held.fits(l.granting)
}

// arrive moves to grantApplied the waiters whose owners are holders in an applied state.
func (l *waitQueue) arrive(state *op.LockState) {
	for i := 0; i < len(state.Holds) && l.arrived < l.granting.holders; i++ {
		if p := l.byOwner[string(state.Holds[i].Owner)]; p != nil && p.grant == grantProposed {
			p.grant = grantApplied
			l.arrived++
		}
	}
}

// grantEnded records that the result of a waiter's LockAcquire has been delivered.
func (l *waitQueue) grantEnded(p *waiter) {
	if p.grant == grantApplied {
		l.arrived--
	}
	l.granting.holders--
	p.grant = noGrant
}

// join inserts a waiter into the queue in order of arrival.
func (l *waitQueue) join(p *waiter) {
	if p.element != nil || p.grant != noGrant || !p.state.hasPosition() {
		return
	}
	e := l.waiting.Back()
	if first := l.waiting.Front(); first != nil && p.before(first.Value.(*waiter)) {
		e = nil
	}
	for e != nil && p.before(e.Value.(*waiter)) {
		e = e.Prev()
	}
	if e == nil {
		p.element = l.waiting.PushFront(p)
	} else {
		p.element = l.waiting.InsertAfter(p, e)
	}
	l.count(p, 1)
}

// quit removes a waiter from the queue.
func (l *waitQueue) quit(p *waiter) {
	if p.element != nil {
		l.waiting.Remove(p.element)
		p.element = nil
		l.count(p, -1)
	}
}

func (l *waitQueue) count(p *waiter, n int) {
	if p.standing == converting {
		l.converting += n
	}
}

// overtakes reports whether a request from outside the queue would take the lock from a waiter.
func (l *waitQueue) overtakes(o *op.LockAcquire) bool {
	coming := l.granting
	coming.holders -= l.arrived
	return l.waiting.Len() > 0 || coming.holders > 0 && (!l.held.fits(coming) || !l.held.plus(coming).fits(requestedMode(o)))
}

// present returns the number of waiters, not counting absent ones.
func (l *waitQueue) present() int { return l.waiting.Len() + l.granting.holders }

// list returns the first waiters in the form of op.LockQueue.
func (l *waitQueue) list(limit int, now time.Duration) (waiters []op.Result) {
	for e := l.waiting.Front(); e != nil && len(waiters) < limit; e = e.Next() {
		p := e.Value.(*waiter)
		wanted := op.LockState{Shared: p.request.Shared, Permits: p.request.Permits, Holds: []op.Hold{{Owner: p.request.Owner}}}
		waiters = append(waiters, op.Result{Lock: &wanted, Int: (now - p.since).Milliseconds()})
	}
	return waiters
}

// ready returns the waiters that need a proposal if the lock is held as t.
//
// grants are the waiters that are next in line. There are none if blocked is set, and none after a
// waiter that must keep waiting. others are served out of order: requests that clash with the
// current number of permits, and holders that can convert to another mode. A conversion overtakes
// no one, because the waiters ahead are waiting for that holder anyway.
func (l *waitQueue) ready(t lockMode, blocked bool) (grants, others []*waiter) {
	for e := l.waiting.Front(); e != nil; e = e.Next() {
		p := e.Value.(*waiter)
		switch {
		case p.state != attended:
			blocked = true
		case t.clashes(&p.request):
			if p.inFlight == 0 {
				others = append(others, p)
			}
		case p.standing == converting && t.holders > 0:
			blocked = true
			if p.inFlight == 0 && t.admits(&p.request, true) {
				others = append(others, p)
			}
		case !blocked && p.since >= l.grantFrom && t.admits(&p.request, false):
			t = t.plus(requestedMode(&p.request))
			grants = append(grants, p)
		default:
			blocked = true
		}
		if blocked && l.converting == 0 {
			break
		}
	}
	return grants, others
}

// waitQueues holds the wait queues of a partition by lock name.
type waitQueues map[string]*waitQueue

func (qs waitQueues) rewriteAll(ops []op.Op) (result []op.Op, changed bool) {
	for i, o := range ops {
		rewritten := qs.rewrite(o)
		if rewritten == o {
			continue
		}
		if !changed {
			ops, changed = append([]op.Op(nil), ops...), true
		}
		ops[i] = rewritten
	}
	return ops, changed
}

// rewrite returns o with every LockAcquire that would overtake a waiter replaced, or o itself if
// there is none.
func (qs waitQueues) rewrite(o op.Op) op.Op {
	switch o := o.(type) {
	case *op.LockAcquire:
		if l := qs[string(o.Name)]; l != nil && l.overtakes(o) {
			return asRenew(o)
		}
	case *op.Multi:
		if ops, changed := qs.rewriteAll(o.Ops); changed {
			return &op.Multi{Ops: ops, Watches: o.Watches}
		}
	case *op.Prepare:
		if ops, changed := qs.rewriteAll(o.Ops); changed {
			part := *o
			part.Ops = ops
			return &part
		}
	case *op.CommitMulti:
		if ops, changed := qs.rewriteAll(o.Ops); changed {
			part := *o
			part.Ops = ops
			return &part
		}
	}
	return o
}
