package router

import (
	"time"

	"kahuna/internal/base/yield"
)

// A message costs both nodes far more than a request in it. If the leader is near, a forward queue
// therefore lets its requests wait for the message in flight and share the next one. It overlaps
// messages if the leader is distant, if many requests wait, or if the messages in flight are overdue.

// windowSlot is the right to have one message in flight. seq increases with each write message.
type windowSlot struct {
	queue   *forwardQueue
	index   byte
	seq     uint64
	batcher yield.Batcher
}

// requestSlot returns the slot of the request IDs. The two write queues of a partition use different ones.
func (s *windowSlot) requestSlot() byte {
	if s.queue.kind == queueUrgentWrites {
		return windowSize + s.index
	}
	return s.index
}

// windowSize is how many messages of one queue may be in flight. Requests that arrive while the
// window is full form larger messages.
const windowSize = 4

const (
	// overlapBatches is how many waiting batches are worth a message of their own.
	overlapBatches = 32
	// overdueFactor times the average latency is the age at which a message is overdue.
	overdueFactor = 4
	// holdMax limits how long requests wait for a fast message. Slow messages are spread evenly over the
	// window instead, because waiting for one would double a latency that is already high.
	holdMax = 20 * time.Millisecond
)

// dispatch starts another sender if the waiting requests need one. It requires q.mu.
func (q *forwardQueue) dispatch() {
	n := len(q.free)
	if n == 0 || len(q.waiting) == 0 {
		return
	}
	if hold := q.holdTime(); hold > 0 {
		if q.recheck == nil {
			q.recheck = time.AfterFunc(hold, func() {
				q.mu.Lock()
				defer q.mu.Unlock()
				q.recheck = nil
				q.dispatch()
			})
		}
		return
	}
	s := q.free[n-1]
	q.free, q.sentAt[s.index] = q.free[:n-1], time.Now()
	q.r.senders.Go(s)
}

// holdTime returns for how much longer the waiting requests should wait for a message in flight. It
// requires q.mu.
func (q *forwardQueue) holdTime() time.Duration {
	var newest time.Time
	for _, at := range q.sentAt {
		if at.After(newest) {
			newest = at
		}
	}
	if newest.IsZero() || len(q.waiting) >= overlapBatches || !q.r.endpoint.Near(q.r.KnownLeader(q.id)) {
		return 0
	}
	return min(overdueFactor*q.latency, max(holdMax, q.latency/windowSize)) - time.Since(newest)
}

// finish records the latency of a slot's message. It reports whether the slot should send another,
// and otherwise frees it.
func (q *forwardQueue) finish(s *windowSlot, took time.Duration) (again bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.latency += (took - q.latency) / 8
	q.sentAt[s.index] = time.Time{}
	if q.holdTime() <= 0 {
		q.sentAt[s.index] = time.Now()
		return true
	}
	q.release(s)
	q.dispatch()
	return false
}

// release frees a slot. It requires q.mu.
func (q *forwardQueue) release(s *windowSlot) {
	q.free, q.sentAt[s.index] = append(q.free, s), time.Time{}
}
