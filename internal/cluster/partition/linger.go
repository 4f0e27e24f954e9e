package partition

import (
	"time"

	"kahuna/internal/op"
)

// What only cleans up behind a transaction that has ended is patient: it waits a moment for a unit that somebody waits for, and goes into the
// log with it. By itself it would take an entry, and the disk, just when the same client's next command comes. Whoever meets an intent
// meanwhile waits too, so from then on nothing is patient for a while.

// lingerTime is how long patient units wait for others. A client's next transaction takes less to come.
const lingerTime = 2 * time.Millisecond

// lingerSuspension is for how long nothing is patient after an intent was met: it takes that long to find out how its transaction ended.
const lingerSuspension = 100 * time.Millisecond

// lingerState counts the patient units of a queue, and is guarded by its lock.
type lingerState struct {
	waiting        int
	due            bool        // they wait no longer
	timer          *time.Timer // makes them due
	suspendedUntil time.Time   // until when none waits
}

// addLingering counts a unit that was put. q.mu is held.
func (q *queue) addLingering(p *Pending) {
	if p.lingers = op.All(p.ops, op.Cleanup); !p.lingers {
		return
	}
	q.linger.waiting++
	switch {
	case q.linger.due:
	case time.Now().Before(q.linger.suspendedUntil):
		q.linger.due = true
	case q.linger.waiting == 1:
		q.linger.timer = time.AfterFunc(lingerTime, func() { q.suspendLinger(0) })
	}
}

// removeLingering counts the units that were taken. q.mu is held.
func (q *queue) removeLingering(taken []*Pending) {
	for _, p := range taken {
		if p.lingers {
			q.linger.waiting--
		}
	}
	if q.linger.waiting > 0 {
		return
	}
	q.linger.due = false
	if q.linger.timer != nil {
		q.linger.timer.Stop()
	}
}

// ready tells whether there are units that are not patient, or not any longer. q.mu is held.
func (q *queue) ready() bool { return len(q.batches) > q.linger.waiting || q.linger.due }

// suspendLinger has patient units wait no longer, also those that come for some time yet.
func (q *queue) suspendLinger(d time.Duration) {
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

// noticeIntents looks whether an operation has met an intent.
func (q *queue) noticeIntents(results []op.Result) {
	for i := range results {
		if results[i].Status == op.Blocked {
			q.suspendLinger(lingerSuspension)
			return
		}
	}
}
