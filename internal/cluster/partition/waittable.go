package partition

import (
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/locks"
	"kahuna/mvcc"
)

// waitTable is the leader's table of who waits for the partition's locks: first come, first served. It is told of every change of a
// lock as it is applied, and proposes a LockAcquire for those whose turn has come: for one, or for several readers, or for as many
// as there are permits. Nobody asks again and again, and who waits costs no log entry.
//
// The table only says for whom to ask. Who gets a lock is judged in the log, so nothing here can give it to two.
//
// What holds:
//
//  1. Of those who wait, none gets the lock before one that came earlier, save an owner who holds it and changes over, and save
//     those who left.
//  2. A line that is not empty has a grant under way, or its first place can't be granted as the lock is held, or its first place
//     rests, which ends when its caller comes back or returnGap is over, or those who waited at the leader before are still coming
//     back, for which returnTime is allowed. So no line is forgotten.
//  3. Of an owner who waits and has no proposal under way, either the lock is not held by it, as applied, or the log has said that it
//     holds it in another mode. So who does not hold it costs no log entry: a change that makes it a holder is seen as it is applied.
//  4. A caller whose place has proposals under way is not told that nothing was changed before they have ended.
type waitTable struct {
	submit   func(u fsm.Unit, ended func([]op.Result, error)) error // must not wait, and may call ended at once only from elsewhere
	mono     func() time.Duration
	owns     func(name []byte) bool              // the partition has the lock, as applied
	held     func(name []byte) lockMode          // how a lock is held, as applied
	holds    func(name, owner []byte) (may bool) // an owner may be one of its holders, as applied; not: it is none
	perLock  int
	quota    *Quota
	batchOps int
	count    atomic.Int64 // in the table; while it is 0, plain operations on locks pay nothing for it
	mu       sync.Mutex   // never held across a wait
	leading  bool
	queues   waitQueues
	lastSeq  uint64
	detached []absence     // of soft places, oldest first
	absences []absence     // of all places whose callers went, oldest first
	unready  []*span       // ranges in which it is not known yet how locks are held
	began    time.Duration // when the leadership began or a merge came, while those who waited before may still be coming back; else long ago
	wake     signal
}

// absence is a place whose last caller went at some time.
type absence struct {
	waiter *waiter
	since  time.Duration
}

const (
	// detachGrace is how long a place whose caller's time was over is held as if it were still there. Who waits on behalf of a client
	// of another node asks again within it.
	detachGrace = time.Second
	// failoverGrace is for how long after it began to lead, or took a range over, a leader gives no free lock to those who waited at the one
	// before it, for who has waited for longest may come last. Their nodes ask again every 50 ms at most, and may ask the wrong one first.
	failoverGrace = 150 * time.Millisecond
	longAgo       = math.MinInt64
	// absenceGrace is how long the owner of a place that nobody waits for any more can come back to it. Client libraries send a
	// command again after they gave up reading, on a new connection.
	absenceGrace = 5 * time.Second
	// grantBatch is how many grants of one lock go into one unit.
	grantBatch = 128
)

// Quota bounds how many owners wait for locks on one node, in all its partitions.
type Quota struct {
	Max   int64
	taken atomic.Int64
}

func (q *Quota) take() bool {
	if q == nil {
		return true
	}
	if q.taken.Add(1) > q.Max {
		q.taken.Add(-1)
		return false
	}
	return true
}

func (q *Quota) put() {
	if q != nil {
		q.taken.Add(-1)
	}
}

// observe is told of changes by the state machine.
func (w *waitTable) observe(changes []mvcc.Change) {
	if w.count.Load() == 0 {
		return
	}
	for i := range changes {
		if c := &changes[i]; c.Name.Space == op.SpaceLock {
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
	l.held = lockMode{}
	var state op.LockState
	if !c.Record.Deleted {
		if s, err := locks.Decode(c.Record); err == nil {
			state, l.held = s, modeOf(&s)
		}
	}
	l.arrive(&state)
	if l.held.freer(before) {
		w.grant(l)
	}
	w.serveHolders(l, &state)
}

// serveHolders asks for those who wait for a lock that they have got by another request meanwhile, as when a client sent its command
// again: they get their token.
func (w *waitTable) serveHolders(l *waitQueue, state *op.LockState) {
	for i := range state.Holds {
		p := l.byOwner[string(state.Holds[i].Owner)]
		if p != nil && p.element != nil && p.inFlight == 0 && !p.holds && !p.paused && len(p.callers) > 0 {
			w.proposeRenew(p)
		}
	}
}

// grant proposes the lock for those whose turn it is. w.mu is held, as in all that follows.
func (w *waitTable) grant(l *waitQueue) {
	t, doubtful := l.expected()
	w.grantAs(l, t, doubtful)
}

// grantAs is grant when the lock is held as t.
func (w *waitTable) grantAs(l *waitQueue, t lockMode, blocked bool) {
	if l.ended {
		return
	}
	grants, others := l.ready(t, blocked)
	for _, p := range grants {
		l.quit(p)
		p.granting = true
		l.granting = lockMode{shared: p.request.Shared, permits: max(p.request.Permits, 1), holders: l.granting.holders + 1}
	}
	for len(grants) > 0 {
		n := min(len(grants), w.batchOps)
		w.propose(grants[:n:n], true)
		grants = grants[n:]
	}
	for _, p := range others {
		w.proposeRenew(p)
	}
}

// proposeRenew asks for what only an owner who holds the lock gets.
func (w *waitTable) proposeRenew(p *waiter) { w.propose([]*waiter{p}, false) }

// propose puts one operation for each place into the log. When it is refused at once the places rest, so it is not called again
// and again.
func (w *waitTable) propose(waiters []*waiter, enter bool) {
	batch := make(fsm.Unit, len(waiters))
	for i, p := range waiters {
		p.inFlight++
		if request := p.request; enter {
			batch[i] = &request
		} else {
			batch[i] = &op.LockRenew{Name: request.Name, Owner: request.Owner, TTLMilli: request.TTLMilli, Shared: request.Shared, Permits: request.Permits}
		}
	}
	asked := w.mono()
	err := w.submit(batch, func(results []op.Result, err error) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ended(waiters, enter, asked, results, err)
		w.grant(waiters[0].queue)
	})
	if err != nil {
		w.ended(waiters, enter, asked, nil, err)
	}
}

// ended takes the ends of proposals for places of one line, which were made when asked.
func (w *waitTable) ended(waiters []*waiter, enter bool, asked time.Duration, results []op.Result, err error) {
	for i, p := range waiters {
		p.inFlight--
		if enter {
			p.queue.grantEnded(p)
		}
		switch {
		case p.finished:
			if err == nil && results[i].Done && !results[i].Found {
				w.releaseUndelivered(p, &results[i]) // it was answered by another proposal, and nobody is told of this one
			}
			continue
		case err != nil:
			p.failed = worseError(p.failed, err)
		case results[i].Status.Bounce():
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

// worseError is the error that promises less.
func worseError(a, b error) error {
	if a == nil || errors.Is(b, ErrUncertain) {
		return b
	}
	return a
}

// reconcile ends what a place without proposals under way can't wait for any longer, and puts it back into the line.
func (w *waitTable) reconcile(p *waiter) {
	failed, rejected := p.failed, p.rejected
	p.failed, p.rejected = nil, nil
	if p.queue.ended && failed == nil {
		failed = ErrNotLeader
	}
	switch {
	case failed != nil:
		w.failCallers(p, waitResult{err: failed})
	case rejected != nil:
		w.failCallers(p, waitResult{result: *rejected})
	default:
		end := waitResult{}
		if p.displaced {
			end = superseded
		}
		for _, c := range append([]*caller(nil), p.callers...) {
			if c.leaving {
				c.deliver(end)
				w.detach(c)
			}
		}
	}
	switch {
	case p.out():
		p.finished = true
	case len(p.callers) > 0 || p.detached:
		p.queue.join(p)
	case !p.absent:
		w.markAbsent(p)
	}
}

// failCallers ends all calls for a place without an answer. The place rests until they come back, which they soon do.
func (w *waitTable) failCallers(p *waiter, e waitResult) {
	p.paused = true
	for _, c := range append([]*caller(nil), p.callers...) {
		c.deliver(e)
		w.detach(c)
	}
}

// complete ends a place: its owner has the lock, or can't have it. A grant that nobody is there for is given back, or kept for an
// owner who is expected back.
func (w *waitTable) complete(p *waiter, r op.Result, asked time.Duration) {
	if r.Done {
		w.retryLateCallers(p, asked)
	}
	live := p.live()
	fresh := r.Done && !r.Found
	switch {
	case len(p.callers) == 0 && p.detached && r.Done && !p.out():
		p.granted, p.grantProposed = &r, asked
		p.queue.quit(p)
		return
	case len(p.callers) == 0 && fresh:
		w.releaseUndelivered(p, &r)
	}
	told := false
	for _, c := range p.callers {
		c.deliver(waitResult{result: r, alone: live == 1 && !c.cancelled || live == 0 && !told})
		told = true
	}
	w.remove(p)
}

// retryLateCallers has those ask again who came after a proposal that has got the lock: its lease may have begun before they asked, and they count on
// one that lasts from then on.
func (w *waitTable) retryLateCallers(p *waiter, asked time.Duration) {
	for _, c := range slices.Clone(p.callers) {
		if c.arrivedAt > asked && !c.cancelled {
			c.deliver(waitResult{result: op.Result{Status: op.Again}})
			w.detach(c)
		}
	}
}

// releaseUndelivered ends a hold that was granted and that nobody knows of. It names the grant, so it can't end another one of the same
// owner. If it does not get into the log, the hold ends with its lease.
func (w *waitTable) releaseUndelivered(p *waiter, r *op.Result) {
	_ = w.submit(fsm.Unit{expireGrant(&p.request, r)}, nil)
}

func expireGrant(request *op.LockAcquire, r *op.Result) *op.LockExpire {
	return &op.LockExpire{Name: request.Name, Owner: request.Owner, Granted: op.Timestamp(r.Int)}
}

// remove takes a place out of the table.
func (w *waitTable) remove(p *waiter) {
	p.finished = true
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

// waiting is how many owners wait for a lock.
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

// lead begins to take callers.
func (w *waitTable) lead() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leading, w.began = true, w.mono()
	w.wake.notify()
}

// follow sends everybody away with an error; whoever has proposals under way gets their end.
func (w *waitTable) follow(why error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leading = false
	for _, l := range w.queues {
		w.endQueue(l, why)
	}
	w.queues, w.detached, w.absences = map[string]*waitQueue{}, nil, nil
}

// narrow sends those away who wait for locks that are another partition's by now. They are to ask there.
func (w *waitTable) narrow(owns func(name []byte) bool) {
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, l := range w.queues {
		if !owns(l.name) {
			w.endQueue(l, ErrNotLeader)
			delete(w.queues, name)
		}
	}
	gone := func(a absence) bool { return a.waiter.queue.ended }
	w.detached, w.absences = slices.DeleteFunc(w.detached, gone), slices.DeleteFunc(w.absences, gone)
}

// block lets nobody stand in a line of a range until reopen.
func (w *waitTable) block(s *span) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unready = append(w.unready, s)
}

// unblock lets owners stand there, who come back from the partition that had the range before, as after a change of leader.
func (w *waitTable) unblock(s *span) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unready = slices.DeleteFunc(w.unready, func(other *span) bool { return other == s })
	w.began = w.mono()
	w.wake.notify()
}

func (w *waitTable) endQueue(l *waitQueue, why error) {
	l.ended = true
	for _, p := range l.byOwner {
		w.count.Add(-1)
		w.quota.put()
		p.detached = false
		if p.inFlight > 0 {
			continue
		}
		p.finished = true
		for _, c := range p.callers {
			c.deliver(waitResult{err: why})
		}
	}
}
