package keyqueue

import (
	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
)

// All assertions require the mutex of their table. Queues can be long, so only the neighbours of a change are checked.

// assertOrderAt asserts that the latch at an index is in the order that prevents deadlock; see latch.rank.
func (q *keyQueue) assertOrderAt(index int) {
	for i := max(index, 1); i < min(index+2, len(q.latches)); i++ {
		ahead, behind := q.latches[i-1], q.latches[i]
		if behind.held {
			invariants.Failf("a held latch must be first in its queue: key %q, position %d", q.key, i)
		}
		ordered := ahead.rank < behind.rank || (ahead.rank == behind.rank && ahead.writes != nil)
		if !ahead.held && !ordered {
			invariants.Failf("latches must wait in rank order: key %q, rank %d before %d", q.key, ahead.rank, behind.rank)
		}
	}
}

// assertExclusive asserts that a latch which is granted or writes a key excludes all others from that key.
func (t *Latches) assertExclusive(u *latch, q *keyQueue) {
	first := q != nil && len(q.latches) > 0 && q.latches[0] == u
	if !first || t.keys[q.key] != q {
		invariants.Failf("a latch must be first in the current queue of each key that it uses: rank %d, queue %+v", u.rank, q)
	}
	q.assertOrderAt(0)
}

// assertCounts asserts the counters that decide whether a queue is dropped and whether writes bypass the table.
func (t *Latches) assertCounts(q *keyQueue) {
	if q.inFlight < len(q.written) {
		invariants.Failf("every readable write must be in flight: key %q, %d readable, %d in flight", q.key, len(q.written), q.inFlight)
	}
	if inUse := int(t.inUse.Load()); inUse != len(t.keys) {
		invariants.Failf("inUse must count the queues: it is %d with %d queues", inUse, len(t.keys))
	}
}

// assertMayWound asserts the rule of wound-wait.
func (x *lockHolder) assertMayWound(other *lockHolder) {
	if other.id <= x.id || other.confirmed {
		invariants.Failf("a transaction may wound only younger, unconfirmed ones: %d wounds %d, confirmed %t", x.id, other.id, other.confirmed)
	}
}

// assertGrantable asserts that pessimistic locks are exclusive, and that something will release them.
func (a *PessimisticLocks) assertGrantable(x *lockHolder, o *op.PessimisticLock) {
	if x.wounded {
		invariants.Failf("a wounded or released transaction must get no locks: transaction %d", x.id)
	}
	if others := a.conflicts(x, o); len(others) > 0 {
		invariants.Failf("pessimistic locks must not overlap: transactions %d and %d", x.id, others[0].id)
	}
}

// assertOwnsNames asserts that the table agrees with a holder's list of names.
func (a *PessimisticLocks) assertOwnsNames(x *lockHolder) {
	for _, key := range x.names {
		if l := a.names[key]; l == nil || l.by != x {
			invariants.Failf("a transaction must release only its own locks: transaction %d, name %q", x.id, key)
		}
	}
}

// assertOrderAt asserts that the waiter at an index is in the order of start timestamps.
func (a *PessimisticLocks) assertOrderAt(index int) {
	for i := max(index, 1); i < min(index+2, len(a.waiting)); i++ {
		if ahead, behind := a.waiting[i-1].o.Txn, a.waiting[i].o.Txn; ahead > behind {
			invariants.Failf("the oldest waiter must go first: transaction %d before %d", ahead, behind)
		}
	}
}
