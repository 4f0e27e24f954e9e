package locktable

import (
	"container/heap"
	"math"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Run proposes the expiry of the holds and leases that have run out, and advances the lease clock, until the
// replica closes.
func (s *Table) Run() {
	l := s.timers
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		if l.recordDue(s.deps.LastProposed) {
			s.deps.AdvanceLeaseClock()
		}
		batch, wait := l.expired()
		if len(batch) > 0 {
			s.expire(batch)
			continue
		}
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-l.wake:
		case <-s.deps.Ctx.Done():
			return
		}
	}
}

// recordDue reports whether it is time to advance the lease clock, and schedules the next time. Every entry
// advances it, so a busy partition needs no empty one, which would delay the next entry on a slow disk.
func (l *ttlTimers) recordDue(lastProposed func() time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Mono()
	switch {
	case l.nextRecord == 0 || now < l.nextRecord:
		return false
	case !l.timing():
		l.nextRecord = 0
		return false
	}
	if due := lastProposed() + recordInterval; due > now {
		l.nextRecord = due
		return false
	}
	l.nextRecord = now + recordInterval
	return true
}

// nextDeadline returns when Table.Run next has work.
func (l *ttlTimers) nextDeadline() time.Duration {
	next := time.Duration(math.MaxInt64)
	if l.nextRecord != 0 {
		next = l.nextRecord
	}
	if len(l.due) > 0 && !l.paused {
		next = min(next, l.due[0].ends)
	}
	return next
}

// expired returns a LockExpire for the holds that have run out, and the time until the next deadline.
func (l *ttlTimers) expired() (fsm.RequestBatch, time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.clock.Mono()
	var batch fsm.RequestBatch
	for !l.paused && len(l.due) > 0 && len(batch) < expireBatch {
		e := l.due[0]
		if e.ends > now {
			break
		}
		if e.record {
			batch = l.appendSeal(e, batch)
		} else {
			batch = append(batch, &op.LockExpire{Name: []byte(e.name), Owner: []byte(e.owner), Granted: e.granted})
		}
		e.ends = now + expireRetry
		heap.Fix(&l.due, 0)
	}
	l.nextCheck = min(now+time.Hour, l.nextDeadline())
	return batch, l.nextCheck - now
}

// expire proposes expiries in one entry. Each is its own request batch, so that an intent
// on one lock does not delay the others. Applied expiries come back through observe; the rest are
// retried after expireRetry.
func (s *Table) expire(ends fsm.RequestBatch) {
	sent := make([]*proposal.Pending, len(ends))
	for i, o := range ends {
		sent[i] = proposal.New(fsm.RequestBatch{o})
		sent[i].Expiry = true
		s.completeSeals(sent[i])
	}
	s.deps.Queue.Hold()
	for _, p := range sent {
		if err := s.submit(p); err != nil {
			p.Finish(nil, err)
		}
	}
	s.deps.Queue.Release()
	for i, p := range sent {
		select {
		case <-p.Done():
		case <-s.deps.Ctx.Done():
			return
		}
		results, err := p.Result()
		if err != nil {
			continue
		}
		switch end := ends[i].(type) {
		case *op.LockExpire:
			s.timers.expiryApplied(end, &results[0])
		case *op.LeaseSeal:
			s.timers.sealApplied(end, &results[0])
		}
	}
}

// expiryApplied drops the timer of a hold that no longer existed when its expiry was applied. Moved may only
// mean that the partition was frozen at the time. If it owns the lock again, the timer stays and
// its expiry is retried.
func (l *ttlTimers) expiryApplied(end *op.LockExpire, res *op.Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if res.Done {
		l.metrics.LockExpiries.Add(1)
	}
	s := l.state()
	if res.Status == op.Moved && !s.Owns(end.Name) || res.Status == op.OK && !res.Done {
		l.forget(l.find(end.Name, end.Owner, end.Granted))
	}
}
