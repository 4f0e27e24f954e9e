package router

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/yield"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// forwardQueue batches the requests for one partition and sends them to its leader. Requests that
// wait at the same time share a message, and up to windowSize messages are in flight.
//
// A message with writes carries a request ID. If its outcome is unknown, the queue resends it to
// the current leader until the outcome is known or the timeout passes, and the partition's
// deduplication table applies it once. A change of leader therefore does not fail the callers.
type forwardQueue struct {
	r    *Router
	id   uint32
	kind queueKind

	mu      sync.Mutex
	waiting []*forwarded
	free    []*windowSlot
}

// needsRequestID reports whether a batch goes through a forward queue even on the leader. That
// holds for writes to the meta group: its entries have no timestamps, by which a deposed leader
// could recognize its in-doubt proposals.
func needsRequestID(id uint32, reads bool) bool { return id == fsm.Meta && !reads }

// queueKind separates requests that cannot share a message.
type queueKind byte

const (
	queueWrites        queueKind = iota
	queueReads                   // Reads of the current state.
	queueSnapshotReads           // Snapshot reads, each at its own timestamp.
	queueKinds
)

// windowSlot is the right to have one message in flight. seq increases with each write message.
type windowSlot struct {
	index byte
	seq   uint64
}

// windowSize is how many messages of one queue may be in flight. Requests that arrive while the
// window is full form larger messages.
const windowSize = 4

// queueYields is how many times a sender yields before it takes the waiting requests, so that
// concurrent submitters can join the message.
const queueYields = 2

// forwarded is a request batch on its way to another node.
type forwarded struct {
	ops     []op.Op
	at      op.Timestamp // The timestamp of a snapshot read.
	bytes   int
	queue   *forwardQueue // Nil if the batch was sent directly.
	until   time.Time     // The caller's deadline, or zero.
	done    chan struct{}
	results []op.Result
	err     error
}

// Done returns a channel that is closed when the result is available.
func (f *forwarded) Done() <-chan struct{} { return f.done }

// Result returns the results. It must be called only after Done is closed.
func (f *forwarded) Result() ([]op.Result, error) { return f.results, f.err }

// Withdraw removes the batch from its queue if it has not been sent, and reports whether it did.
func (f *forwarded) Withdraw() bool {
	if f.queue == nil {
		return false
	}
	f.queue.mu.Lock()
	defer f.queue.mu.Unlock()
	at := slices.Index(f.queue.waiting, f)
	if at >= 0 {
		f.queue.waiting = slices.Delete(f.queue.waiting, at, at+1)
	}
	return at >= 0
}

// forwardQueues holds a router's queues by kind and partition.
type forwardQueues struct {
	mu  sync.RWMutex
	all [queueKinds]map[uint32]*forwardQueue
}

func (r *Router) queue(id uint32, what queueKind) *forwardQueue {
	r.queues.mu.RLock()
	l := r.queues.all[what][id]
	r.queues.mu.RUnlock()
	if l != nil {
		return l
	}
	r.queues.mu.Lock()
	defer r.queues.mu.Unlock()
	if r.queues.all[what] == nil {
		r.queues.all[what] = map[uint32]*forwardQueue{}
	}
	if l = r.queues.all[what][id]; l == nil {
		l = &forwardQueue{r: r, id: id, kind: what}
		for i := range windowSize {
			l.free = append(l.free, &windowSlot{index: byte(i)})
		}
		r.queues.all[what][id] = l
	}
	return l
}

// put enqueues a batch. until is the caller's deadline, or zero.
func (l *forwardQueue) put(at op.Timestamp, ops []op.Op, until time.Time) *forwarded {
	f := &forwarded{ops: ops, at: at, queue: l, until: until, done: make(chan struct{})}
	for _, o := range ops {
		f.bytes += op.Size(o)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting = append(l.waiting, f)
	if n := len(l.free); n > 0 {
		s := l.free[n-1]
		l.free = l.free[:n-1]
		l.r.running.Go(func() { l.run(s) })
	}
	return f
}

// run sends messages until the queue is empty.
func (l *forwardQueue) run(s *windowSlot) {
	for {
		yield.Leave(queueYields)
		units := l.take(s)
		if len(units) == 0 {
			return
		}
		results, err := l.send(s, units)
		for _, f := range units {
			if f.err = err; err == nil {
				f.results, results = results[:len(f.ops):len(f.ops)], results[len(f.ops):]
			}
			close(f.done)
		}
	}
}

// take dequeues as many batches as fit into one message. If the queue is empty, it frees the slot.
func (l *forwardQueue) take(s *windowSlot) []*forwarded {
	l.mu.Lock()
	defer l.mu.Unlock()
	ops, bytes, n := 0, 0, 0
	for _, f := range l.waiting {
		if n > 0 && (ops+len(f.ops) > BatchOpsMax || bytes+f.bytes > BatchBytesMax) {
			break
		}
		ops, bytes, n = ops+len(f.ops), bytes+f.bytes, n+1
	}
	if n == 0 {
		l.free = append(l.free, s)
		return nil
	}
	taken := append([]*forwarded(nil), l.waiting[:n]...)
	rest := copy(l.waiting, l.waiting[n:])
	clear(l.waiting[rest:])
	l.waiting = l.waiting[:rest]
	return taken
}

func (l *forwardQueue) send(s *windowSlot, units []*forwarded) ([]op.Result, error) {
	count := 0
	for _, f := range units {
		count += len(f.ops)
	}
	if l.kind != queueWrites {
		ctx, cancel := context.WithTimeout(l.r.ctx, l.r.AttemptTimeout())
		defer cancel()
		return l.read(ctx, units, count)
	}
	var encoded []byte
	for _, f := range units {
		encoded = fsm.AppendUnit(encoded, f.ops)
	}
	ctx, cancel := context.WithTimeout(l.r.ctx, l.r.timeout)
	defer cancel()
	return l.sendWrites(ctx, s, writeMessage{l.id, len(units), count, encoded, earliestDeadline(units)})
}

// read sends batches of reads that hold count operations in total.
func (l *forwardQueue) read(ctx context.Context, units []*forwarded, count int) ([]op.Result, error) {
	if l.kind == queueSnapshotReads && len(units) > 1 {
		return l.r.callLeader(ctx, l.id, rpc.ReadSnapshots, appendReads(nil, l.id, units), count)
	}
	ops := make([]op.Op, 0, count)
	for _, f := range units {
		ops = append(ops, f.ops...)
	}
	return l.r.remoteRead(ctx, units[0].at, l.id, ops)
}

// writeMessage is the encoded write batches of one message.
type writeMessage struct {
	id      uint32
	units   int
	ops     int
	encoded []byte
	until   time.Time // The earliest deadline of the callers, or zero.
}

// earliestDeadline returns the earliest deadline of the batches, or zero if none has one.
func earliestDeadline(units []*forwarded) (first time.Time) {
	for _, f := range units {
		if !f.until.IsZero() && (first.IsZero() || f.until.Before(first)) {
			first = f.until
		}
	}
	return first
}

// deadlineMargin is how long before the earliest caller's deadline a first attempt ends.
const deadlineMargin = 20 * time.Millisecond

// attemptContext limits an attempt as long as no earlier one can have reached a node. Dialing an
// unreachable node blocks, and callers that time out meanwhile must learn that nothing was sent
// instead of getting ErrUncertain.
func (m *writeMessage) attemptContext(ctx context.Context, reached bool) (context.Context, context.CancelFunc) {
	if reached || m.until.IsZero() {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, m.until.Add(-deadlineMargin))
}

// sendWrites sends a message until its outcome is known. While no attempt can have reached a log,
// it returns the first error instead, because the callers may know a better route.
func (l *forwardQueue) sendWrites(ctx context.Context, s *windowSlot, m writeMessage) ([]op.Result, error) {
	first, cancel := m.attemptContext(ctx, false)
	incarnation, err := l.r.incarnation(first, 0)
	cancel()
	if err != nil {
		return nil, errors.Join(partition.ErrNoClock, err)
	}
	s.seq++
	reached := false
	for wait := BackoffMin; ; wait = min(2*wait, BackoffMax) {
		attempt, cancel := m.attemptContext(ctx, reached)
		results, err := l.r.attemptWrite(attempt, m, fsm.Number{Incarnation: incarnation, Slot: s.index, Seq: s.seq})
		cancel()
		switch {
		case err == nil && evictedID(results) && !reached:
			// The partition has evicted this incarnation and rejects all its request IDs.
			again, cancel := m.attemptContext(ctx, false)
			incarnation, err = l.r.incarnation(again, incarnation)
			if cancel(); err != nil {
				return nil, errors.Join(partition.ErrNoClock, err)
			}
			continue
		case err == nil && evictedID(results):
			return nil, fmt.Errorf("%w: it was sent again, and its number is not known any more", partition.ErrUncertain)
		case err == nil:
			return results, nil
		case errors.Is(err, partition.ErrUncertain):
			reached = true
		case !reached:
			return nil, err
		case l.r.Merged(l.id):
			// The deduplication table ended with the partition, so the outcome cannot be found out.
			return nil, fmt.Errorf("%w: the partition was merged with its neighbour", partition.ErrUncertain)
		}
		if !clock.Pause(ctx, wait) {
			return nil, fmt.Errorf("%w: %w", partition.ErrUncertain, err)
		}
	}
}

func evictedID(results []op.Result) bool { return results[0].Status == op.Unknown }

// AttemptTimeout returns how long one RPC may take before the caller tries another node. A node
// that is cut off or has stopped does not respond.
func (r *Router) AttemptTimeout() time.Duration { return max(r.timeout/4, 200*time.Millisecond) }

// incarnation returns the sender part of this node's request IDs, which is a timestamp. It
// allocates one on first use, and again if the current one equals evicted.
func (r *Router) incarnation(ctx context.Context, evicted op.Timestamp) (op.Timestamp, error) {
	if i := op.Timestamp(r.senderID.Load()); i != evicted {
		return i, nil
	}
	fresh, err := r.Now(ctx, 1)
	if err != nil {
		return 0, err
	}
	r.senderID.CompareAndSwap(uint64(evicted), uint64(fresh))
	return op.Timestamp(r.senderID.Load()), nil
}

// attemptWrite sends a message to the partition's leader, which may by now be this node.
func (r *Router) attemptWrite(ctx context.Context, m writeMessage, number fsm.Number) ([]op.Result, error) {
	node := r.RemoteLeader(m.id)
	if node == "" {
		return r.writeLocal(ctx, m, number)
	}
	ctx, cancel := context.WithTimeout(ctx, r.AttemptTimeout())
	defer cancel()
	if err := ctx.Err(); err != nil {
		return nil, errors.Join(partition.ErrNotLeader, err)
	}
	body := make([]byte, 0, len(m.encoded)+64)
	for _, v := range []uint64{uint64(m.id), uint64(number.Incarnation), uint64(number.Slot), number.Seq, uint64(m.units)} {
		body = binary.AppendUvarint(body, v)
	}
	answer, err := r.endpoint.Call(ctx, node, rpc.Write, append(body, m.encoded...))
	if errors.Is(err, raftgroup.ErrUnreachable) {
		r.hints.set(m.id, "")
		return nil, fmt.Errorf("%w: %w", partition.ErrNotLeader, err)
	}
	if err != nil {
		r.hints.set(m.id, "")
		return nil, fmt.Errorf("%w: %w", partition.ErrUncertain, err)
	}
	results, err := r.DecodeResponse(m.id, node, answer, m.ops)
	if errors.Is(err, rpc.ErrBadResponse) {
		err = errors.Join(partition.ErrUncertain, err)
	}
	return results, err
}

func (r *Router) writeLocal(ctx context.Context, m writeMessage, number fsm.Number) ([]op.Result, error) {
	replica := r.replica(m.id)
	if replica == nil {
		return nil, partition.ErrNotLeader
	}
	units, err := decodeUnits(m.encoded, m.units)
	if err != nil {
		return nil, err
	}
	p, err := replica.SubmitNumbered(units, m.encoded, number)
	if err != nil {
		return nil, err
	}
	return p.Await(ctx)
}

// remoteRead runs reads at the leader of their partition.
func (r *Router) remoteRead(ctx context.Context, at op.Timestamp, id uint32, ops []op.Op) ([]op.Result, error) {
	return r.callLeader(ctx, id, rpc.Read, appendRead(nil, id, at, ops), len(ops))
}

// callLeader sends a request with the given number of reads to the leader of a partition.
func (r *Router) callLeader(ctx context.Context, id uint32, kind rpc.Kind, body []byte, ops int) ([]op.Result, error) {
	node := r.RemoteLeader(id)
	if node == "" {
		return nil, partition.ErrNotLeader
	}
	answer, err := r.endpoint.Call(ctx, node, kind, body)
	if err != nil {
		r.hints.set(id, "")
		return nil, fmt.Errorf("%w: %w", partition.ErrNotLeader, err)
	}
	return r.DecodeResponse(id, node, answer, ops)
}

// DecodeResponse decodes a node's response to a batch of ops operations for a partition. It updates
// the leader cache and the range map from the response.
func (r *Router) DecodeResponse(id uint32, node string, answer []byte, ops int) ([]op.Result, error) {
	said, answer, err := cutMoved(answer)
	if err != nil {
		return nil, err
	}
	results, leader, err := readEnd(answer, ops)
	if said != nil && (err == nil || errors.Is(err, partition.ErrNotLeader)) {
		r.learn(said)
	}
	switch {
	case err == nil:
		r.hints.set(id, node)
	case errors.Is(err, partition.ErrNotLeader):
		r.hints.set(id, leader)
	}
	return results, err
}
