package pubsub

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock/backoff"
	"kahuna/internal/op"
)

const (
	// queueBytesMax limits the messages queued for one other node.
	queueBytesMax = 8 << 20
	// batchBytes is the size at which a batch takes no further message.
	batchBytes = 1 << 20
	// sendTimeout limits one attempt to send a batch, and so the time for which a frozen node can
	// delay publishers.
	sendTimeout = 5 * time.Second
	// outageMax is how long messages are kept for a node that does not accept them.
	outageMax = 10 * time.Second
	// Bounds of the backoff between attempts.
	retryFirst = 10 * time.Millisecond
	retryMax   = 250 * time.Millisecond
	// flushTimeout is how long Close waits for the queued messages.
	flushTimeout = time.Second
)

// Relay sends messages to the other nodes. The caller must call Close.
//
// Each node has a queue of numbered batches. The first one is sent until the node acknowledges it,
// and the node ignores a number that it has seen. If the queue is full, publishers wait, unless the
// last attempt has failed. Then, or after outageMax, the relay replaces the queue with a batch that
// reports the loss.
type Relay struct {
	nodes   func() []string // the IDs of the other nodes; must not block
	send    func(ctx context.Context, node string, b batch) error
	ctx     context.Context
	cancel  context.CancelFunc
	sending sync.WaitGroup
	dropped atomic.Int64

	mu      sync.Mutex // guards the fields below and the queues
	changed sync.Cond  // signalled after each attempt, and by Close
	closed  bool
	queues  map[string]*queue
}

// queue holds the messages for one node. One goroutine sends them while it is not empty.
type queue struct {
	stream  uint64 // a random ID, within which the batches are numbered
	last    uint64 // the number of the newest batch
	batches []*queuedBatch
	bytes   int       // the size of their messages
	failing time.Time // the start of the current series of failed attempts, or zero
	sent    time.Time // when the first batch was first sent, or zero
}

type queuedBatch struct {
	batch
	count    int  // the number of messages
	contents Loss // what is lost if the batch is dropped
	sealed   bool // the node may have received it, so it must not change

	origins    originSet  // of its keyspace events
	lastOrigin *op.Origin // of the last of them
}

func newRelay(nodes func() []string, send func(context.Context, string, batch) error) *Relay {
	r := &Relay{nodes: nodes, send: send, queues: map[string]*queue{}}
	r.changed.L = &r.mu
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Forward queues a message for all other nodes. It waits while the queue of a responsive node is
// full.
func (r *Relay) Forward(m Message) {
	nodes := r.nodes()
	if len(nodes) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for !r.closed && slices.ContainsFunc(nodes, r.congested) {
		r.changed.Wait()
	}
	if r.closed {
		r.dropped.Add(int64(len(nodes)))
		return
	}
	for _, node := range nodes {
		q := r.activeQueue(node)
		if q.bytes >= queueBytesMax {
			r.drop(q)
		}
		q.add(&m)
	}
}

// Lose reports a loss to all other nodes, after the messages that are queued.
func (r *Relay) Lose(l Loss) {
	nodes := r.nodes()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	for _, node := range nodes {
		r.activeQueue(node).startBatch(l)
	}
}

// congested reports whether publishers must wait for a node. r.mu must be held.
func (r *Relay) congested(node string) bool {
	q := r.queues[node]
	return q != nil && q.bytes >= queueBytesMax && q.failing.IsZero()
}

// stalled reports whether a node has left a batch unacknowledged for countTimeout.
func (r *Relay) stalled(node string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	q := r.queues[node]
	return q != nil && !q.sent.IsZero() && time.Since(q.sent) >= countTimeout
}

// holdsBefore reports whether an event of an origin that precedes o is queued for a node. It omits the
// nodes that have left a batch unacknowledged for queryTimeout.
func (r *Relay) holdsBefore(o *op.Origin) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, q := range r.queues {
		responds := q.sent.IsZero() || time.Since(q.sent) < queryTimeout
		if responds && slices.ContainsFunc(q.batches, func(b *queuedBatch) bool { return b.origins.anyPrecedes(o) }) {
			return true
		}
	}
	return false
}

// activeQueue returns the queue of a node and makes sure that a goroutine sends it. The caller must
// add a batch before it releases r.mu.
func (r *Relay) activeQueue(node string) *queue {
	q := r.queues[node]
	if q == nil {
		q = &queue{stream: rand.Uint64()}
		r.queues[node] = q
	}
	if len(q.batches) == 0 {
		r.sending.Go(func() { r.drain(node, q) })
	}
	return q
}

func (q *queue) startBatch(lost Loss) {
	q.last++
	lost.prefix = slices.Clone(lost.prefix)
	q.batches = append(q.batches, &queuedBatch{stream: q.stream, number: q.last, lost: lost, contents: lost})
}

func (q *queue) add(m *Message) {
	if n := len(q.batches); n == 0 || q.batches[n-1].sealed || len(q.batches[n-1].messages) >= batchBytes {
		q.startBatch(Loss{})
	}
	b := q.batches[len(q.batches)-1]
	before := len(b.messages)
	b.messages = appendMessage(b.messages, m, b.lastOrigin)
	if m.Origin != nil && m.Origin != b.lastOrigin {
		b.lastOrigin = m.Origin
		b.origins.add(m.Origin)
	}
	q.bytes += len(b.messages) - before
	b.count++
	if b.contents.Empty() {
		b.contents.Add(slices.Clone(m.Channel)) // do not retain the publisher's buffer
	} else {
		b.contents.Add(m.Channel)
	}
}

// drop replaces the batches of a queue with a report of their loss. r.mu must be held.
func (r *Relay) drop(q *queue) {
	var lost Loss
	for _, b := range q.batches {
		lost.merge(b.contents)
		r.dropped.Add(int64(b.count))
	}
	q.batches, q.bytes = nil, 0
	q.startBatch(lost)
}

// drain sends the batches of a queue until it is empty.
func (r *Relay) drain(node string, q *queue) {
	pauses := backoff.New(retryFirst, retryMax)
	for {
		b := r.seal(q)
		began := time.Now()
		ctx, cancel := context.WithTimeout(r.ctx, sendTimeout)
		err := r.send(ctx, node, b)
		cancel()
		if err == nil {
			if !r.acknowledge(q, b.number) {
				return
			}
			pauses.Reset()
			continue
		}
		if !r.fail(node, q, began) {
			return
		}
		pauses.Pause(r.ctx)
	}
}

// seal returns the first batch of a queue.
func (r *Relay) seal(q *queue) batch {
	r.mu.Lock()
	defer r.mu.Unlock()
	if q.sent.IsZero() {
		q.sent = time.Now()
	}
	q.batches[0].sealed = true
	return q.batches[0].batch
}

// acknowledge removes a batch that the node has received, and reports whether others remain.
func (r *Relay) acknowledge(q *queue, number uint64) (more bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.changed.Broadcast()
	q.failing, q.sent = time.Time{}, time.Time{}
	if first := q.batches[0]; first.number == number { // Otherwise it was dropped during the attempt.
		q.bytes -= len(first.messages)
		q.batches = slices.Delete(q.batches, 0, 1)
	}
	return len(q.batches) > 0
}

// fail records a failed attempt that started at began, and reports whether to make another.
func (r *Relay) fail(node string, q *queue, began time.Time) (retry bool) {
	member := slices.Contains(r.nodes(), node)
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.changed.Broadcast()
	if r.closed || !member {
		r.drop(q)
		delete(r.queues, node)
		return false
	}
	if q.failing.IsZero() {
		q.failing = began
	}
	if time.Since(q.failing) >= outageMax {
		r.drop(q)
	}
	return true
}

// Dropped returns the number of messages that a node has not acknowledged and that are no longer
// queued, counted once per node.
func (r *Relay) Dropped() int64 { return r.dropped.Load() }

// Close sends the queued messages to the nodes that accept them within flushTimeout, and waits for
// the sending goroutines.
func (r *Relay) Close() {
	r.mu.Lock()
	r.closed = true
	r.changed.Broadcast()
	r.mu.Unlock()
	defer r.cancel()
	timer := time.AfterFunc(flushTimeout, r.cancel)
	defer timer.Stop()
	r.sending.Wait()
}

// receiver remembers which batches of other nodes a hub has delivered.
type receiver struct {
	mu   sync.Mutex        // held during a delivery, so that a repeated batch cannot overtake it
	last map[uint64]uint64 // the highest batch number of each stream
}

// receive delivers a batch of another node's Relay, unless it is a duplicate.
func (h *Hub) receive(b batch) error {
	r := &h.received
	r.mu.Lock()
	defer r.mu.Unlock()
	if b.number <= r.last[b.stream] {
		return nil
	}
	if r.last == nil {
		r.last = map[uint64]uint64{}
	}
	r.last[b.stream] = b.number
	h.disconnect(b.lost)
	return h.deliverEncoded(b.messages)
}
