package locktable

import (
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/histogram"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/locks"
	"kahuna/mvcc"
)

// waitTable holds the leader's wait queues for the locks of a partition. It observes every applied
// change of a lock and proposes a LockAcquire for the waiters that are next in line: one writer,
// several readers, or as many as there are free permits. Waiters do not poll and cost no log
// entries.
//
// The table only decides what to propose. The state machine decides which owner gets a lock, so no
// mistake here can break mutual exclusion.
//
// Invariants:
//
//  1. No waiter gets the lock before an earlier one, unless it is a holder converting to another
//     mode or the earlier one is absent.
//  2. A non-empty queue always has a reason to make progress: a grant is in flight; or the first
//     waiter conflicts with the holders; or the first waiter is detached, until its caller returns or
//     detachGrace ends; or FailoverGrace is running.
//  3. The owner of a waiter without proposals in flight either does not hold the lock, as applied,
//     or is known from the log to hold it in another mode. A waiter therefore needs no entry to
//     find out whether it is a holder: the table sees that change when it is applied.
//  4. A caller gets no "nothing was changed" result until its waiter's proposals have ended.
//  5. Nothing is proposed for a waiter without a caller, so such a result stays true.
//  6. At most one caller receives the grant of a request with Replace.
type waitTable struct {
	waits *histogram.Durations
	// must not block or call ended synchronously
	submit   func(u fsm.RequestBatch, ended func([]op.Result, error)) error
	mono     func() time.Duration
	version  func() op.ClusterVersion
	after    func(d time.Duration, f func())     // calls f later, on another goroutine
	owns     func(name []byte) bool              // whether the partition owns the lock, as applied
	held     func(name []byte) lockMode          // how the lock is held, as applied
	holds    func(name, owner []byte) (may bool) // see leases.mayHold
	perLock  int
	quota    *WaiterQuota
	batchOps int
	count    atomic.Int64 // number of waiters; at 0, lock operations skip the table
	mu       sync.Mutex   // guards the fields below; never held across a wait
	leading  bool
	queues   waitQueues
	lastSeq  uint64
	unready  []*span // ranges whose leases are still being loaded
	// began is the start of the leadership or of a gained range while FailoverGrace is running, and
	// longAgo otherwise.
	began time.Duration
}

// span is the range [from, to).
type span struct{ from, to op.Position }

const (
	// detachGrace is how long a waiter whose call has timed out blocks those behind it. A node
	// that waits on behalf of its client calls again, or calls Leave, within this time.
	detachGrace = time.Second
	// FailoverGrace is how long a new leader, or one that has gained a range, withholds free locks
	// from waiters of the previous leader. The longest waiter may be the last to return: nodes
	// retry at intervals of up to 50 ms and may try the wrong node first.
	FailoverGrace = 150 * time.Millisecond
	longAgo       = math.MinInt64
	// absenceGrace is how long an absent owner can reclaim its position. Client libraries resend a
	// command on a new connection after a read timeout.
	absenceGrace = 5 * time.Second
	// grantBatch is the maximum number of grants in one request batch.
	grantBatch = 128
)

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

// observe receives the changes that the state machine has applied.
func (w *waitTable) observe(changes []mvcc.Change) {
	if w.count.Load() == 0 {
		return
	}
	for i := range changes {
		if c := &changes[i]; isLockRecord(c.Name) {
			w.changed(c)
		}
	}
}

func (w *waitTable) changed(c *mvcc.Change) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.queues[string(c.Name.Key)]
	if l == nil {
		return
	}
	before := l.held
	var state op.LockState // the holds in the changed record
	if c.Name.Space == op.SpaceHold {
		if !c.Record.Deleted {
			state.Holds = []op.Hold{{Owner: c.Name.Sub}}
		}
	} else if s, err := locks.Decode(c.Record); err == nil && !c.Record.Deleted {
		state, l.held = s.Inline(), modeOf(&s)
	} else {
		l.held = lockMode{}
	}
	l.arrive(&state)
	if l.held.freer(before) {
		w.grant(l)
	}
	w.serveHolders(l, &state)
}

// serveHolders proposes a renewal for waiters whose owners have acquired the lock through another
// request, such as a resent command, so that they get their token.
func (w *waitTable) serveHolders(l *waitQueue, state *op.LockState) {
	for i := range state.Holds {
		p := l.byOwner[string(state.Holds[i].Owner)]
		if p != nil && p.element != nil && p.inFlight == 0 && p.standing != converting && p.state == attended {
			w.proposeRenew(p)
		}
	}
}

// grant proposes the lock for the next waiters. This and the following methods require
// w.mu unless they lock it.
func (w *waitTable) grant(l *waitQueue) {
	t, doubtful := l.expected()
	w.grantAs(l, t, doubtful)
}

// grantAs is grant on the assumption that the lock is held as t.
func (w *waitTable) grantAs(l *waitQueue, t lockMode, blocked bool) {
	if l.ended {
		return
	}
	grants, others := l.ready(t, blocked)
	for _, p := range grants {
		l.quit(p)
		p.grant = grantProposed
		l.granting = lockMode{shared: p.request.Shared, permits: max(p.request.Permits, 1), holders: l.granting.holders + 1}
	}
	for batch := range slices.Chunk(grants, w.batchOps) {
		w.propose(batch, true)
	}
	for _, p := range others {
		w.proposeRenew(p)
	}
}

// proposeRenew proposes a LockRenew, which succeeds only if the owner holds the lock.
func (w *waitTable) proposeRenew(p *waiter) { w.propose([]*waiter{p}, false) }

// propose submits one LockAcquire (if enter) or LockRenew per waiter. If the submission is refused,
// their calls fail, which prevents a retry loop.
func (w *waitTable) propose(waiters []*waiter, enter bool) {
	batch := make(fsm.RequestBatch, len(waiters))
	for i, p := range waiters {
		p.inFlight++
		batch[i] = w.operation(p, enter)
	}
	asked := w.mono()
	err := w.submit(batch, func(results []op.Result, err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if err == nil {
			results = lockResults(waiters, batch, results)
		}
		w.ended(waiters, enter, asked, results, err)
		w.grant(waiters[0].queue)
	})
	if err != nil {
		w.ended(waiters, enter, asked, nil, err)
	}
}

// ended handles the results of a proposal for waiters of one queue. asked is the time of the
// proposal.
func (w *waitTable) ended(waiters []*waiter, enter bool, asked time.Duration, results []op.Result, err error) {
	for i, p := range waiters {
		p.inFlight--
		if enter {
			p.queue.grantEnded(p)
		}
		switch {
		case p.state == finished:
			if err == nil {
				w.releaseUndelivered(p, &results[i]) // another proposal has already finished the waiter
			}
			continue
		case err != nil:
			p.failed = worseError(p.failed, err)
		case results[i].Status.Retryable():
			p.rejected = &results[i]
		case results[i].Done || results[i].Status != op.OK:
			w.complete(p, results[i], asked)
			continue
		default:
			p.refused(&results[i])
		}
		if p.inFlight == 0 {
			w.reconcile(p)
		}
	}
}

// worseError returns the error with the weaker guarantee.
func worseError(a, b error) error {
	if a == nil || errors.Is(b, proposal.ErrUncertain) {
		return b
	}
	return a
}

// reconcile runs when a waiter's last proposal has ended without a grant. It ends the calls that
// have failed or timed out, and requeues the waiter if it still waits.
func (w *waitTable) reconcile(p *waiter) {
	failed, rejected := p.failed, p.rejected
	p.failed, p.rejected = nil, nil
	if p.queue.ended && failed == nil {
		failed = proposal.ErrNotLeader
	}
	var end waitResult
	switch {
	case failed != nil:
		end.err = failed
	case rejected != nil:
		end.result = *rejected
	case p.state == displaced:
		end = superseded
	}
	w.endCalls(p, end, func(c *caller) bool { return failed != nil || rejected != nil || c.leaving })
	w.checkIdle(p)
	p.queue.join(p)
}

// endCalls ends the selected calls of a waiter without a grant.
func (w *waitTable) endCalls(p *waiter, e waitResult, selected func(*caller) bool) {
	for _, c := range slices.Clone(p.callers) {
		if selected(c) {
			c.deliver(e)
			w.detach(c)
		}
	}
}

// complete finishes a waiter with a grant or a final error status. A grant without a caller is kept
// if the waiter is detached, and released otherwise.
func (w *waitTable) complete(p *waiter, r op.Result, asked time.Duration) {
	if r.Done {
		// A caller that arrived after the grant was proposed must ask again. The lease may have started
		// before its call, and it expects one that starts no earlier.
		late := func(c *caller) bool { return c.arrivedAt > asked && !c.cancelled }
		w.endCalls(p, waitResult{result: op.Result{Status: op.Again}}, late)
	}
	if r.Done && p.request.Replace {
		// The grant has a new token, so the log would refuse the same request of every other caller.
		first := p.firstCaller()
		w.endCalls(p, waitResult{result: op.Result{Status: op.Exists}}, func(c *caller) bool { return c != first })
	}
	live := p.live()
	if r.Done && !r.Found && live > 0 {
		w.waits.Observe(w.mono() - p.since)
	}
	switch {
	case r.Done && p.handle(grantArrived):
		p.granted, p.grantProposed = &r, asked
		p.queue.quit(p)
		return
	case len(p.callers) == 0:
		w.releaseUndelivered(p, &r)
	}
	for i, c := range p.callers {
		c.deliver(waitResult{result: r, alone: live == 1 && !c.cancelled || live == 0 && i == 0})
	}
	w.remove(p)
}

// releaseUndelivered ends a hold that no caller has learned of. The LockExpire names the grant, so
// it cannot end a later hold of the same owner. If it never reaches the log, the hold ends with its
// lease. It does nothing unless r, which may be nil, has begun a hold.
func (w *waitTable) releaseUndelivered(p *waiter, r *op.Result) {
	if r != nil && r.Done && !r.Found {
		_ = w.submit(fsm.RequestBatch{op.ReleaseGrant(&p.request, r, w.version())}, nil)
	}
}

func asRenew(o *op.LockAcquire) *op.LockRenew {
	return new(op.LockRenew(*o))
}

// remove finishes a waiter.
func (w *waitTable) remove(p *waiter) {
	p.handle(removed)
	w.unlist(p)
}

// unlist takes a waiter out of its queue and releases its quota.
func (w *waitTable) unlist(p *waiter) {
	l := p.queue
	l.quit(p)
	if l.ended || l.byOwner[string(p.request.Owner)] != p {
		return
	}
	delete(l.byOwner, string(p.request.Owner))
	w.count.Add(-1)
	w.quota.put()
	if len(l.byOwner) == 0 {
		delete(w.queues, string(l.name))
	}
}

// waiting returns the number of owners that wait for a lock.
func (w *waitTable) waiting(name []byte) int {
	if w.count.Load() == 0 {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if l := w.queues[string(name)]; l != nil {
		return l.present()
	}
	return 0
}

// list returns the first waiters of a lock, and the number of grants that are proposed but not applied.
func (w *waitTable) list(name []byte, limit int) (waiters []op.Result, proposed int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l := w.queues[string(name)]; l != nil {
		return l.list(limit, w.mono()), int64(l.granting.holders - l.arrived)
	}
	return nil, 0
}

// lead starts to accept callers.
func (w *waitTable) lead() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leading = true
	w.beginFailoverGrace()
}

// follow fails all callers with the given error. Those with proposals in flight get the results of
// the proposals first.
func (w *waitTable) follow(why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leading = false
	for _, l := range w.queues {
		w.endQueue(l, why)
	}
}

// narrow fails the callers that wait for locks which the partition no longer owns. They retry at
// the new owner.
func (w *waitTable) narrow(owns func(name []byte) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.queues {
		if !owns(l.name) {
			w.endQueue(l, proposal.ErrNotLeader)
		}
	}
}

// block refuses waiters in a range until unblock.
func (w *waitTable) block(s *span) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unready = append(w.unready, s)
}

// unblock accepts waiters in a range again. They return from its previous partition, so
// FailoverGrace applies as after a leader change.
func (w *waitTable) unblock(s *span) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unready = slices.DeleteFunc(w.unready, func(other *span) bool { return other == s })
	w.beginFailoverGrace()
}

func (w *waitTable) endQueue(l *waitQueue, why error) {
	l.ended = true
	delete(w.queues, string(l.name))
	for _, p := range l.byOwner {
		w.count.Add(-1)
		w.quota.put()
		p.handle(queueEnded)
		if p.inFlight > 0 {
			continue
		}
		p.handle(proposalsEnded)
		for _, c := range p.callers {
			c.deliver(waitResult{err: why})
		}
	}
}
