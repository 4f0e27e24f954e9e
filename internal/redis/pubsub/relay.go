package pubsub

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// RelayOptions configures a Relay. All fields are required.
type RelayOptions struct {
	// Nodes returns the IDs of the other nodes. It must not block.
	Nodes func() []string
	// Send sends encoded messages to a node.
	Send func(ctx context.Context, node string, body []byte) error
	// BytesMax limits the messages queued for one node. Further messages are dropped.
	BytesMax int
	// Timeout limits each call of Send.
	Timeout time.Duration
}

// Relay sends messages to the other nodes in order, and drops those that a node does not accept. A
// slow or dead node does not delay the others. Messages whose Send timed out may still arrive, out
// of order. The caller must call Close.
type Relay struct {
	o       RelayOptions
	ctx     context.Context
	cancel  context.CancelFunc
	sending sync.WaitGroup
	dropped atomic.Int64

	mu     sync.Mutex // guards the fields below
	closed bool
	queues map[string]*queue
}

// queue holds the messages for one node. One goroutine sends them while it is not empty.
type queue struct {
	waiting []byte
	sending bool
}

// NewRelay returns a relay.
func NewRelay(o RelayOptions) *Relay {
	r := &Relay{o: o, queues: map[string]*queue{}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Forward queues a message for all other nodes. It does not block.
func (r *Relay) Forward(m Message) {
	nodes := r.o.Nodes()
	if len(nodes) == 0 {
		return
	}
	encoded := appendMessage(nil, &m)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, node := range nodes {
		r.put(node, encoded)
	}
}

// put queues a message for a node. r.mu must be held.
func (r *Relay) put(node string, encoded []byte) {
	l := r.queues[node]
	if l == nil {
		l = &queue{}
		r.queues[node] = l
	}
	if r.closed || len(l.waiting)+len(encoded) > r.o.BytesMax {
		r.dropped.Add(1)
		return
	}
	l.waiting = append(l.waiting, encoded...)
	if !l.sending {
		l.sending = true
		r.sending.Add(1)
		go r.send(node)
	}
}

// send drains the queue of a node.
func (r *Relay) send(node string) {
	defer r.sending.Done()
	for body := r.take(node); body != nil; body = r.take(node) {
		ctx, cancel := context.WithTimeout(r.ctx, r.o.Timeout)
		if err := r.o.Send(ctx, node, body); err != nil {
			_ = decodeMessages(body, func(Message) { r.dropped.Add(1) })
		}
		cancel()
	}
}

// take returns the messages queued for a node. If there are none, it deletes the queue and returns
// nil.
func (r *Relay) take(node string) []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := r.queues[node]
	if len(l.waiting) == 0 {
		delete(r.queues, node)
		return nil
	}
	body := l.waiting
	l.waiting = nil
	return body
}

// Dropped returns the number of undelivered messages, counted once per node.
func (r *Relay) Dropped() int64 { return r.dropped.Load() }

// Close drops the queued messages and waits for the sending goroutines.
func (r *Relay) Close() {
	r.mu.Lock()
	r.closed = true
	for _, l := range r.queues {
		l.waiting = nil
	}
	r.mu.Unlock()
	r.cancel()
	r.sending.Wait()
}
