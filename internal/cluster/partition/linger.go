package partition

import (
	"time"

	"kahuna/internal/op"
)

// What only cleans up behind a transaction that has ended is patient: it waits a moment for a unit that somebody waits for, and goes into the
// log with it. By itself it would take an entry, and the disk, just when the same client's next command comes. Whoever meets an intent
// meanwhile waits too, so from then on nothing is patient for a while.

// patience is how long patient units wait for others. A client's next transaction takes less to come.
const patience = 2 * time.Millisecond

// haste is for how long nothing is patient after an intent was met: it takes that long to find out how its transaction ended.
const haste = 100 * time.Millisecond

// patients counts the patient units of a queue, and is guarded by its lock.
type patients struct {
	waiting int
	due     bool        // they wait no longer
	alarm   *time.Timer // makes them due
	hastily time.Time   // until when none waits
}

// admit counts a unit that was put. q.mu is held.
func (q *queue) admit(p *Pending) {
	if p.patient = op.All(p.ops, op.Cleanup); !p.patient {
		return
	}
	q.patients.waiting++
	switch {
	case q.patients.due:
	case time.Now().Before(q.patients.hastily):
		q.patients.due = true
	case q.patients.waiting == 1:
		q.patients.alarm = time.AfterFunc(patience, func() { q.hurry(0) })
	}
}

// dismiss counts the units that were taken. q.mu is held.
func (q *queue) dismiss(taken []*Pending) {
	for _, p := range taken {
		if p.patient {
			q.patients.waiting--
		}
	}
	if q.patients.waiting > 0 {
		return
	}
	q.patients.due = false
	if q.patients.alarm != nil {
		q.patients.alarm.Stop()
	}
}

// ready tells whether there are units that are not patient, or not any longer. q.mu is held.
func (q *queue) ready() bool { return len(q.units) > q.patients.waiting || q.patients.due }

// hurry has patient units wait no longer, also those that come for some time yet.
func (q *queue) hurry(d time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if d > 0 {
		q.patients.hastily = time.Now().Add(d)
	}
	if q.patients.waiting > 0 {
		q.patients.due = true
		q.arrived.Signal()
	}
}

// met looks whether an operation has met an intent.
func (r *Replica) met(results []op.Result) {
	for i := range results {
		if results[i].Status == op.Blocked {
			r.queue.hurry(haste)
			return
		}
	}
}
