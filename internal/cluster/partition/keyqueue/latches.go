// Package keyqueue makes the transactions that contend for a key wait at the partition's leader.
// Latches queues those that the server can run again, in order of arrival. PessimisticLocks serves
// the interactive ones, which lock keys one by one and so need wound-wait to avoid deadlock.
//
// Both exist only in the leader's memory. Every commit is validated when it is applied, so a table
// that is lost or wrong costs a retry and nothing else. See docs/internals/transactions.md.
package keyqueue

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/invariants"
	"kahuna/internal/cluster/pace"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Latches orders the transactions that contend for a key, so that they wait instead of conflict.
//
// Each key in use has a FIFO queue of latches. A latch joins all its queues at once and is granted when
// it is first in each, so latches cannot deadlock within a partition. There are three kinds:
//
//   - A local latch (local.go) runs a transaction on this node, on top of the writes of earlier
//     latches that are still in flight. It ends when its effects are queued for the log.
//   - A remote latch (remote.go) lasts while a coordinator runs a two-phase commit.
//   - A write latch (writes.go) stands for the plain writes that arrived while the key was in
//     use. They would otherwise invalidate the transaction that is running.
type Latches struct {
	deps Deps
	// inUse is len(keys). While it is 0, writes bypass the table.
	inUse atomic.Int32

	mu     sync.Mutex // never held across a wait; taken before the proposal queue's mutex
	keys   map[string]*keyQueue
	remote map[op.TxnID]*latch
	joined uint64 // the rank of the last local or remote latch
}

// Deps is what Latches needs from its replica.
type Deps struct {
	Ctx     context.Context // ends when the replica closes; its cause is the error for waiting requests
	Machine *fsm.Machine
	Queue   *proposal.Queue
	Leads   func() bool
	Pace    *pace.Meter
	Locks   *PessimisticLocks
	// WritersWait reports whether Locks hold up other writers.
	WritersWait func() bool
}

// NewLatches returns an empty table.
func NewLatches(deps Deps) *Latches {
	return &Latches{deps: deps, keys: map[string]*keyQueue{}, remote: map[op.TxnID]*latch{}}
}

// keyQueue is the state of one Name.Key, in all name spaces. It exists while it has latches or their
// effects are in flight.
type keyQueue struct {
	key      string
	latches  []*latch
	inFlight int // number of op.Effects
	// written holds the newest write in flight of each name under the key.
	written map[subName]*inFlightWrite
	// untracked is set if the log may have writes in flight that written does not reflect. The next
	// transaction must wait for them.
	untracked bool
}

// latch is a request for some keys, which waits in their queues until it is granted.
type latch struct {
	// rank orders the waiting latches of all queues in the same way, which prevents deadlock. Write
	// latches precede the other latch of their rank.
	rank    uint64
	queues  []*keyQueue
	granted chan struct{} // closed when the latch is first in all queues
	held    bool
	ended   bool

	owner  op.TxnID    // of a remote latch
	expiry *time.Timer // ends a remote latch that is not renewed
	// idle is set while the owner of a remote latch waits in another partition. Plain writes then pass.
	idle   bool
	writes *waitingWrites
}

// InUse reports whether transactions hold or await latches, so that a write may have to wait.
func (t *Latches) InUse() bool { return t.inUse.Load() > 0 }

// queueOf returns the queue of a key, which it creates if necessary. The caller holds t.mu.
func (t *Latches) queueOf(key []byte) *keyQueue {
	q := t.keys[string(key)]
	if q == nil {
		q = &keyQueue{key: string(key), untracked: true}
		t.keys[q.key] = q
		t.inUse.Add(1)
	}
	return q
}

// join appends a new latch to the queues of the keys. The caller holds t.mu.
func (t *Latches) join(keys [][]byte) *latch {
	t.joined++
	u := &latch{rank: t.joined, granted: make(chan struct{}), queues: make([]*keyQueue, 0, len(keys))}
	for _, key := range keys {
		if q := t.queueOf(key); len(q.latches) == 0 || q.latches[len(q.latches)-1] != u {
			q.latches, u.queues = append(q.latches, u), append(u.queues, q)
			if invariants.Enabled {
				q.assertOrderAt(len(q.latches) - 1)
			}
		}
	}
	t.grant(u)
	return u
}

// grant grants a latch if it is first in all its queues. The caller holds t.mu.
func (t *Latches) grant(u *latch) {
	if u.held || slices.ContainsFunc(u.queues, func(q *keyQueue) bool { return q.latches[0] != u }) {
		return
	}
	if invariants.Enabled {
		for _, q := range u.queues {
			t.assertExclusive(u, q)
		}
	}
	u.held = true
	close(u.granted)
	if u.writes != nil {
		t.releaseWrites(u)
	}
}

// leave removes a latch from its queues and grants the following latches. The caller holds t.mu.
func (t *Latches) leave(u *latch) {
	if u.ended {
		return
	}
	u.ended = true
	for _, q := range u.queues {
		if i := slices.Index(q.latches, u); i == 0 {
			q.latches[0], q.latches = nil, q.latches[1:]
		} else {
			q.latches = slices.Delete(q.latches, i, i+1)
		}
	}
	for _, q := range u.queues {
		if len(q.latches) > 0 {
			t.grant(q.latches[0])
		}
		t.dropIfIdle(q)
	}
}

func (t *Latches) dropIfIdle(q *keyQueue) {
	if invariants.Enabled {
		t.assertCounts(q)
	}
	if len(q.latches) == 0 && q.inFlight == 0 && t.keys[q.key] == q {
		delete(t.keys, q.key)
		t.inUse.Add(-1)
	}
}

// unfinished returns the batches that must finish before a transaction reads the given keys, whose
// latch it holds. With all, these include the effects of earlier latches.
func (t *Latches) unfinished(queues []*keyQueue, all bool) []*proposal.Pending {
	t.mu.Lock()
	defer t.mu.Unlock()
	var keys map[string]bool
	for _, q := range queues {
		if q.untracked || all && q.inFlight > 0 {
			if keys == nil {
				keys = map[string]bool{}
			}
			keys[q.key], q.untracked, q.written = true, false, nil
		}
	}
	if keys == nil {
		return nil
	}
	return t.deps.Queue.Unfinished(func(o op.Op) bool {
		return anyKey(o, func(key []byte) bool { return keys[string(key)] })
	})
}

// anyKey reports whether is returns true for a key that an operation may change or lock.
func anyKey(o op.Op, is func(key []byte) bool) bool {
	if m := op.MultiOf(o); m != nil {
		return slices.ContainsFunc(m.Ops, func(sub op.Op) bool { return is(sub.Target().Key) })
	}
	if writes, ok := op.WritesOf(o); ok {
		return slices.ContainsFunc(writes, func(w op.Write) bool { return is(w.Name.Key) })
	}
	return !o.ReadOnly() && is(o.Target().Key)
}
