package partition

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
)

// turnTable orders the transactions that contend for a key, so that they wait instead of conflict.
// It exists only in the leader's memory. Every commit is validated when it is applied, so a table
// that is lost or wrong costs a retry and nothing else. See docs/adr/0023-key-queues.md.
//
// Each key in use has a FIFO queue of turns. A turn joins all its queues at once and is granted when
// it is first in each, so turns cannot deadlock within a partition. There are three kinds:
//
//   - A local turn (turns_local.go) runs a transaction on this node, on top of the writes of earlier
//     turns that are still in flight. It ends when its effects are queued for the log.
//   - A remote turn (turns_remote.go) lasts while a coordinator runs a two-phase commit.
//   - A write turn (turns_writes.go) stands for the plain writes that arrived while the key was in
//     use. They would otherwise invalidate the transaction that is running.
type turnTable struct {
	queue *queue
	// inUse is len(keys). While it is 0, writes bypass the table.
	inUse atomic.Int32

	mu     sync.Mutex // never held across a wait; taken before queue.mu
	keys   map[string]*keyQueue
	remote map[op.TxnID]*turn
	joined uint64 // the rank of the last local or remote turn
}

// keyQueue is the state of one Name.Key, in all name spaces. It exists while it has turns or their
// effects are in flight.
type keyQueue struct {
	key      string
	turns    []*turn
	inFlight int // number of op.Effects
	// written holds the newest write in flight of each name under the key.
	written map[subName]*inFlightWrite
	// unsettled is set if the log may have writes in flight that written does not reflect. The next
	// transaction must wait for them.
	unsettled bool
}

// turn is a place in the queues of some keys.
type turn struct {
	// rank orders the waiting turns of all queues in the same way, which prevents deadlock. Write
	// turns precede the other turn of their rank.
	rank    uint64
	queues  []*keyQueue
	granted chan struct{} // closed when the turn is first in all queues
	held    bool
	ended   bool

	owner  op.TxnID    // of a remote turn
	expiry *time.Timer // ends a remote turn that is not renewed
	// idle is set while the owner of a remote turn waits in another partition. Plain writes then pass.
	idle   bool
	writes *waitingWrites
}

// HasTurns reports whether transactions are using or awaiting keys at this replica, so that a write
// may have to wait for them.
func (r *Replica) HasTurns() bool { return r.proposer.turns.inUse.Load() > 0 }

// queueOf returns the queue of a key, which it creates if necessary. The caller holds t.mu.
func (t *turnTable) queueOf(key []byte) *keyQueue {
	q := t.keys[string(key)]
	if q == nil {
		if t.keys == nil {
			t.keys = map[string]*keyQueue{}
		}
		q = &keyQueue{key: string(key), unsettled: true}
		t.keys[q.key] = q
		t.inUse.Add(1)
	}
	return q
}

// join appends a new turn to the queues of the keys. The caller holds t.mu.
func (t *turnTable) join(keys [][]byte) *turn {
	t.joined++
	u := &turn{rank: t.joined, granted: make(chan struct{}), queues: make([]*keyQueue, 0, len(keys))}
	for _, key := range keys {
		if q := t.queueOf(key); len(q.turns) == 0 || q.turns[len(q.turns)-1] != u {
			q.turns, u.queues = append(q.turns, u), append(u.queues, q)
		}
	}
	t.grant(u)
	return u
}

// grant grants a turn if it is first in all its queues. The caller holds t.mu.
func (t *turnTable) grant(u *turn) {
	if u.held || slices.ContainsFunc(u.queues, func(q *keyQueue) bool { return q.turns[0] != u }) {
		return
	}
	u.held = true
	close(u.granted)
	if u.writes != nil {
		t.releaseWrites(u)
	}
}

// leave removes a turn from its queues and grants the following turns. The caller holds t.mu.
func (t *turnTable) leave(u *turn) {
	if u.ended {
		return
	}
	u.ended = true
	for _, q := range u.queues {
		if i := slices.Index(q.turns, u); i == 0 {
			q.turns[0], q.turns = nil, q.turns[1:]
		} else {
			q.turns = slices.Delete(q.turns, i, i+1)
		}
	}
	for _, q := range u.queues {
		if len(q.turns) > 0 {
			t.grant(q.turns[0])
		}
		t.dropIfIdle(q)
	}
}

func (t *turnTable) dropIfIdle(q *keyQueue) {
	if len(q.turns) == 0 && q.inFlight == 0 && t.keys[q.key] == q {
		delete(t.keys, q.key)
		t.inUse.Add(-1)
	}
}

// unfinished returns the batches that must finish before a transaction reads the given keys, whose
// turn it has. With all, these include the effects of earlier turns.
func (t *turnTable) unfinished(queues []*keyQueue, all bool) []*Pending {
	t.mu.Lock()
	defer t.mu.Unlock()
	var keys map[string]bool
	for _, q := range queues {
		if q.unsettled || all && q.inFlight > 0 {
			if keys == nil {
				keys = map[string]bool{}
			}
			keys[q.key], q.unsettled, q.written = true, false, nil
		}
	}
	if keys == nil {
		return nil
	}
	return t.queue.unfinished(func(o op.Op) bool {
		return anyKey(o, func(key []byte) bool { return keys[string(key)] })
	})
}

// anyKey reports whether is returns true for a key that an operation may change or guard.
func anyKey(o op.Op, is func(key []byte) bool) bool {
	if m := op.MultiOf(o); m != nil {
		return slices.ContainsFunc(m.Ops, func(sub op.Op) bool { return is(sub.Target().Key) })
	}
	switch o := o.(type) {
	case *op.PrewriteSince:
		return anyKey(&o.Prewrite, is)
	case *op.Prewrite:
		return slices.ContainsFunc(o.Writes, func(w op.Write) bool { return is(w.Name.Key) })
	case *op.Effects:
		return slices.ContainsFunc(o.Writes, func(w op.Write) bool { return is(w.Name.Key) })
	}
	return !o.ReadOnly() && is(o.Target().Key)
}
