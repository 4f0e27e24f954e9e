package proposal

import (
	"time"

	"kahuna/internal/op"
)

// Clean-up operations (op.Cleanup) linger in the queue to share a log entry with a client's write.
// Proposed alone, they would cost an fsync just as that client's next command arrives. A request
// that meets an intent does wait for the clean-up, so lingering is then suspended for a while.

// LingerTime limits how long clean-up lingers. A client's next transaction usually arrives sooner.
const LingerTime = 2 * time.Millisecond

// lingerSuspension is how long lingering stays off after a request has met an intent. It covers the
// time needed to look up the transaction's status.
const lingerSuspension = 100 * time.Millisecond

// lingerState tracks the lingering batches of a queue. The queue's mutex guards it.
type lingerState struct {
	waiting        int
	due            bool        // the batches have lingered long enough
	timer          *time.Timer // sets due
	suspendedUntil time.Time
}

// addLingering accounts for a batch that was just queued. The caller holds q.mu.
func (q *Queue) addLingering(p *Pending) {
	p.lingers = len(p.Ops) > 0 && op.All(p.Ops, op.Cleanup)
	if !p.lingers {
		return
	}
	q.linger.waiting++
	switch {
	case q.linger.due:
	case time.Now().Before(q.linger.suspendedUntil):
		q.linger.due = true
	case q.linger.waiting == 1:
		q.linger.timer = time.AfterFunc(LingerTime, func() { q.suspendLinger(0) })
	}
}

// removeLingering accounts for a batch that has left the queue. The caller holds q.mu.
func (q *Queue) removeLingering(p *Pending) {
	if !p.lingers {
		return
	}
	q.linger.waiting--
	if q.linger.waiting > 0 {
		return
	}
	q.linger.due = false
	if q.linger.timer != nil {
		q.linger.timer.Stop()
	}
}

// ready reports whether the queue has a batch that is not lingering. The caller holds q.mu.
func (q *Queue) ready() bool {
	return len(q.urgent.batches)+len(q.ordinary.batches) > q.linger.waiting || q.linger.due
}

// suspendLinger releases the lingering batches, and those that arrive within d.
func (q *Queue) suspendLinger(d time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if d > 0 {
		q.linger.suspendedUntil = time.Now().Add(d)
	}
	if q.linger.waiting > 0 {
		q.linger.due = true
		q.arrived.Signal()
	}
}

// NoticeIntents suspends lingering if an operation was blocked by an intent.
func (q *Queue) NoticeIntents(results []op.Result) {
	for i := range results {
		if results[i].Status == op.Blocked {
			q.suspendLinger(lingerSuspension)
			return
		}
	}
}
