package partition

import (
	"slices"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// A plain write to a key that has turns waits in a write turn. Later writes join that turn while it
// waits, so transactions and plain writes alternate in groups and neither can starve the other.
//
// A forwarded message carries the writes of many clients, and must not wait long for one key. After
// forwardedWaitMax, or at once behind a remote turn, the writes to that key are rejected with
// op.Again and the rest of the message proceeds. The write turn keeps its place. When it is granted,
// it leaves the key open for a while, so that the retries get through.
const (
	forwardedWaitMax = 50 * time.Millisecond
	// The key stays open for half as long as the write turn has waited, within these bounds.
	// openMax exceeds the router's longest delay between retries.
	openMin = 5 * time.Millisecond
	openMax = 100 * time.Millisecond
)

// waitingWrites is the state of a write turn.
type waitingWrites struct {
	since    time.Time
	batches  []*Pending
	timer    *time.Timer // rejects the forwarded batches; nil until there is one
	rejected bool        // a write was rejected and will be sent again
}

// admit queues a batch for the log, now or when it is its turn.
func (t *turnTable) admit(p *Pending) error {
	if t.inUse.Load() == 0 || !slices.ContainsFunc(p.ops, waitsForTurn) {
		return t.queue.put(p)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.ContainsFunc(p.ops, t.overtakes) {
		p = rejecting(p, op.Conflict, t.overtakes)
	}
	closed := t.closedQueues(p.ops...)
	if len(closed) == 0 {
		return t.put(p)
	}
	u := t.writeTurn(closed)
	w := u.writes
	if p.requestID != nil {
		if w.rejected || slices.ContainsFunc(closed, func(q *keyQueue) bool { return q.turns[0].owner != 0 }) {
			return t.putRejecting(w, p)
		}
		if w.timer == nil {
			w.timer = time.AfterFunc(forwardedWaitMax, func() { t.rejectForwarded(w) })
		}
	}
	w.batches = append(w.batches, p)
	return nil
}

// waitsForTurn reports whether an operation could invalidate a running transaction and may be
// delayed for it. Lock operations have their own queues, and a transaction may be waiting for the
// clean-up of another.
func waitsForTurn(o op.Op) bool {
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

// overtakes reports whether a two-phase commit touches a key while it is another's turn. It must not
// wait, because that turn may be waiting for one of its intents. It gets a conflict, and its
// coordinator then joins the queue. An interactive transaction and the release of a lease do not
// queue, so they pass.
func (t *turnTable) overtakes(o op.Op) bool {
	txn, primary := twoPhase(o)
	return txn != 0 && primary.Space != op.SpaceTxn && primary.Space != op.SpaceLease && anyKey(o, func(key []byte) bool {
		q := t.keys[string(key)]
		return q != nil && len(q.turns) > 0 && q.turns[0].owner != txn
	})
}

// closedQueues returns the queues in which plain writes among ops must wait.
func (t *turnTable) closedQueues(ops ...op.Op) (closed []*keyQueue) {
	for _, o := range ops {
		if txn, _ := twoPhase(o); txn != 0 || !waitsForTurn(o) {
			continue
		}
		anyKey(o, func(key []byte) bool {
			q := t.keys[string(key)]
			if q != nil && len(q.turns) > 0 && q.turns[0].writes == nil && !q.turns[0].idle && !slices.Contains(closed, q) {
				closed = append(closed, q)
			}
			return false
		})
	}
	return closed
}

// writeTurn returns a write turn that waits in all the queues. A new one goes before the waiting
// remote turns, each of which takes several commits.
func (t *turnTable) writeTurn(queues []*keyQueue) *turn {
	for _, u := range queues[0].turns {
		if u.writes != nil && !slices.ContainsFunc(queues, func(q *keyQueue) bool { return !slices.Contains(u.queues, q) }) {
			return u
		}
	}
	u := &turn{rank: t.joined + 1, queues: queues, granted: make(chan struct{}), writes: &waitingWrites{since: time.Now()}}
	for _, q := range queues {
		if i := slices.IndexFunc(q.turns[1:], func(o *turn) bool { return o.owner != 0 }); i >= 0 {
			u.rank = min(u.rank, q.turns[i+1].rank)
		}
	}
	follows := func(o *turn) bool { return !o.held && (o.rank > u.rank || o.rank == u.rank && o.writes == nil) }
	for _, q := range queues {
		i := slices.IndexFunc(q.turns, follows)
		if i < 0 {
			i = len(q.turns)
		}
		q.turns = slices.Insert(q.turns, i, u)
	}
	return u
}

// put queues a batch that does not wait, and makes the next transaction on its keys wait for it.
func (t *turnTable) put(p *Pending) error {
	for _, o := range p.ops {
		anyKey(o, func(key []byte) bool {
			if q := t.keys[string(key)]; q != nil {
				q.unsettled = true
			}
			return false
		})
	}
	return t.queue.put(p)
}

// putRejecting queues a batch without its writes that would have to wait.
func (t *turnTable) putRejecting(w *waitingWrites, p *Pending) error {
	w.rejected = true
	return t.put(rejecting(p, op.Again, func(o op.Op) bool { return len(t.closedQueues(o)) > 0 }))
}

func (t *turnTable) rejectForwarded(w *waitingWrites) {
	t.mu.Lock()
	defer t.mu.Unlock()
	w.batches = slices.DeleteFunc(w.batches, func(p *Pending) bool {
		if p.requestID == nil {
			return false
		}
		if err := t.putRejecting(w, p); err != nil {
			p.finish(nil, err)
		}
		return true
	})
}

// passWrites queues the batches that have waited only for a turn that is now idle.
func (t *turnTable) passWrites(idle *turn) {
	pass := func(p *Pending) bool {
		if len(t.closedQueues(p.ops...)) > 0 {
			return false
		}
		if err := t.put(p); err != nil {
			p.finish(nil, err)
		}
		return true
	}
	for _, q := range idle.queues {
		for _, u := range q.turns {
			if u.writes != nil {
				u.writes.batches = slices.DeleteFunc(u.writes.batches, pass)
			}
		}
	}
}

// releaseWrites queues the batches of a write turn that has been granted, and ends the turn.
func (t *turnTable) releaseWrites(u *turn) {
	w := u.writes
	if w.timer != nil {
		w.timer.Stop()
	}
	for _, p := range w.batches {
		if err := t.put(p); err != nil {
			p.finish(nil, err)
		}
	}
	if w.batches = nil; !w.rejected {
		t.leave(u)
		return
	}
	time.AfterFunc(min(max(time.Since(w.since)/2, openMin), openMax), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.leave(u)
	})
}

// rejecting returns a copy of p in which the selected operations end with a status instead of being
// applied. Finishing the copy finishes p.
func rejecting(p *Pending, status op.Status, selected func(op.Op) bool) *Pending {
	c := &Pending{batches: p.batches, requestID: p.requestID, done: make(chan struct{}), onDone: p.finish}
	if !p.stage.CompareAndSwap(stageQueued, stageProposed) {
		c.stage.Store(stageWithdrawn)
	}
	rest, ops := p.encoded, p.ops
	for range p.batches {
		var batch fsm.RequestBatch
		batch, rest, _ = fsm.DecodeBatch(rest) // Only the length is needed; p.ops has the same operations.
		for i := range batch {
			if batch[i] = ops[i]; selected(ops[i]) {
				batch[i] = &op.Reject{Status: status}
			}
			c.timestamps += op.Timestamps(batch[i])
		}
		ops = ops[len(batch):]
		c.ops, c.encoded = append(c.ops, batch...), fsm.AppendBatch(c.encoded, batch)
	}
	return c
}
