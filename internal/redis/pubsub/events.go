package pubsub

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/op"
)

// EventBytesMax limits a node's queue of keyspace events. Further events are dropped, and their
// subscribers disconnected.
const EventBytesMax = 16 << 20

// eventQueue holds the keyspace events that a node has not published yet. Publishing can be slow, and
// must not stall the partitions that cause the events.
type eventQueue struct {
	// unreported is the function of SetUnreported, or nil.
	unreported atomic.Pointer[func(*op.Origin) bool]
	ctx        context.Context // ends when the hub closes
	cancel     context.CancelFunc

	mu      sync.Mutex // guards the fields below
	waiting eventList  // ready to be published
	taken   originSet  // the origins of the events that are being published
	// held has the events of each origin whose predecessors may still have events to deliver.
	held  map[op.Origin]*eventList
	begun newestOrigins // the origins for which events were queued
	bytes int           // the size of waiting and held
	lost  Loss          // the events that were dropped after those in waiting
	// drained is closed when the goroutine that drains waiting ends. It is nil if none runs.
	drained chan struct{}
}

// eventList is a sequence of events.
type eventList struct {
	messages []Message
	origins  originSet
	bytes    int
}

func (l *eventList) add(m Message) {
	l.messages = append(l.messages, m)
	l.origins.add(m.Origin)
	l.bytes += m.Size()
}

// PublishEvent is like Publish for a keyspace event, but only queues it and never blocks. The events of
// one origin keep their order, and follow those of the origins that precede it.
func (h *Hub) PublishEvent(m Message) {
	q := &h.events
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes+m.Size() > EventBytesMax || !q.lost.Empty() {
		q.lost.Add(m.Channel)
	} else {
		q.bytes += m.Size()
		h.listFor(m.Origin).add(m)
	}
	h.startPublishing()
}

// listFor returns the list for the next event of an origin. It begins to hold back the events of a new
// origin. The caller holds the queue's mutex.
func (h *Hub) listFor(o *op.Origin) *eventList {
	q := &h.events
	if o == nil {
		return &q.waiting
	}
	if held := q.held[*o]; held != nil {
		return held
	}
	if q.begun.advance(o) != newOrigin || len(q.held) == 0 && !h.hasPeers() {
		return &q.waiting
	}
	held := new(eventList)
	q.held[*o] = held
	go func() {
		h.awaitPredecessors(q.ctx, o)
		q.mu.Lock()
		defer q.mu.Unlock()
		h.release(o)
	}()
	return held
}

// release makes the held events of an origin ready, after those of its held predecessors. The caller
// holds the queue's mutex.
func (h *Hub) release(o *op.Origin) {
	q := &h.events
	held := q.held[*o]
	if held == nil {
		return
	}
	for other := range q.held {
		if other.Precedes(o) {
			h.release(&other)
		}
	}
	delete(q.held, *o)
	for _, m := range held.messages {
		q.waiting.add(m)
	}
	h.startPublishing()
}

// LoseEvents reports that keyspace events on the channels with a prefix cannot be published. It
// disconnects their subscribers on all nodes, after the events that are ready. It never blocks.
func (h *Hub) LoseEvents(prefix string) {
	q := &h.events
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lost.Add([]byte(prefix))
	h.startPublishing()
}

// startPublishing makes sure that a goroutine drains the queue. The caller holds the queue's mutex.
func (h *Hub) startPublishing() {
	q := &h.events
	if q.drained == nil && q.hasWork() {
		q.drained = make(chan struct{})
		go h.publishEvents()
	}
}

func (q *eventQueue) hasWork() bool { return len(q.waiting.messages) > 0 || !q.lost.Empty() }

func (h *Hub) publishEvents() {
	for {
		all, lost := h.events.take()
		if len(all) == 0 && lost.Empty() {
			return
		}
		for _, m := range all {
			h.Publish(m)
		}
		if !lost.Empty() {
			h.Lose(lost)
		}
	}
}

// take returns the next work of publishEvents, which must end if there is none.
func (q *eventQueue) take() (all []Message, lost Loss) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.hasWork() {
		close(q.drained)
		q.drained = nil
	}
	all, lost = q.waiting.messages, q.lost
	q.taken = q.waiting.origins
	q.bytes -= q.waiting.bytes
	q.waiting, q.lost = eventList{}, Loss{}
	return all, lost
}

// withholdsBefore reports whether the queue holds back the events of an origin that precedes o.
func (q *eventQueue) withholdsBefore(o *op.Origin) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for other := range q.held {
		if other.Precedes(o) {
			return true
		}
	}
	return false
}

// holdsBefore reports whether the queue has an event of an origin that precedes o.
func (q *eventQueue) holdsBefore(o *op.Origin) bool {
	if q.withholdsBefore(o) {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting.origins.anyPrecedes(o) || q.taken.anyPrecedes(o)
}

// flushEvents stops holding events back, and waits at most flushTimeout until they are published.
func (h *Hub) flushEvents() {
	q := &h.events
	q.cancel()
	q.mu.Lock()
	for o := range q.held {
		h.release(&o)
	}
	drained := q.drained
	q.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(flushTimeout):
	}
}
