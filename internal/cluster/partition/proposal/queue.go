package proposal

import (
	"slices"
	"sync"

	"kahuna/internal/op"
)

// Limits bound a Queue and the log entries that are taken from it. QueueOps and QueueBytes apply
// separately to the urgent and the ordinary batches.
type Limits struct {
	QueueOps   int
	QueueBytes int
	EntryOps   int // a single request batch may exceed it
	EntryBytes int // a single request batch may exceed it
}

// Queue holds the request batches that wait for a log entry. Urgent batches have their own list, so
// they neither wait behind the ordinary ones nor are refused because of them. Each list keeps its order.
// A connection has one batch at a time, so overtaking never reorders its commands.
type Queue struct {
	limits           Limits
	onReady          func(renews bool)
	mu               sync.Mutex
	urgent, ordinary list
	// ordinarySkipped is set if the urgent batches of the last entry left no room for an ordinary one.
	ordinarySkipped bool
	taken           [][]*Pending // the batches of each entry in flight
	holds           int          // number of Hold calls without a Release
	renews          bool         // whether a renewal may be queued
	stopped         error        // what Put returns after Stop; nil before
}

// NewQueue returns an empty queue. It calls onReady when Take gets something to return, and when a renewal arrives. The
// function gets the result of Renews, and must not call the queue.
func NewQueue(l Limits, onReady func(renews bool)) *Queue { return &Queue{limits: l, onReady: onReady} }

// Put appends a request, unless the queue is full or stopped.
func (q *Queue) Put(p *Pending) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped != nil {
		return q.stopped
	}
	l := &q.ordinary
	if p.Urgent {
		l = &q.urgent
	}
	// An empty list accepts a batch above the limits, which could otherwise never be queued.
	if q.first(l) != nil && !l.size.plus(sizeOf(p)).within(size{q.limits.QueueOps, q.limits.QueueBytes}) {
		return ErrQueueFull
	}
	renews := p.Urgent && slices.ContainsFunc(p.Ops, op.Renews)
	isNews := q.empty() || renews && !q.renews
	l.push(p)
	q.renews = q.renews || renews
	if isNews && q.holds == 0 {
		q.onReady(q.renews)
	}
	return nil
}

// Hold keeps Take from returning batches until Release, so that several batches can go into the same entry.
// It must be brief.
func (q *Queue) Hold() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.holds++
}

// Release ends a Hold.
func (q *Queue) Release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.holds--
	if q.holds == 0 && !q.empty() {
		q.onReady(q.renews)
	}
}

// Renews reports whether the queue may hold a renewal of a lock or a lease.
func (q *Queue) Renews() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.renews
}

// Take removes as many batches as fit into one entry, which may be none. It drops withdrawn batches.
func (q *Queue) Take() []*Pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.holds > 0 || q.empty() {
		return nil
	}
	taken := q.fillEntry()
	q.renews = q.renews && len(q.urgent.batches) > 0
	if len(taken) > 0 {
		q.taken = append(q.taken, taken)
	}
	return taken
}

// empty requires q.mu.
func (q *Queue) empty() bool { return len(q.urgent.batches)+len(q.ordinary.batches) == 0 }

// fillEntry removes the batches of the next entry, and returns the urgent ones first. Those get half of
// the entry, and any room that the ordinary ones leave. An ordinary batch that did not fit beside them
// has priority in the next entry, so neither list starves the other. The caller holds q.mu.
func (q *Queue) fillEntry() []*Pending {
	var used size
	fill := func(taken []*Pending, l *list, limit size) []*Pending {
		for p := q.first(l); p != nil && (used == size{} || used.plus(sizeOf(p)).within(limit)); p = q.first(l) {
			used = used.plus(sizeOf(p))
			taken = append(taken, l.pop())
		}
		return taken
	}
	whole := size{q.limits.EntryOps, q.limits.EntryBytes}
	var urgent []*Pending
	ordinary := make([]*Pending, 0, min(len(q.ordinary.batches), whole.ops))
	if q.ordinarySkipped && q.first(&q.ordinary) != nil {
		ordinary = append(ordinary, q.ordinary.pop())
		used = sizeOf(ordinary[0])
	}
	urgent = fill(urgent, &q.urgent, size{whole.ops / 2, whole.bytes / 2})
	ordinary = fill(ordinary, &q.ordinary, whole)
	urgent = fill(urgent, &q.urgent, whole)
	q.ordinarySkipped = len(ordinary) == 0 && len(q.ordinary.batches) > 0
	if len(urgent) == 0 {
		return ordinary
	}
	return append(urgent, ordinary...)
}

// first drops the withdrawn batches at the front of a list, and returns its first batch or nil. Batches
// are withdrawn when they time out, so they are usually the oldest. The caller holds q.mu.
func (q *Queue) first(l *list) *Pending {
	for len(l.batches) > 0 {
		if p := l.batches[0]; p.state.Load() != stateWithdrawn {
			return p
		}
		l.pop().finishWithdrawn()
	}
	return nil
}

// Forget is called with the result of Take when its entry is no longer in flight.
func (q *Queue) Forget(taken []*Pending) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken = slices.DeleteFunc(q.taken, func(entry []*Pending) bool { return entry[0] == taken[0] })
}

// Unfinished returns the batches that are queued or in flight and have a selected operation.
func (q *Queue) Unfinished(selected func(op.Op) bool) (found []*Pending) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, batches := range append(slices.Clip(q.taken), q.urgent.batches, q.ordinary.batches) {
		for _, p := range batches {
			if slices.ContainsFunc(p.Ops, selected) {
				found = append(found, p)
			}
		}
	}
	return found
}

// Stop makes Put fail, and returns the queued batches.
func (q *Queue) Stop(reason error) []*Pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = reason
	left := slices.Concat(q.urgent.batches, q.ordinary.batches)
	q.urgent, q.ordinary = list{}, list{}
	return left
}

// Waiting returns the number of queued operations.
func (q *Queue) Waiting() int {
	ops, _ := q.Size()
	return ops
}

// Size returns the number of queued operations and their encoded size.
func (q *Queue) Size() (ops, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := q.urgent.size.plus(q.ordinary.size)
	return all.ops, all.bytes
}
