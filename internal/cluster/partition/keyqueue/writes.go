package keyqueue

import (
	"slices"
	"time"

	"kahuna/internal/base/invariants"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
)

// A plain write to a key that has latches waits in a write latch. Later writes join that latch while it
// waits, so transactions and plain writes take turns and neither can starve the other.
//
// A forwarded message carries the writes of many clients, and must not wait long for one key. After
// forwardedWaitMax, or at once behind a remote latch, the writes to that key are rejected with
// op.Again and the rest of the message proceeds. The write latch keeps its place. When it is granted,
// it leaves the key open for a while, so that the retries get through.
const (
	forwardedWaitMax = 50 * time.Millisecond
	// The key stays open for half as long as the write latch has waited, within these bounds. The upper one grows
	// by the time for a write, because a rejection passes through the log.
	openMin = 5 * time.Millisecond
	OpenMax = 100 * time.Millisecond
)

// waitingWrites is the state of a write latch.
type waitingWrites struct {
	since    time.Time
	batches  []*proposal.Pending
	timer    *time.Timer // rejects the forwarded batches; nil until there is one
	rejected bool        // a write was rejected and will be sent again
}

// Admit queues a batch for the log, now or when its write latch is granted.
func (t *Latches) Admit(p *proposal.Pending) error {
	if t.inUse.Load() == 0 || !slices.ContainsFunc(p.Ops, waitsForLatch) {
		return t.enqueue(p)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.ContainsFunc(p.Ops, t.overtakes) {
		p = p.Rejecting(op.Conflict, t.overtakes)
	}
	closed := t.closedQueues(p.Ops...)
	if len(closed) == 0 {
		return t.put(p)
	}
	u := t.writeLatch(closed)
	w := u.writes
	if p.RequestID != nil {
		if w.rejected || slices.ContainsFunc(closed, func(q *keyQueue) bool { return q.latches[0].owner != 0 }) {
			return t.putRejecting(w, p)
		}
		if w.timer == nil {
			w.timer = time.AfterFunc(forwardedWaitMax, func() { t.rejectForwarded(w) })
		}
	}
	p.Latched = true
	w.batches = append(w.batches, p)
	return nil
}

// waitsForLatch reports whether an operation could invalidate a running transaction and may be
// delayed for it. Lock operations have their own queues, and a transaction may be waiting for the
// clean-up of another.
func waitsForLatch(o op.Op) bool {
	switch o.(type) {
	case *op.Effects, *op.DeleteExpired:
		return false
	case *op.Multi, *op.Prepare, *op.CommitMulti, *op.Prewrite, *op.PrewriteSince:
		return true
	}
	space := o.Target().Space
	return (space == op.SpaceKey || space == op.SpaceSeq) && !o.ReadOnly() && !op.Is(o, op.WhenDiskFull)
}

// twoPhase returns the transaction of an operation that is part of a two-phase commit, or 0.
func twoPhase(o op.Op) (txn op.TxnID, primary op.Name) {
	switch o := o.(type) {
	case *op.Prepare:
		return o.Txn, o.Primary
	case *op.CommitMulti:
		return o.Txn, o.Primary
	case *op.PrewriteSince:
		return twoPhase(&o.Prewrite)
	case *op.Prewrite:
		return o.Txn, o.Primary
	}
	return 0, primary
}

// overtakes reports whether a two-phase commit touches a key while another holds its latch. It must not
// wait, because that latch may be waiting for one of its intents. It gets a conflict, and its
// coordinator then joins the queue. An interactive transaction and the release of a lease do not
// queue, so they pass.
func (t *Latches) overtakes(o op.Op) bool {
	txn, primary := twoPhase(o)
	return txn != 0 && primary.Space != op.SpaceTxn && primary.Space != op.SpaceLease && anyKey(o, func(key []byte) bool {
		q := t.keys[string(key)]
		return q != nil && len(q.latches) > 0 && q.latches[0].owner != txn
	})
}

// closedQueues returns the queues in which plain writes among ops must wait.
func (t *Latches) closedQueues(ops ...op.Op) (closed []*keyQueue) {
	for _, o := range ops {
		if txn, _ := twoPhase(o); txn != 0 || !waitsForLatch(o) {
			continue
		}
		anyKey(o, func(key []byte) bool {
			q := t.keys[string(key)]
			if q != nil && len(q.latches) > 0 && q.latches[0].writes == nil && !q.latches[0].idle && !slices.Contains(closed, q) {
				closed = append(closed, q)
			}
			return false
		})
	}
	return closed
}

// writeLatch returns a write latch that waits in all the queues. A new one goes before the waiting
// remote latches, each of which takes several commits.
func (t *Latches) writeLatch(queues []*keyQueue) *latch {
	for _, u := range queues[0].latches {
		if u.writes != nil && !slices.ContainsFunc(queues, func(q *keyQueue) bool { return !slices.Contains(u.queues, q) }) {
			return u
		}
	}
	u := &latch{rank: t.joined + 1, queues: queues, granted: make(chan struct{}), writes: &waitingWrites{since: time.Now()}}
	for _, q := range queues {
		if i := slices.IndexFunc(q.latches[1:], func(o *latch) bool { return o.owner != 0 }); i >= 0 {
			u.rank = min(u.rank, q.latches[i+1].rank)
		}
	}
	follows := func(o *latch) bool { return !o.held && (o.rank > u.rank || o.rank == u.rank && o.writes == nil) }
	for _, q := range queues {
		i := slices.IndexFunc(q.latches, follows)
		if i < 0 {
			i = len(q.latches)
		}
		q.latches = slices.Insert(q.latches, i, u)
		if invariants.Enabled {
			q.assertOrderAt(i)
		}
	}
	return u
}

// put queues a batch that does not wait, and makes the next transaction on its keys wait for it.
func (t *Latches) put(p *proposal.Pending) error {
	for _, o := range p.Ops {
		anyKey(o, func(key []byte) bool {
			if q := t.keys[string(key)]; q != nil {
				q.untracked = true
			}
			return false
		})
	}
	return t.enqueue(p)
}

// putRejecting queues a batch without its writes that would have to wait.
func (t *Latches) putRejecting(w *waitingWrites, p *proposal.Pending) error {
	w.rejected = true
	return t.put(p.Rejecting(op.Again, func(o op.Op) bool { return len(t.closedQueues(o)) > 0 }))
}

func (t *Latches) rejectForwarded(w *waitingWrites) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.batches = slices.DeleteFunc(w.batches, func(p *proposal.Pending) bool {
		if p.RequestID == nil {
			return false
		}
		if err := t.putRejecting(w, p); err != nil {
			p.Finish(nil, err)
		}
		return true
	})
}

// passWrites queues the batches that have waited only for a latch that is now idle.
func (t *Latches) passWrites(idle *latch) {
	pass := func(p *proposal.Pending) bool {
		if len(t.closedQueues(p.Ops...)) > 0 {
			return false
		}
		if err := t.put(p); err != nil {
			p.Finish(nil, err)
		}
		return true
	}
	for _, q := range idle.queues {
		for _, u := range q.latches {
			if u.writes != nil {
				u.writes.batches = slices.DeleteFunc(u.writes.batches, pass)
			}
		}
	}
}

// releaseWrites queues the batches of a write latch that has been granted, and ends the latch.
func (t *Latches) releaseWrites(u *latch) {
	w := u.writes
	if w.timer != nil {
		w.timer.Stop()
	}
	for _, p := range w.batches {
		if err := t.put(p); err != nil {
			p.Finish(nil, err)
		}
	}
	w.batches = nil
	if !w.rejected {
		t.leave(u)
		return
	}
	time.AfterFunc(min(max(time.Since(w.since)/2, openMin), OpenMax+t.deps.Pace.Write()), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.leave(u)
	})
}
