package proposal

import (
	"slices"
	"sync"

	"kahuna/internal/base/yield"
	"kahuna/internal/op"
)

// Limits bound a Queue and the log entries that are taken from it.
type Limits struct {
	QueueOps   int
	QueueBytes int
	EntryOps   int // a single request batch may exceed it
	EntryBytes int // a single request batch may exceed it
}

// Queue holds the request batches that wait for a log entry.
type Queue struct {
	limits  Limits
	mu      sync.Mutex
	arrived *sync.Cond
	batches []*Pending
	taken   [][]*Pending // the batches of each entry in flight
	ops     int
	bytes   int
	linger  lingerState
	holds   int // number of Hold calls without a Release
	batcher yield.Batcher
	stopped error // what Put returns after Stop; nil before
}

// NewQueue returns an empty queue.
func NewQueue(l Limits) *Queue {
	q := &Queue{limits: l}
	q.arrived = sync.NewCond(&q.mu)
	return q
}

// Put appends a request, unless the queue is full or stopped.
func (q *Queue) Put(p *Pending) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.stopped != nil:
		return q.stopped
	case len(q.batches) == 0: // A batch above the limits could otherwise never be queued.
	case q.ops+len(p.Ops) > q.limits.QueueOps || q.bytes+len(p.Encoded) > q.limits.QueueBytes:
		return ErrQueueFull
	}
	q.batches = append(q.batches, p)
	q.ops += len(p.Ops)
	q.bytes += len(p.Encoded)
	q.addLingering(p)
	if q.ready() {
		q.arrived.Signal()
	}
	return nil
}

// Hold keeps Take from returning until Release, so that several batches can go into the same entry.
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
	if q.holds == 0 {
		q.arrived.Signal()
	}
}

// gatherYields is how often the proposer yields before it takes the queued batches. Connections
// with a command ready can queue it in the meantime and share the entry, which lowers the CPU cost
// per write. Yielding costs nothing if no other goroutine is runnable.
const gatherYields = 4

// Take waits for batches and removes as many as fit into one entry, in order. It returns none if
// the queue is stopped.
func (q *Queue) Take() []*Pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.await()
	q.mu.Unlock()
	q.batcher.Yield(gatherYields)
	q.mu.Lock()
	q.await()
	ops, bytes, n, clients := 0, 0, 0, 0
	for _, p := range q.batches {
		if n > 0 && (ops+len(p.Ops) > q.limits.EntryOps || bytes+len(p.Encoded) > q.limits.EntryBytes) {
			break
		}
		ops += len(p.Ops)
		bytes += len(p.Encoded)
		n++
		if p.OnDone == nil { // otherwise the replica itself submitted it
			clients++
		}
	}
	q.batcher.Record(clients)
	taken := slices.Clone(q.batches[:n])
	rest := copy(q.batches, q.batches[n:])
	clear(q.batches[rest:])
	q.batches = q.batches[:rest]
	q.ops -= ops
	q.bytes -= bytes
	q.removeLingering(taken)
	if n > 0 {
		q.taken = append(q.taken, taken)
	}
	return taken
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
	for _, batches := range append(slices.Clip(q.taken), q.batches) {
		for _, p := range batches {
			if slices.ContainsFunc(p.Ops, selected) {
				found = append(found, p)
			}
		}
	}
	return found
}

// await waits until a batch is ready. The caller holds q.mu, which is released during the wait.
func (q *Queue) await() {
	for (!q.ready() || q.holds > 0) && q.stopped == nil {
		q.arrived.Wait()
	}
}

// Stop makes Take and Put fail, and returns the queued batches.
func (q *Queue) Stop(reason error) []*Pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = reason
	left := q.batches
	q.batches, q.ops, q.bytes = nil, 0, 0
	q.arrived.Broadcast()
	return left
}

// Waiting returns the number of queued operations.
func (q *Queue) Waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.ops
}
