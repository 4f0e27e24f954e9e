package partition

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"kahuna/internal/base/yield"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Limits bound a partition's proposal queue, log entries and in-memory tables.
type Limits struct {
	QueueOps   int
	QueueBytes int
	EntryOps   int // a single request batch may exceed it
	EntryBytes int // a single request batch may exceed it

	LockWaiters int // waiters per lock; 0 means no limit

	// All replicas of the node share the following. Each may be nil.
	Caches   *fsm.Caches
	Reads    *ReadSlots
	Prefetch PrefetchSlots
}

// Pending is a submitted request batch, or several that share a request id.
type Pending struct {
	ops        fsm.RequestBatch // the operations of all batches
	batches    int
	requestID  *fsm.RequestID // nil for a local write
	encoded    []byte
	stage      atomic.Int32
	timestamps int  // number of timestamps needed
	whenFrozen bool // accepted even if the partition is frozen
	lingers    bool // see linger.go
	expiry     bool // ends a lease that has run out; see deferExpiries
	results    []op.Result
	err        error
	done       chan struct{}
	onDone     func([]op.Result, error) // optional; called by finish
}

func newPending(u fsm.RequestBatch) *Pending {
	return &Pending{ops: u, batches: 1, encoded: fsm.AppendBatch(nil, u)}
}

// The stages of a Pending.
const (
	stageQueued    int32 = iota // can still be withdrawn
	stageProposed               // proposed, or about to be
	stageWithdrawn              // will not be proposed
)

// Withdraw cancels the request if it has not been proposed, and reports whether it did. A withdrawn
// request changes nothing, and Done may never be closed.
func (p *Pending) Withdraw() bool { return p.stage.CompareAndSwap(stageQueued, stageWithdrawn) }

// Done returns a channel that is closed when the request has finished.
func (p *Pending) Done() <-chan struct{} { return p.done }

// Result returns one result per operation, or an error. Call it only after Done is closed.
func (p *Pending) Result() ([]op.Result, error) { return p.results, p.err }

// Await waits for the results. If ctx ends first, it returns the error of Abandon.
func (p *Pending) Await(ctx context.Context) ([]op.Result, error) {
	select {
	case <-p.done:
		return p.results, p.err
	case <-ctx.Done():
		return nil, Abandon(p)
	}
}

// Abandon gives up on a request. It returns ErrNotLeader if the request could be withdrawn, and
// ErrUncertain otherwise.
func Abandon(p interface{ Withdraw() bool }) error {
	if p.Withdraw() {
		return ErrNotLeader
	}
	return ErrUncertain
}

func (p *Pending) finish(results []op.Result, err error) {
	p.results, p.err = results, err
	close(p.done)
	if p.onDone != nil {
		p.onDone(results, err)
	}
}

// queue holds the request batches that wait for a log entry.
type queue struct {
	limits  Limits
	mu      sync.Mutex
	arrived *sync.Cond
	batches []*Pending
	taken   [][]*Pending // the batches of each entry in flight
	ops     int
	bytes   int
	linger  lingerState
	holds   int // number of hold calls without a release
	company yield.Batcher
	stopped error // what put returns after stop; nil before
}

func newQueue(l Limits) *queue {
	q := &queue{limits: l}
	q.arrived = sync.NewCond(&q.mu)
	return q
}

func (q *queue) put(p *Pending) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.stopped != nil:
		return q.stopped
	case len(q.batches) == 0: // A batch above the limits could otherwise never be queued.
	case q.ops+len(p.ops) > q.limits.QueueOps || q.bytes+len(p.encoded) > q.limits.QueueBytes:
		return ErrQueueFull
	}
	q.batches = append(q.batches, p)
	q.ops += len(p.ops)
	q.bytes += len(p.encoded)
	q.addLingering(p)
	if q.ready() {
		q.arrived.Signal()
	}
	return nil
}

// hold keeps take from returning until release, so that several batches can go into the same entry.
// It must be brief.
func (q *queue) hold() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.holds++
}

func (q *queue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.holds--; q.holds == 0 {
		q.arrived.Signal()
	}
}

// gatherYields is how often the proposer yields before it takes the queued batches. Connections
// with a command ready can queue it in the meantime and share the entry, which lowers the CPU cost
// per write. Yielding costs nothing if no other goroutine is runnable.
const gatherYields = 4

// take waits for batches and removes as many as fit into one entry, in order. It returns none if
// the queue is stopped.
func (q *queue) take() []*Pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.await()
	q.mu.Unlock()
	q.company.Yield(gatherYields)
	q.mu.Lock()
	q.await()
	ops, bytes, n, clients := 0, 0, 0, 0
	for _, p := range q.batches {
		if n > 0 && (ops+len(p.ops) > q.limits.EntryOps || bytes+len(p.encoded) > q.limits.EntryBytes) {
			break
		}
		ops += len(p.ops)
		bytes += len(p.encoded)
		n++
		if p.onDone == nil { // otherwise the replica itself submitted it
			clients++
		}
	}
	q.company.Record(clients)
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

// forget is called with the result of take when its entry is no longer in flight.
func (q *queue) forget(taken []*Pending) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken = slices.DeleteFunc(q.taken, func(entry []*Pending) bool { return entry[0] == taken[0] })
}

// unfinished returns the batches that are queued or in flight and have a selected operation.
func (q *queue) unfinished(selected func(op.Op) bool) (found []*Pending) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, batches := range append(slices.Clip(q.taken), q.batches) {
		for _, p := range batches {
			if slices.ContainsFunc(p.ops, selected) {
				found = append(found, p)
			}
		}
	}
	return found
}

// await waits until a batch is ready. The caller holds q.mu, which is released during the wait.
func (q *queue) await() {
	for (!q.ready() || q.holds > 0) && q.stopped == nil {
		q.arrived.Wait()
	}
}

// stop makes take and put fail, and returns the queued batches.
func (q *queue) stop(reason error) []*Pending {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = reason
	left := q.batches
	q.batches, q.ops, q.bytes = nil, 0, 0
	q.arrived.Broadcast()
	return left
}

func (q *queue) waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.ops
}
