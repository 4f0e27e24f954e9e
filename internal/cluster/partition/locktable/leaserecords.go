package locktable

import (
	"container/heap"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// The leader times a lease record like a hold, and proposes a LeaseSeal when it runs out. If the same
// entry cannot release the lease's names, they need a transaction, which the leader leaves to its node.

// LeaseTask is work on a lease that a partition's leader passes to its node.
type LeaseTask byte

const (
	// FinishLease releases the names of a sealed lease. The leader repeats it every expireRetry
	// until the record is deleted, so it outlives the failure of any coordinator.
	FinishLease LeaseTask = iota
	// PruneLease deletes stale attachments. It is due whenever the attachments have doubled.
	PruneLease
	// CancelWaiters ends the lock waits of a lease that has ended.
	CancelWaiters
)

const (
	// untimed is the time left for a hold that only the end of a lease record releases.
	untimed = 100 * 365 * 24 * time.Hour
	// pruneFrom is the smallest number of attachments that is pruned.
	pruneFrom = 128
)

// recordTimer is what the timer of a lease record has in addition to that of a hold.
type recordTimer struct {
	sealed  bool
	waited  bool  // see op.LeaseState.Waited
	pruneAt int32 // the number of attachments at which PruneLease is due
}

func (e *ttlTimer) id() op.LeaseID { return op.LeaseOf([]byte(e.name)) }

// setRecord updates the timer of a lease from a version of its record.
func (l *ttlTimers) setRecord(key holdKey, rec mvcc.Record, c *fsm.LeaseClock) error {
	e := l.byHold[key]
	if rec.Deleted {
		if e != nil {
			l.setSealed(e)
			l.forget(e)
		}
		return nil
	}
	s, err := op.DecodeLease(rec.Value)
	if err != nil {
		return err
	}
	if e == nil {
		e = &ttlTimer{holdKey: key, pruneAt: pruneFrom}
		l.byHold[key] = e
		l.records++
		heap.Push(&l.due, e)
	}
	e.waited = e.waited || s.Waited
	switch {
	case s.Sealed:
		l.setSealed(e)
		e.ends = l.now() + expireRetry // A revoking client finishes the lease itself.
	case e.granted != s.Renewed:
		e.granted, e.ends = s.Renewed, l.now()+time.Duration(c.RemainingOf([]byte(key.name), &s))*time.Millisecond
	}
	heap.Fix(&l.due, e.index)
	return nil
}

func (l *ttlTimers) setSealed(e *ttlTimer) {
	if !e.sealed && e.waited {
		l.notify(e.id(), CancelWaiters)
	}
	e.sealed = true
}

// appendSeal appends the LeaseSeal for a lease that has run out. It passes a sealed one to the node.
func (l *ttlTimers) appendSeal(e *ttlTimer, batch fsm.RequestBatch) fsm.RequestBatch {
	if e.sealed {
		l.notify(e.id(), FinishLease)
		return batch
	}
	return append(batch, &op.LeaseSeal{ID: e.id(), Caller: op.Caller{Admin: true}, Renewed: e.granted})
}

// sealApplied passes a lease that has run out to the node, unless a LeaseEnd has deleted it. If an intent
// was in the way, the node resolves it, so that the next LeaseSeal can succeed.
func (l *ttlTimers) sealApplied(o *op.LeaseSeal, res *op.Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if res.Done {
		l.metrics.LeaseExpiries.Add(1)
	}
	if res.Done && res.TS == 0 || res.Status == op.Blocked {
		l.notify(o.ID, FinishLease)
	}
}

// counted receives the change of a lease's attachment counter.
func (l *ttlTimers) counted(c *mvcc.Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.byHold[holdKey{name: string(c.Name.Key), record: true}]
	if e == nil {
		return
	}
	n := int32(mvcc.CounterValue(c.Record))
	if n >= e.pruneAt && !e.sealed {
		l.notify(e.id(), PruneLease)
		e.pruneAt = 2 * n
	}
	e.pruneAt = max(pruneFrom, min(e.pruneAt, 2*n))
}

// remainingOf replaces the length in the result of a LeaseGet with the remaining time.
func (l *ttlTimers) remainingOf(at op.Timestamp, o *op.LeaseGet, res *op.Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.byHold[recordKey(o.Target())]; e != nil && e.granted == res.TS && !e.sealed {
		res.SetTTLMilli(min(res.TTLMilli(), max(0, (e.ends-l.now()).Milliseconds())))
	} else {
		res.SetTTLMilli(l.estimate(at, res.TS, res.TTLMilli()))
	}
}
