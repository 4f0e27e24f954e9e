package router

import (
	"slices"
	"time"

	"kahuna/internal/base/bundle"
	"kahuna/internal/base/round"
	"kahuna/internal/base/yield"
)

// A message costs both nodes far more than a request in it. If a response is quick, a forward queue
// therefore lets its requests wait for the message in flight and share the next one. It overlaps
// messages if the network or the disks take long, if many requests wait, or if the messages in flight are overdue.
// A slow leader gets further messages at long intervals. Otherwise a request would wait for a slot as long
// as it then waits for its response.

// windowSlot is the right to have one message in flight. seq increases with each write message.
type windowSlot struct {
	queue   *forwardQueue
	index   byte
	seq     uint64
	batcher yield.Batcher
	// turn is nil unless a round has started the slot's message. reservation may be nil.
	turn        *round.Turn
	reservation *bundle.Reservation
}

// requestSlot returns the slot of the request IDs. The two write queues of a partition use different ones.
func (s *windowSlot) requestSlot() byte {
	if s.queue.kind == queueUrgentWrites {
		return slotsMax + s.index
	}
	return s.index
}

const (
	// windowSize is how many messages of one queue may be in flight to a leader that responds promptly.
	// Requests that arrive while the window is full form larger messages.
	windowSize = 4
	// holdsPerTimeout divides the request timeout into the longest wait for a message in flight.
	holdsPerTimeout = 10
	// spacedMax is how many may be in flight if the leader is not near. Those beyond the window are evenly spaced,
	// because messages that have left together would also return together.
	spacedMax = 2 * windowSize
	// slotsMax is the number of slots. Those beyond spacedMax last for a whole request timeout.
	slotsMax = spacedMax + holdsPerTimeout
	// overlapBatches is how many waiting batches are worth a message of their own.
	overlapBatches = 32
	// overdueFactor times the average latency is the age at which a message is overdue.
	overdueFactor = 4
)

// dispatch starts another sender, or joins the next round, if the waiting requests need that. It requires q.mu.
func (q *forwardQueue) dispatch() {
	if !q.needsSlot() {
		return
	}
	if rounds := q.rounds(); rounds != nil {
		rounds.Add(q, false)
		return
	}
	q.r.senders.Go(q.takeSlot())
}

// needsSlot reports whether waiting requests should get a free slot now. It requires q.mu.
func (q *forwardQueue) needsSlot() bool {
	if len(q.free) == 0 || len(q.waiting) == 0 {
		return false
	}
	hold := q.holdTime()
	if hold > 0 {
		q.recheckAfter(hold)
	}
	return hold <= 0
}

// takeSlot requires q.mu.
func (q *forwardQueue) takeSlot() *windowSlot {
	last := len(q.free) - 1
	s := q.free[last]
	q.free, q.sentAt[s.index] = q.free[:last], time.Now()
	return s
}

// recheckAfter makes sure that dispatch runs again within d. It requires q.mu.
func (q *forwardQueue) recheckAfter(d time.Duration) {
	now := time.Now()
	if q.recheckAt.After(now) && q.recheckAt.Sub(now) <= d {
		return
	}
	q.recheckAt = now.Add(d)
	if q.recheck != nil {
		q.recheck.Reset(d)
		return
	}
	q.recheck = time.AfterFunc(d, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.dispatch()
	})
}

// holdTime returns for how much longer the waiting requests should wait for a message in flight. It
// requires q.mu.
func (q *forwardQueue) holdTime() time.Duration {
	var newest time.Time
	inFlight := 0
	for _, at := range q.sentAt {
		if at.IsZero() {
			continue
		}
		inFlight++
		if at.After(newest) {
			newest = at
		}
	}
	if inFlight == 0 {
		return 0
	}
	hold, near := q.r.timeout/holdsPerTimeout, q.leaderIsNear()
	switch {
	case inFlight >= spacedMax, inFlight >= windowSize && near:
	case inFlight >= windowSize:
		hold = min(hold, q.latency/windowSize)
	case !near || len(q.waiting) >= overlapBatches:
		return 0
	default:
		hold = min(hold, overdueFactor*q.latency)
	}
	return hold - time.Since(newest)
}

// leaderIsNear counts a sync for a write. This node's disk stands in for those of the partition.
func (q *forwardQueue) leaderIsNear() bool {
	var work time.Duration
	if q.kind.writes() && q.r.syncTime != nil {
		work = q.r.syncTime()
	}
	return q.r.endpoint.Near(q.r.KnownLeader(q.id), work)
}

// finish records the latency of a slot's message. It reports whether the slot should send another,
// and otherwise frees it.
func (q *forwardQueue) finish(s *windowSlot, began time.Time, answered bool) (again bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.latency += (time.Since(began) - q.latency) / 8
	if answered && began.After(q.answered) {
		q.answered = began
	}
	q.sentAt[s.index] = time.Time{}
	if q.holdTime() <= 0 && q.rounds() == nil {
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

// WroteWithin reports whether this node has forwarded a write to a partition within the last d, and already has its result.
func (r *Router) WroteWithin(id uint32, d time.Duration) bool {
	return slices.ContainsFunc([]queueKind{queueWrites, queueUrgentWrites}, func(kind queueKind) bool {
		q := r.queue(id, kind)
		q.mu.Lock()
		defer q.mu.Unlock()
		return time.Since(q.answered) < d
	})
}
