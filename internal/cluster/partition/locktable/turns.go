package locktable

import (
	"math"
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/locks"
	"kahuna/mvcc"
)

// The table observes every applied change of a lock, and serves the waiters that are next in line: one
// writer, several readers, or as many as there are free permits. Waiters do not poll.

// transactionsMax limits the woken waiters of a lock whose grants span partitions. These transactions run one at
// a time, so a further waiter could be skipped before its own begins.
const transactionsMax = 4

// advance serves the waiters whose turn it is. This and the following methods require w.mu unless they lock it.
func (w *waitTable) advance(l *waitQueue) {
	if t, doubtful := l.expected(); !doubtful {
		w.advanceAs(l, t)
	}
}

// advanceAs is advance on the assumption that the lock is held as t.
func (w *waitTable) advanceAs(l *waitQueue, t lockMode) {
	serving := l.serving.holders
	for p := l.first(); p != nil && p.state == attended; p = l.first() {
		mode := requestedMode(&p.request)
		if t.clashes(&p.request) || p.since < l.grantFrom || !t.fits(mode) {
			break
		}
		if l.serving.holders >= transactionsMax && slices.ContainsFunc(p.calls, (*call).needsTransaction) {
			break
		}
		t = t.plus(mode)
		p.setState(served)
		w.serve(p)
	}
	p := l.first()
	if p == nil || w.answerOutOfTurn(p) || l.serving.holders <= serving {
		return
	}
	if p.state == attended && !slices.ContainsFunc(p.calls, func(c *call) bool { return !c.Watch || c.needsTransaction() }) {
		for _, c := range p.calls {
			c.end(WokenEarly.Result(), nil)
		}
		p.calls = nil
		w.detach(p)
	}
}

// answerOutOfTurn serves an attended waiter whose result does not depend on the queue, and reports whether it
// did. A holder that converts its hold overtakes no one, because the waiters ahead wait for that holder anyway.
func (w *waitTable) answerOutOfTurn(p *waiter) bool {
	if p.state != attended || !p.queue.held.answers(&p.request, w.token(p.request.Name, p.request.Owner)) {
		return false
	}
	w.detach(p)
	w.serve(p)
	return true
}

// serve proposes the writes of a waiter and wakes its watches. It is the waiter's turn if its state is served.
func (w *waitTable) serve(p *waiter) {
	calls, inTurn, changes := p.calls, p.state == served, p.changes
	p.calls = nil
	for _, c := range calls {
		c.waiter = nil
		if c.Watch {
			p.woken = inTurn
			c.end(Woken.Result(), nil)
			continue
		}
		write := c.pending(inTurn)
		write.OnDone = func(results []op.Result, err error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			var res op.Result
			if err == nil {
				res = WriteResult(results[0])
			}
			c.end(res, err)
			if p.changes == changes {
				w.writeEnded(p, c.gone(), &res, err)
			}
		}
		if err := w.submit(write); err != nil {
			c.end(op.Result{}, err)
			w.detach(p)
		}
	}
	if p.woken && p.state == served {
		commits := 1 + time.Duration(min(p.queue.serving.holders, transactionsMax)) // The last holder may revoke its lease first.
		w.unlessChanged(p, func() time.Duration { return turnTimeout + commits*w.pace.Commit() }, w.skip)
	}
}

// writeEnded updates a waiter whose write has not made its owner a holder. The write may still have the
// recorded result of an earlier copy.
func (w *waitTable) writeEnded(p *waiter, gone bool, res *op.Result, err error) {
	switch {
	case err == nil && !res.Status.Retryable():
		w.remove(p, op.Result{}, nil)
	case gone:
		w.skip(p)
	default:
		w.detach(p)
	}
	w.advance(p.queue)
}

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
	switch {
	case l == nil:
		return
	case c.Name.Space == op.SpaceHold && c.Record.Deleted:
	case c.Name.Space == op.SpaceHold:
		w.holds(l, c.Name.Sub)
	case c.Record.Deleted:
		l.held = lockMode{}
	default:
		s, _ := locks.Decode(c.Record) // The state machine has validated the record.
		l.held = modeOf(&s)
		for i := range s.Holds {
			w.holds(l, s.Holds[i].Owner)
		}
		if id, first := s.List(); id != 0 {
			w.holds(l, first) // It may have become the only holder.
		}
	}
	w.advance(l)
}

// holds updates the waiter of an owner that a change shows as a holder, if there is such a waiter.
func (w *waitTable) holds(l *waitQueue, owner []byte) {
	p := l.byOwner[string(owner)]
	switch {
	case p == nil:
	case p.state == attended:
		w.answerOutOfTurn(p)
	case l.held.shared == p.request.Shared: // Otherwise the owner still waits for a conversion.
		if p.state == served {
			w.waits.Observe(w.mono() - p.since)
		}
		w.remove(p, op.Result{}, nil)
	}
}

// preventOvertaking replaces each LockAcquire that would overtake a waiter with a LockRenew, in a
// copy of the batch. changed reports whether there was any.
func (w *waitTable) preventOvertaking(u fsm.RequestBatch) (result fsm.RequestBatch, changed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return op.RewriteAcquires(u, func(o *op.LockAcquire) op.Op {
		if l := w.queues[string(o.Name)]; l != nil && l.overtakes(o) {
			return new(op.LockRenew(*o))
		}
		return o
	})
}

// anticipate serves the next waiters of the locks that a batch is about to release. The batch was just
// queued, so release and grant share one log entry. If the release has no effect, the write fails
// and the waiter keeps its position.
func (w *waitTable) anticipate(u fsm.RequestBatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.anticipateAll(u)
}

func (w *waitTable) anticipateAll(ops []op.Op) {
	for _, o := range ops {
		switch o := o.(type) {
		case *op.Multi:
			w.anticipateAll(o.Ops)
		case *op.LeaseEnd:
			w.anticipateAll(o.Ops)
		case *op.LeaseRelease:
			if o.Name.Space == op.SpaceHold {
				w.freedBy(o.Name.Key, o.Name.Sub)
			}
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

// freedBy anticipates that one owner releases a lock. It does nothing if the owner is not a holder.
func (w *waitTable) freedBy(name, owner []byte) {
	if w.queues[string(name)] != nil && w.token(name, owner) != 0 {
		w.freed(name, 1)
	}
}

// freed advances a queue as if the given number of holders had left. It does nothing while waiters are served.
func (w *waitTable) freed(name []byte, holders int) {
	if l := w.queues[string(name)]; l != nil && l.serving.holders == 0 && l.held.holders > 0 {
		t := l.held
		t.holders = max(0, t.holders-holders)
		w.advanceAs(l, t)
	}
}
