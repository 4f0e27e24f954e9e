package locktable

import (
	"bytes"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/histogram"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// waitTable holds the leader's wait queues for the locks of a partition. This file admits and ends their
// calls, and turns.go decides whose turn it is.
//
// The table proposes the write of a call at most once, and nothing else. The state machine decides which
// owner gets a lock, and refuses the copies of a write by its request ID. So no mistake here can break
// mutual exclusion or repeat a request, and the timers affect only the order of waiters.
//
// Invariants:
//
//  1. No waiter is served before an earlier one, unless the earlier one is absent.
//  2. A non-empty queue always has a reason to make progress: a waiter is served; or the first waiter
//     conflicts with the holders; or it is detached; or FailoverGrantDelay is running.
//  3. A call that ends without the result of the log, or ErrUncertain, was not proposed.
type waitTable struct {
	waits   *histogram.Durations
	submit  func(*proposal.Pending) error // must not block or finish the request synchronously
	mono    func() time.Duration
	after   func(d time.Duration, f func())       // calls f later, on another goroutine
	owns    func(name []byte) bool                // whether the partition owns the lock, as applied
	held    func(name []byte) lockMode            // how the lock is held, as applied
	token   func(name, owner []byte) op.Timestamp // see ttlTimers.token
	pace    *pace.Meter
	perLock int
	quota   *WaiterQuota
	count   atomic.Int64 // number of waiters; at 0, lock operations skip the table

	mu      sync.Mutex // guards the fields below; never held across a wait
	leading bool
	queues  map[string]*waitQueue
	lastSeq uint64
	unready []*span // ranges whose timers are still being loaded
	// began is the start of the leadership or of a gained range while FailoverGrantDelay is running, and
	// longAgo otherwise.
	began time.Duration
}

// span is the range [from, to).
type span struct{ from, to op.Position }

const (
	// detachedTimeout is how long a waiter without a call blocks those behind it. A node that waits on
	// behalf of its client calls again or calls Leave within this time, plus that of a write.
	detachedTimeout = time.Second
	// turnTimeout is how long a woken waiter keeps its turn, in addition to the time for its commit. Its write may spend the
	// default request timeout behind a backlog. If the next waiter were woken meanwhile, their intents would block each other.
	turnTimeout = 5 * time.Second
	// FailoverGrantDelay is how long a new leader, or one that has gained a range, withholds free locks
	// from waiters of the previous leader. The longest waiter may be the last to return: nodes
	// retry at intervals of up to 50 ms and may try the wrong node first.
	FailoverGrantDelay = 150 * time.Millisecond
	// failoverRoundTrips are added to FailoverGrantDelay: a node learns of the change, finds the leader, and subscribes there.
	failoverRoundTrips = 4
	longAgo            = math.MinInt64
	// absentTimeout is how long an absent owner can reclaim its position. Client libraries resend a
	// command on a new connection after a read timeout.
	absentTimeout = 5 * time.Second
)

// FailoverTime returns FailoverGrantDelay plus the round trips of a returning waiter.
func FailoverTime(m *pace.Meter) time.Duration {
	return FailoverGrantDelay + failoverRoundTrips*m.RoundTrip()
}

// WaiterQuota limits the number of lock waiters across all partitions of a node.
type WaiterQuota struct {
	Max   int64
	taken atomic.Int64
}

func (q *WaiterQuota) take() bool {
	if q.taken.Add(1) > q.Max {
		q.taken.Add(-1)
		return false
	}
	return true
}

func (q *WaiterQuota) put() { q.taken.Add(-1) }

// add adds a call to its owner's waiter, or ends it. It runs contextEnded when the call's context ends.
func (w *waitTable) add(c *call, contextEnded func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	o := c.Acquire
	if !w.leading || slices.ContainsFunc(w.unready, func(s *span) bool { return fsm.InRange(o.Name, s.from, s.to) }) {
		c.end(op.Result{}, proposal.ErrNotLeader)
		return
	}
	if !w.owns(o.Name) { // a queue here would never move, and would keep its owners from the right one
		c.end(op.Result{Status: op.Moved}, nil)
		return
	}
	p := w.find(o.Name, o.Owner)
	if p != nil && !p.sameMode(o) {
		if c.Request != nil { // It may be a late copy. A live sender returns with a watch.
			c.end(op.Result{Status: op.Again}, nil)
			return
		}
		w.remove(p, Superseded.Result(), nil)
		w.advance(p.queue)
		p = nil
	}
	if p == nil {
		p = w.newWaiter(c)
	}
	if p == nil {
		c.end(op.Result{}, ErrTooManyWaiters)
		return
	}
	c.waiter, c.stop = p, context.AfterFunc(c.ctx, contextEnded)
	p.calls, p.woken = append(p.calls, c), false
	p.setState(attended)
	w.answerOutOfTurn(p)
	w.advance(p.queue)
}

// find returns an owner's waiter, or nil. This and the following methods require w.mu unless they lock it.
func (w *waitTable) find(name, owner []byte) *waiter {
	if l := w.queues[string(name)]; l != nil {
		return l.byOwner[string(owner)]
	}
	return nil
}

// newWaiter returns an absent waiter for a call, or nil if a limit is reached.
func (w *waitTable) newWaiter(c *call) *waiter {
	o := c.Acquire
	l := w.queues[string(o.Name)]
	if l != nil && w.perLock > 0 && len(l.byOwner) >= w.perLock || !w.quota.take() {
		return nil
	}
	w.count.Add(1)
	if l == nil {
		l = &waitQueue{name: string(o.Name), held: w.held(o.Name), byOwner: map[string]*waiter{}, grantFrom: w.began}
		w.queues[l.name] = l
	}
	w.lastSeq++
	p := &waiter{queue: l, since: w.mono() - c.Waited, seq: w.lastSeq, request: *o}
	p.request.Name, p.request.Owner = bytes.Clone(o.Name), bytes.Clone(o.Owner)
	l.byOwner[string(o.Owner)] = p
	return p
}

// remove removes a waiter, and ends the calls that still wait with a result.
func (w *waitTable) remove(p *waiter, res op.Result, err error) {
	for _, c := range p.calls {
		c.end(res, err)
	}
	p.calls = nil
	p.setState(removed)
	l := p.queue
	delete(l.byOwner, string(p.request.Owner))
	w.count.Add(-1)
	w.quota.put()
	if len(l.byOwner) == 0 {
		delete(w.queues, l.name)
	}
}

// detach keeps the position of a waiter without calls for detachedTimeout.
func (w *waitTable) detach(p *waiter) {
	p.setState(detached)
	w.unlessChanged(p, func() time.Duration { return detachedTimeout + w.pace.Write() }, w.skip)
}

// skip makes a waiter without calls absent.
func (w *waitTable) skip(p *waiter) {
	p.setState(absent)
	w.unlessChanged(p, func() time.Duration { return absentTimeout }, func(p *waiter) { w.remove(p, op.Result{}, nil) })
	w.advance(p.queue)
}

// unlessChanged calls f after a timeout, unless the waiter's state has been set again by then. It asks for the
// timeout again at its end, because the cluster may have become slower.
func (w *waitTable) unlessChanged(p *waiter, timeout func() time.Duration, f func(*waiter)) {
	changes, began := p.changes, w.mono()
	var check func()
	check = func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if p.changes != changes {
			return
		}
		if left := began + timeout() - w.mono(); left > 0 {
			w.after(left, check)
			return
		}
		f(p)
	}
	w.after(timeout(), check)
}

// dequeue ends a call that waits for its turn, and passes its waiter to ifLast if that has no other call.
func (w *waitTable) dequeue(c *call, err error, ifLast func(*waiter)) {
	p := c.waiter
	if p == nil {
		return
	}
	c.end(TimedOut.Result(), err)
	p.calls = slices.DeleteFunc(p.calls, func(other *call) bool { return other == c })
	if len(p.calls) == 0 {
		ifLast(p)
	}
}

// cancel ends a call whose caller has gone, unless it is proposed.
func (w *waitTable) cancel(c *call) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dequeue(c, c.ctx.Err(), w.skip)
}

// timeOut ends a call whose time is over with err, which may be nil. It returns false if the call is proposed
// and still has no result.
func (w *waitTable) timeOut(c *call, err error) (ended bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c.waiter != nil { // FailoverGrantDelay must not make the call miss a free lock.
		w.open(c.waiter.queue)
	}
	w.dequeue(c, err, w.detach)
	return c.then == nil
}

// abandon ends a proposed call without its result.
func (w *waitTable) abandon(c *call) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c.end(op.Result{}, proposal.ErrUncertain)
}

func (w *waitTable) leave(name, owner []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.find(name, owner); p != nil && (p.state == detached || p.woken) {
		p.woken = false
		w.skip(p)
	}
}

// waiting returns the number of owners that wait for a lock, not counting absent ones.
func (w *waitTable) waiting(name []byte) int {
	if w.count.Load() == 0 {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if l := w.queues[string(name)]; l != nil {
		return l.waiting.Len() + l.serving.holders
	}
	return 0
}

// longestWait returns for how long the first waiter of any lock has waited, or 0.
func (w *waitTable) longestWait() (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.mono()
	for _, l := range w.queues {
		if p := l.first(); p != nil {
			longest = max(longest, now-p.since)
		}
	}
	return longest
}

// list returns the first waiters of a lock, and the number of those that are being served.
func (w *waitTable) list(name []byte, limit int) (waiters []op.Result, serving int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l := w.queues[string(name)]; l != nil {
		return l.list(limit, w.mono()), int64(l.serving.holders)
	}
	return nil, 0
}

// lead starts to accept calls.
func (w *waitTable) lead() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leading = true
	w.beginFailoverGrantDelay()
}

// follow fails all calls with an error. Those that are proposed get their results instead.
func (w *waitTable) follow(why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leading = false
	for _, l := range w.queues {
		w.endQueue(l, why)
	}
}

// narrow fails the calls for locks that the partition no longer owns. They retry at the new owner.
func (w *waitTable) narrow(owns func(name []byte) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, l := range w.queues {
		if !owns([]byte(name)) {
			w.endQueue(l, proposal.ErrNotLeader)
		}
	}
}

func (w *waitTable) endQueue(l *waitQueue, why error) {
	for _, p := range l.byOwner {
		w.remove(p, op.Result{}, why)
	}
}

// block refuses calls in a range until unblock.
func (w *waitTable) block(s *span) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unready = append(w.unready, s)
}

// unblock accepts calls in a range again. Its waiters return from its previous partition, so
// FailoverGrantDelay applies as after a leader change.
func (w *waitTable) unblock(s *span) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unready = slices.DeleteFunc(w.unready, func(other *span) bool { return other == s })
	w.beginFailoverGrantDelay()
}

// beginFailoverGrantDelay gives waiters time to return from the previous leader.
func (w *waitTable) beginFailoverGrantDelay() {
	began := w.mono()
	w.began = began
	w.after(FailoverTime(w.pace), func() {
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

// open lifts FailoverGrantDelay from a queue.
func (w *waitTable) open(l *waitQueue) {
	l.grantFrom = longAgo
	w.advance(l)
}
