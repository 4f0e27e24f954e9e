package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/bundle"
	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/raftgroup"
)

// forwardQueue batches the requests for one partition and sends them to its leader. Requests that
// wait at the same time share a message, and several messages can be in flight (window.go).
//
// A message with writes carries a request ID. If its outcome is unknown, the queue resends it to
// the current leader until the outcome is known or the timeout passes, and the partition's
// deduplication table applies it once. A change of leader therefore does not fail the callers.
//
// The queue sends a message again only after the leader has changed or the call has failed, and never
// because the leader is slow. A resent message would lose its place at the leader and add to its load.
type forwardQueue struct {
	r    *Router
	id   uint32
	kind queueKind

	mu      sync.Mutex
	waiting []*forwarded
	// renewing is set if waiting may hold a renewal.
	renewing bool
	free     []*windowSlot
	// sentAt holds the time at which each slot started its message, or zero for a free slot.
	sentAt [slotsMax]time.Time
	// answered is when the latest message that has got its results was sent.
	answered time.Time
	latency  time.Duration // The moving average of the time that a message takes.
	// recheck, unless it is nil, calls dispatch at recheckAt, when the messages in flight are overdue.
	recheck   *time.Timer
	recheckAt time.Time
}

// needsRequestID reports whether a batch goes through a forward queue even on the leader. That
// holds for writes to the meta group: its entries have no timestamps, by which a deposed leader
// could recognize its in-doubt proposals.
func needsRequestID(id uint32, reads bool) bool { return id == fsm.Meta && !reads }

// queueKind separates requests that cannot share a message.
type queueKind byte

const (
	queueWrites        queueKind = iota
	queueUrgentWrites            // Renewals and releases; see op.IsUrgent.
	queueReads                   // Reads of the current state.
	queueSnapshotReads           // Snapshot reads, each at its own timestamp.
)

func (k queueKind) writes() bool { return k == queueWrites || k == queueUrgentWrites }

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
	// lateAt is the deadline of the call that carries a batch of reads, or nil before it is sent.
	lateAt atomic.Pointer[time.Time]
}

// deadline returns when the caller stops waiting, which includes the time that afterDeadline adds for a
// large batch. f.until must be set.
func (f *forwarded) deadline() time.Time { return f.until.Add(raftgroup.TransferTime(f.bytes)) }

// receiving reports whether the batch's call has passed its deadline. The network keeps such a call
// open only while large responses arrive.
func (f *forwarded) receiving() bool {
	at := f.lateAt.Load()
	return at != nil && !time.Now().Before(*at)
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

// queueKey identifies one of a router's forward queues.
type queueKey struct {
	partition uint32
	kind      queueKind
}

// queue returns a forward queue, which it creates on first use.
func (r *Router) queue(id uint32, kind queueKind) *forwardQueue {
	q, ok := r.queues.Load(queueKey{id, kind})
	if !ok {
		fresh := &forwardQueue{r: r, id: id, kind: kind}
		for i := range slotsMax {
			fresh.free = append(fresh.free, &windowSlot{queue: fresh, index: byte(i)})
		}
		q, _ = r.queues.LoadOrStore(queueKey{id, kind}, fresh)
	}
	return q.(*forwardQueue)
}

// put enqueues a batch. until is the caller's deadline, or zero.
func (q *forwardQueue) put(at op.Timestamp, ops []op.Op, until time.Time) *forwarded {
	f := &forwarded{ops: ops, at: at, queue: q, until: until, done: make(chan struct{})}
	for _, o := range ops {
		f.bytes += op.Size(o)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, f)
	q.renewing = q.renewing || q.kind == queueUrgentWrites && slices.ContainsFunc(ops, op.Renews)
	q.dispatch()
	return f
}

// run sends messages until the queue is empty.
func (s *windowSlot) run() {
	q := s.queue
	for again := true; again; {
		turn, in := s.turn, s.reservation
		s.turn, s.reservation = nil, nil
		if turn == nil { // Otherwise the round has yielded.
			s.batcher.Yield(queueYields)
		}
		batches := q.take(s)
		if len(batches) == 0 {
			in.Release()
			turn.End()
			return
		}
		s.batcher.Record(len(batches))
		began := time.Now()
		results, err := q.send(s, in, batches)
		in.Release()
		again = q.finish(s, began, err == nil)
		for _, f := range batches {
			f.err = err
			if err == nil {
				f.results, results = results[:len(f.ops):len(f.ops)], results[len(f.ops):]
			}
			close(f.done)
		}
		turn.End()
	}
}

// take dequeues as many batches as fit into one message. It fails writes whose callers would time
// out before a response arrives. If no batch is left, it frees the slot.
func (q *forwardQueue) take(s *windowSlot) []*forwarded {
	q.mu.Lock()
	defer q.mu.Unlock()
	ops, bytes, n, now := 0, 0, 0, time.Now()
	taken := make([]*forwarded, 0, min(len(q.waiting), BatchOpsMax))
	for _, f := range q.waiting {
		if len(taken) > 0 && (ops+len(f.ops) > BatchOpsMax || bytes+f.bytes > BatchBytesMax) {
			break
		}
		n++
		if q.kind.writes() && !f.until.IsZero() && f.deadline().Sub(now) <= deadlineMargin {
			f.err = partition.ErrNotLeader
			close(f.done)
			continue
		}
		ops, bytes = ops+len(f.ops), bytes+f.bytes
		taken = append(taken, f)
	}
	q.waiting = slices.Delete(q.waiting, 0, n)
	q.renewing = q.renewing && len(q.waiting) > 0
	if len(taken) == 0 {
		q.release(s)
		return nil
	}
	q.sentAt[s.index] = now
	return taken
}

// send sends a message. Its first attempt uses the reservation, which may be nil.
func (q *forwardQueue) send(s *windowSlot, in *bundle.Reservation, batches []*forwarded) ([]op.Result, error) {
	count, bytes := 0, 0
	for _, f := range batches {
		count, bytes = count+len(f.ops), bytes+f.bytes
	}
	now := time.Now()
	first, last := deadlines(batches, now.Add(q.r.timeout))
	if !q.kind.writes() {
		// The call ends with the first caller, which then sees whether a large response is arriving (see
		// receiving). A caller with little time must not end the reads of the others, though.
		deadline := now.Add(max(first.Sub(now), min(last.Sub(now), q.r.timeout/2)) + raftgroup.TransferTime(bytes))
		for _, f := range batches {
			f.lateAt.Store(&deadline)
		}
		ctx, cancel := context.WithDeadline(q.r.ctx, deadline)
		defer cancel()
		confirmer := q.r.Confirmer(q.id)
		results, err := q.read(ctx, in, batches, count, confirmer)
		if !q.r.Confirms(confirmer) {
			return nil, partition.ErrNotLeader
		}
		return results, err
	}
	m := writeMessage{in: in, ops: count, transfer: raftgroup.TransferTime(bytes), sendBy: first.Add(-deadlineMargin), retryUntil: last}
	m.partition, m.batches = q.id, make([]fsm.RequestBatch, len(batches))
	for i, f := range batches {
		m.batches[i], m.encoded = f.ops, fsm.AppendBatch(m.encoded, f.ops)
	}
	return q.sendWrites(s, &m)
}

// read sends batches of reads that hold count operations in total.
func (q *forwardQueue) read(
	ctx context.Context, in *bundle.Reservation, batches []*forwarded, count int, by partition.Confirmer,
) ([]op.Result, error) {
	if q.kind == queueSnapshotReads && len(batches) > 1 {
		reads := make([]partition.SnapshotRead, len(batches))
		for i, f := range batches {
			reads[i] = partition.SnapshotRead{At: f.at, Ops: f.ops}
		}
		return callLeader(ctx, q.r, in, q.id, readSnapshotsMethod, readSnapshotsRequest{q.id, reads, by}, count)
	}
	ops := make([]op.Op, 0, count)
	for _, f := range batches {
		ops = append(ops, f.ops...)
	}
	return callLeader(ctx, q.r, in, q.id, readMethod, readRequest{q.id, batches[0].at, ops, by}, count)
}

// writeMessage is the encoded write batches of one message.
type writeMessage struct {
	writeRequest
	in  *bundle.Reservation // For the first attempt, or nil.
	ops int                 // The number of operations.
	// sendBy is when a message that has reached no node is given up. Dialing an unreachable node blocks,
	// and a caller that times out meanwhile must learn that nothing was sent instead of getting ErrUncertain.
	sendBy time.Time
	// transfer is the time that an attempt may take in addition, because of the message's size.
	transfer   time.Duration
	retryUntil time.Time // The deadline of the last caller. No attempt begins later.
	reached    bool      // Whether an attempt may have reached a node.
}

// deadlines returns the earliest and the latest deadline of some batches. One without a deadline counts
// as fallback.
func deadlines(batches []*forwarded, fallback time.Time) (first, last time.Time) {
	for i, f := range batches {
		until := fallback
		if !f.until.IsZero() {
			until = f.deadline()
		}
		if i == 0 || until.Before(first) {
			first = until
		}
		if until.After(last) {
			last = until
		}
	}
	return first, last
}

// deadlineMargin is how long before its caller's deadline a write must be sent.
const deadlineMargin = 20 * time.Millisecond

// timeLeft limits the steps of an attempt that run on this node.
func (m *writeMessage) timeLeft() time.Duration {
	if m.reached {
		return time.Until(m.retryUntil) + m.transfer
	}
	return time.Until(m.sendBy)
}

// sendWrites sends a message until its outcome is known. While no attempt can have reached a log,
// it returns the first error instead, because the callers may know a better route.
func (q *forwardQueue) sendWrites(s *windowSlot, m *writeMessage) ([]op.Result, error) {
	s.seq++
	m.id = fsm.RequestID{Slot: s.requestSlot(), Seq: s.seq}
	if err := q.r.replaceIncarnation(m); err != nil {
		return nil, err
	}
	var backoff Backoff
	for replaced := false; ; {
		results, err := q.r.attemptWrite(m)
		switch {
		case err == nil && replaced && m.onlyCancels():
			return results, nil // The status Unknown is about the cancelled requests.
		case err == nil && evictedID(results) && !m.reached:
			// The partition has evicted this incarnation and rejects all its request IDs.
			if err := q.r.replaceIncarnation(m); err != nil {
				return nil, err
			}
			replaced = true
			continue
		case err == nil && evictedID(results):
			return nil, fmt.Errorf("%w: the partition has evicted the request ID of the resent write", partition.ErrUncertain)
		case err == nil:
			return results, nil
		case errors.Is(err, partition.ErrUncertain):
			m.reached = true
		case !m.reached:
			return nil, err
		}
		if !backoff.Pause(q.r.ctx, q.r.Table, q.id) || !time.Now().Before(m.retryUntil) {
			return nil, fmt.Errorf("%w: %w", partition.ErrUncertain, err)
		}
	}
}

// evictedID reports whether a partition may have refused a message for its request ID. An op.CancelRequest can also
// have the status Unknown in a message that was applied.
func evictedID(results []op.Result) bool {
	return !slices.ContainsFunc(results, func(res op.Result) bool { return res.Status != op.Unknown })
}

func (m *writeMessage) onlyCancels() bool {
	return !slices.ContainsFunc(slices.Concat(m.batches...), func(o op.Op) bool { return o.Kind() != op.KindCancelRequest })
}

// AttemptTimeout returns how long an RPC that waits in no queue, such as a probe, may take. A node that is
// cut off or has stopped does not respond.
func (r *Router) AttemptTimeout() time.Duration { return max(r.timeout/4, 200*time.Millisecond) }

// replaceIncarnation sets the sender part of a message's request ID, which is a timestamp. The node
// allocates one on first use, and again if the message already has the current one.
func (r *Router) replaceIncarnation(m *writeMessage) error {
	if old := uint64(m.id.Incarnation); r.senderID.Load() == old {
		ctx, cancel := context.WithTimeout(r.ctx, m.timeLeft())
		defer cancel()
		fresh, err := r.Now(ctx, 1)
		if err != nil {
			return errors.Join(partition.ErrNoTimestamp, err)
		}
		r.senderID.CompareAndSwap(old, uint64(fresh))
	}
	m.id.Incarnation = op.Timestamp(r.senderID.Load())
	return nil
}

// attemptWrite sends a message to the partition's leader, which may by now be this node.
func (r *Router) attemptWrite(m *writeMessage) ([]op.Result, error) {
	if results := r.merged.results(&m.writeRequest); results != nil {
		return results, nil
	}
	node := r.RemoteLeader(m.partition)
	if node == "" {
		m.in.Release()
		return r.writeLocal(m)
	}
	ctx, cancel := context.WithDeadline(r.ctx, m.retryUntil.Add(m.transfer))
	defer cancel()
	if !m.reached {
		ctx = raftgroup.WithSendDeadline(ctx, m.sendBy)
	}
	return callNode(ctx, r, m.in, m.partition, node, writeMethod, m.writeRequest, m.ops)
}

func (r *Router) writeLocal(m *writeMessage) ([]op.Result, error) {
	replica := r.replica(m.partition)
	if replica == nil {
		return nil, partition.ErrNotLeader
	}
	// The replica gets its own copy of the operations, because it may use them after the callers
	// have timed out.
	batches, err := codec.DecodeAll[fsm.RequestBatch](m.encoded)
	if err != nil {
		return nil, err
	}
	p, err := replica.SubmitForwarded(batches, m.encoded, m.id)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.ctx, m.timeLeft())
	defer cancel()
	return r.awaitForwarded(ctx, p, &m.writeRequest)
}
