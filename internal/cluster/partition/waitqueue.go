package partition

import (
	"bytes"
	"container/list"
	"slices"
	"time"

	"kahuna/internal/op"
)

// waitQueue is the queue of one lock. All of it is guarded by the mutex of waiters.
//
// A place is in one of these states:
//
//	waiting    in the list, in the order of arrival; somebody waits for it, or will come back for it within returnGap
//	granting   its LockAcquire is on its way through the log
//	absent     its callers have left; it is passed over, and forgotten after absenceGrace
//	granted    it got the lock between two calls of its owner
//
// A waiting place may have a LockRenew under way, by which an owner that holds the lock already gets its token.
type waitQueue struct {
	name       []byte
	held       lockMode // as applied
	granting   lockMode // of the places that are granting
	arrived    int      // of these, how many owners are in held already
	byOwner    map[string]*waiter
	waiting    *list.List
	converting int  // of the waiting ones, how many hold the lock in another mode and wait to change over
	ended      bool // the leadership is over: nothing is proposed for it any more

	grantFrom time.Duration // who came before is not granted the lock yet: others who did may be ahead of him
}

func newWaitQueue(name []byte, held lockMode, from time.Duration) *waitQueue {
	return &waitQueue{name: bytes.Clone(name), held: held, byOwner: map[string]*waiter{}, waiting: list.New(), grantFrom: from}
}

// waiter is an owner's place in a line.
type waiter struct {
	queue         *waitQueue
	since         time.Duration // when its owner came, here or at the leader before
	seq           uint64        // in the order in which places were made here
	request       op.LockAcquire
	element       *list.Element // in the line's list; nil: not waiting
	callers       []*caller
	granting      bool
	arrived       bool // its owner is among the holders, though the end of its proposal is not told yet
	detached      bool // the last caller's time was over, not more: it is expected back
	paused        bool // what was proposed for it did not end well: nothing more is until a caller comes
	refusedByLog  bool // the log has answered since it was entered that the owner does not get the lock
	holds         bool // the owner holds the lock in another mode
	absent        bool // nobody waits for it, and nobody is expected back soon
	displaced     bool // out of the table, for its owner asked for another mode; what is under way is still to end
	finished      bool // answered, or ended without an answer
	inFlight      int  // proposals
	failed        error
	rejected      *op.Result
	granted       *op.Result    // between two calls of its owner; nil: nothing
	grantProposed time.Duration // when that was asked for
	leftAt        time.Duration // when the last caller went
}

// caller is one call of Wait.
type caller struct {
	waiter       *waiter
	arrivedAt    time.Duration    // what was asked for before does not do for it: its owner had not begun to wait
	end          chan waitResult  // with room for the one that comes
	callback     func(waitResult) // is told instead; nil: somebody waits at end
	ended        bool
	leaving      bool // its time is over; it waits for the end of what is under way
	cancelled    bool // nobody waits for its answer
	refusedByLog bool // the log has said during the call that the owner does not get the lock
}

// waitResult is what a caller gets.
type waitResult struct {
	result op.Result
	err    error
	alone  bool // no other caller was given this result
}

// public is the result as it is told outside.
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

// expected is how the lock is held when all grants under way take effect. doubtful: they can't all do so on top of how it is held,
// as when it was taken by somebody else first. Then their ends are to be waited for, for those who will be left out came first.
func (l *waitQueue) expected() (t lockMode, doubtful bool) {
	if l.granting.holders == 0 {
		return l.held, false
	}
	return l.held.plus(l.granting), !l.held.fits(l.granting)
}

// arrive notes whose owners of those that are granting are in a state that was applied.
func (l *waitQueue) arrive(state *op.LockState) {
	for i := 0; i < len(state.Holds) && l.arrived < l.granting.holders; i++ {
		if p := l.byOwner[string(state.Holds[i].Owner)]; p != nil && p.granting && !p.arrived {
			p.arrived = true
			l.arrived++
		}
	}
}

// grantEnded notes that the end of a place's LockAcquire is told.
func (l *waitQueue) grantEnded(p *waiter) {
	if p.arrived {
		l.arrived--
	}
	l.granting.holders--
	p.granting, p.arrived = false, false
}

// join puts a place among those that wait, in the order of arrival.
func (l *waitQueue) join(p *waiter) {
	if p.element != nil || p.granting || p.granted != nil || p.finished || p.out() {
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

// before tells whether a place is ahead of another one in the line.
func (p *waiter) before(q *waiter) bool {
	return p.since < q.since || p.since == q.since && p.seq < q.seq
}

// quit takes a place from among those that wait.
func (l *waitQueue) quit(p *waiter) {
	if p.element != nil {
		l.waiting.Remove(p.element)
		p.element = nil
		l.count(p, -1)
	}
}

func (l *waitQueue) count(p *waiter, n int) {
	if p.holds {
		l.converting += n
	}
}

// overtakes tells whether a request that does not wait in line would take the lock from somebody who does.
func (l *waitQueue) overtakes(o *op.LockAcquire) bool {
	coming := l.granting
	coming.holders -= l.arrived
	return l.waiting.Len() > 0 || coming.holders > 0 && (!l.held.fits(coming) || !l.held.plus(coming).fits(requestedMode(o)))
}

// present is how many wait: those who left do not count.
func (l *waitQueue) present() int { return l.waiting.Len() + l.granting.holders }

// ready are the places for which the log is to be asked when the lock is held as t. grants are those whose turn has come; none are when
// blocked, and none behind somebody who has to wait. others are answered without a turn: requests that clash with how the lock is held,
// and owners who hold it and can change over. That is no overtaking: who waits ahead waits for that owner.
func (l *waitQueue) ready(t lockMode, blocked bool) (grants, others []*waiter) {
	for e := l.waiting.Front(); e != nil; e = e.Next() {
		p := e.Value.(*waiter)
		switch {
		case p.paused:
			blocked = true
		case t.clashes(&p.request):
			if p.inFlight == 0 {
				others = append(others, p)
			}
		case p.holds && t.holders > 0:
			if blocked = true; p.inFlight == 0 && t.admits(&p.request, true) {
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

// out tells whether a place is in no table any more, so that it only waits for what is under way.
func (p *waiter) out() bool { return p.queue.ended || p.displaced }

// live are the callers whose answer somebody waits for.
func (p *waiter) live() (n int) {
	for _, c := range p.callers {
		if !c.cancelled {
			n++
		}
	}
	return n
}

// drop forgets one caller.
func (p *waiter) drop(c *caller) {
	if i := slices.Index(p.callers, c); i >= 0 {
		p.callers = slices.Delete(p.callers, i, i+1)
	}
}

// sameMode tells whether a request is for what the place waits for.
func (p *waiter) sameMode(o *op.LockAcquire) bool {
	return p.request.Shared == o.Shared && max(p.request.Permits, 1) == max(o.Permits, 1)
}

// refused notes that the log has said that an owner does not get the lock.
func (p *waiter) refused(r *op.Result) {
	p.refusedByLog = true
	for _, c := range p.callers {
		c.refusedByLog = true
	}
	listed := p.element != nil
	p.queue.quit(p)
	if p.holds = r.Found; listed {
		p.queue.join(p)
	}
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

// rewrite is what an operation becomes that would overtake somebody; else the operation itself.
func (qs waitQueues) rewrite(o op.Op) op.Op {
	switch o := o.(type) {
	case *op.LockAcquire:
		if l := qs[string(o.Name)]; l != nil && l.overtakes(o) {
			return &op.LockRenew{Name: o.Name, Owner: o.Owner, TTLMilli: o.TTLMilli, Shared: o.Shared, Permits: o.Permits}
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
