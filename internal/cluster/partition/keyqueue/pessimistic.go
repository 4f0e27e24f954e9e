package keyqueue

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/invariants"
	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

// PessimisticLocks holds the locks and waiters of pessimistic transactions in one partition.
//
// The table uses wound-wait (Rosenkrantz, Stearns and Lewis, 1978). An older transaction takes a
// lock away from a younger one, which gets Conflict on its next request or confirmation. A younger
// transaction waits, and the oldest waiter goes first. Deadlock is impossible, because a
// transaction waits only for older ones or for confirmed ones, which never wait. Other writers take turns with the
// transactions; see turns.go.
type PessimisticLocks struct {
	replica  context.Context
	clock    clock.Clock
	mu       sync.RWMutex // never held across a wait; taken after Latches.mu and before the proposal queue's mutex
	txns     map[op.TxnID]*lockHolder
	names    map[string]*nameLock
	ranges   []rangeLock
	turns    map[uint64]*turn          // by op.WriterTurn.ID
	reserved map[string]map[*turn]bool // by lockKey, like names
	ending   map[uint64]*turn          // those of turns that end at the next write
	waiting  []*pessimisticWaiter      // sorted by start timestamp
	freed    bool                      // a lock was released and the waiters have not all been retried
	purged   time.Duration             // when expired holders were last removed
}

// lockHolder is a transaction that has requested locks in this partition.
type lockHolder struct {
	id         op.TxnID
	ends       time.Duration // on the monotonic clock
	graceMilli int64         // as in op.PessimisticLock
	graceEnds  time.Duration // when graceMilli lapses, on the monotonic clock
	names      []string
	confirmed  bool
	wounded    bool
	lost       []op.Name     // a name whose lock was taken away, if one is known
	dropped    chan struct{} // closed when the locks end; nil unless a writer waits for that
}

func (x *lockHolder) whenDropped() <-chan struct{} {
	if x.dropped == nil {
		x.dropped = make(chan struct{})
	}
	return x.dropped
}

func (x *lockHolder) wakeWriters() {
	if x.dropped != nil {
		close(x.dropped)
		x.dropped = nil
	}
}

func lockKey(n op.Name) string { return string(storage.AppendCurrent(nil, n)) }

type nameLock struct {
	name op.Name
	by   *lockHolder
}

type rangeLock struct {
	scan op.ScannedRange
	by   *lockHolder
}

type pessimisticWaiter struct {
	o    *op.PessimisticLock
	done chan op.Result // buffered
}

// Above these limits, transactions proceed without locks and may conflict.
const (
	pessimisticLocksMax      = 1 << 16
	pessimisticRangesMax     = 1 << 10
	pessimisticWaitersMax    = 1 << 12
	pessimisticPurgeInterval = time.Second
	releasedTxnRetention     = 10 * time.Second // how long the table remembers a released transaction
)

// NewPessimisticLocks returns an empty table. replica is Deps.Ctx.
func NewPessimisticLocks(replica context.Context, c clock.Clock) *PessimisticLocks {
	a := &PessimisticLocks{replica: replica, clock: c}
	a.Reset()
	return a
}

// Reset drops all locks and fails the waiters. The replica calls it when its leadership begins or
// ends, and when its range changes, because the locks may then cover keys of another partition.
func (a *PessimisticLocks) Reset() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, w := range a.waiting {
		close(w.done)
	}
	for _, x := range a.txns {
		x.wakeWriters()
	}
	a.waiting, a.ranges = nil, nil
	a.turns, a.ending, a.reserved = map[uint64]*turn{}, map[uint64]*turn{}, map[string]map[*turn]bool{}
	a.txns, a.names = map[op.TxnID]*lockHolder{}, map[string]*nameLock{}
}

// Run executes a PessimisticLock operation, waiting for up to its WaitMilli.
func (a *PessimisticLocks) Run(ctx context.Context, o *op.PessimisticLock) (op.Result, error) {
	w, res := a.begin(o)
	if w == nil {
		return res, nil
	}
	var err error
	timer := time.NewTimer(time.Duration(o.WaitMilli) * time.Millisecond)
	defer timer.Stop()
	select {
	case res, ok := <-w.done:
		if !ok {
			return op.Result{}, proposal.ErrNotLeader
		}
		return res, nil
	case <-timer.C:
	case <-ctx.Done():
	case <-a.replica.Done():
		err = context.Cause(a.replica)
	}
	if res, ok := a.cancel(w); ok {
		return res, nil // the result arrived at the last moment
	}
	return op.Result{}, err
}

// begin executes the request, or enqueues it and returns the waiter.
func (a *PessimisticLocks) begin(o *op.PessimisticLock) (*pessimisticWaiter, op.Result) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.purge()
	defer a.wake()
	switch o.Act {
	case op.PessimisticConfirm:
		return nil, a.confirm(o)
	case op.PessimisticRelease:
		a.release(o.Txn)
		return nil, op.Result{Done: true}
	case op.PessimisticRenew:
		a.renew(o)
		return nil, op.Result{Done: true}
	}
	res, ended := a.take(o)
	if ended || len(a.waiting) >= pessimisticWaitersMax {
		res.Done = res.Done || !ended
		return nil, res
	}
	w := &pessimisticWaiter{o: o, done: make(chan op.Result, 1)}
	at, _ := slices.BinarySearchFunc(a.waiting, o.Txn, func(w *pessimisticWaiter, id op.TxnID) int { return cmp.Compare(w.o.Txn, id) })
	a.waiting = slices.Insert(a.waiting, at, w)
	if invariants.Enabled {
		a.assertOrderAt(at)
	}
	return w, op.Result{}
}

// cancel removes a waiter. ok is true if the waiter already had a result.
func (a *PessimisticLocks) cancel(w *pessimisticWaiter) (res op.Result, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.Index(a.waiting, w); i >= 0 {
		a.waiting = slices.Delete(a.waiting, i, i+1)
		return res, false
	}
	res, ok = <-w.done // the channel has a result or was closed by a leader change
	return res, ok
}

// take acquires all locks of a request or none. ended is false if the request must wait.
func (a *PessimisticLocks) take(o *op.PessimisticLock) (res op.Result, ended bool) {
	x := a.holder(o.Txn)
	if x.wounded {
		return op.ConflictOn(x.lost...), true
	}
	a.extend(x, o)
	conflicts := a.conflicts(x, o)
	for _, other := range conflicts {
		if other.confirmed || other.id < x.id {
			return res, false
		}
	}
	if a.followsWriter(o) {
		return res, false
	}
	for _, other := range conflicts {
		if invariants.Enabled {
			x.assertMayWound(other)
		}
		other.wounded, other.lost = true, a.lockedBy(other, o.Names)
		a.drop(other)
	}
	a.grant(x, o)
	return op.Result{Done: true}, true
}

// lockedBy returns the first of names that a transaction has locked, or none.
func (a *PessimisticLocks) lockedBy(x *lockHolder, names []op.Name) []op.Name {
	for _, n := range names {
		if l := a.names[lockKey(n)]; l != nil && l.by == x {
			return []op.Name{n}
		}
	}
	return nil
}

func (a *PessimisticLocks) holder(id op.TxnID) *lockHolder {
	x := a.txns[id]
	if x == nil {
		x = &lockHolder{id: id}
		a.txns[id] = x
	}
	return x
}

// release releases a transaction's locks. Requests of it that are waiting or arrive late are
// refused, because nothing would release their locks.
func (a *PessimisticLocks) release(id op.TxnID) {
	x := a.holder(id)
	a.drop(x)
	x.wounded, x.ends = true, a.clock.Mono()+releasedTxnRetention
}

func (a *PessimisticLocks) grant(x *lockHolder, o *op.PessimisticLock) {
	if invariants.Enabled {
		a.assertGrantable(x, o)
	}
	for _, n := range o.Names {
		key := lockKey(n)
		if a.names[key] == nil && len(a.names) < pessimisticLocksMax {
			a.names[key] = &nameLock{n, x}
			x.names = append(x.names, key)
		}
	}
	for _, s := range o.Scans {
		if len(a.ranges) < pessimisticRangesMax {
			a.ranges = append(a.ranges, rangeLock{s, x})
		}
	}
}

// conflicts returns the other transactions that hold locks that the request needs.
func (a *PessimisticLocks) conflicts(x *lockHolder, o *op.PessimisticLock) (others []*lockHolder) {
	add := func(by *lockHolder) {
		if by != x && !slices.Contains(others, by) {
			others = append(others, by)
		}
	}
	for _, n := range o.Names {
		if l := a.names[lockKey(n)]; l != nil {
			add(l.by)
		}
		for i := range a.ranges {
			if scanHas(&a.ranges[i].scan, n) {
				add(a.ranges[i].by)
			}
		}
	}
	for i := range o.Scans {
		s := &o.Scans[i]
		for _, l := range a.names {
			if scanHas(s, l.name) {
				add(l.by)
			}
		}
		for k := range a.ranges {
			if scansOverlap(s, &a.ranges[k].scan) {
				add(a.ranges[k].by)
			}
		}
	}
	return others
}

func (a *PessimisticLocks) confirm(o *op.PessimisticLock) op.Result {
	x := a.txns[o.Txn]
	if x == nil {
		return op.Result{Done: true}
	}
	if x.wounded {
		return op.ConflictOn(x.lost...)
	}
	x.confirmed = true
	a.extend(x, o)
	res := op.Result{Done: true} // A writer that has taken the locks may have changed nothing, so the validation decides.
	res.SetContention(op.Contention{Names: x.lost})
	return res
}

// renew extends the locks of a transaction, if it has any.
func (a *PessimisticLocks) renew(o *op.PessimisticLock) {
	if x := a.txns[o.Txn]; x != nil {
		a.extend(x, o)
	}
}

// extend applies the times of a request to its transaction.
func (a *PessimisticLocks) extend(x *lockHolder, o *op.PessimisticLock) {
	ttl := time.Duration(o.TTLMilli) * time.Millisecond
	x.ends = max(x.ends, a.clock.Mono()+ttl)
	x.graceMilli = o.GraceMilli
	// A coordinator renews several times within the TTL, so it has probably failed after half of that.
	x.graceEnds = a.clock.Mono() + ttl/2
}

// drop releases all locks of a holder.
func (a *PessimisticLocks) drop(x *lockHolder) {
	if invariants.Enabled {
		a.assertOwnsNames(x)
	}
	for _, key := range x.names {
		delete(a.names, key)
	}
	x.names = nil
	x.wakeWriters()
	a.ranges = slices.DeleteFunc(a.ranges, func(l rangeLock) bool { return l.by == x })
	a.freed = true
}

// wake retries the waiters, oldest first, until no more locks are released.
func (a *PessimisticLocks) wake() {
	for a.freed {
		a.freed = false
		a.waiting = slices.DeleteFunc(a.waiting, func(w *pessimisticWaiter) bool {
			res, ended := a.take(w.o)
			if ended {
				w.done <- res
			}
			return ended
		})
	}
}

// purge periodically removes transactions whose locks have expired.
func (a *PessimisticLocks) purge() {
	now := a.clock.Mono()
	if now < a.purged+pessimisticPurgeInterval {
		return
	}
	a.purged = now
	for id, x := range a.txns {
		if x.ends <= now {
			a.drop(x)
			delete(a.txns, id)
		}
	}
}

// Held returns the number of locked names and ranges.
func (a *PessimisticLocks) Held() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.purged = -pessimisticPurgeInterval
	a.purge()
	defer a.wake()
	return len(a.names) + len(a.ranges)
}

// scanHas reports whether a key lies in a scanned range.
func scanHas(s *op.ScannedRange, n op.Name) bool {
	return n.Space == s.Space && fsm.InRange(n.Key, s.From, s.To) && mvcc.InRange(s, n)
}

// scansOverlap reports whether a key could lie in both ranges.
func scansOverlap(a, b *op.ScannedRange) bool {
	return a.Space == b.Space && before(a, b) && before(b, a) &&
		(op.Selects(b.Prefix, a.Prefix) || op.Selects(a.Prefix, b.Prefix))
}

// before reports whether a starts before b ends, in both slot order and key order.
func before(a, b *op.ScannedRange) bool {
	return (fsm.IsEnd(b.To) || fsm.Compare(a.From, b.To) < 0) && (len(b.End) == 0 || bytes.Compare(a.Start, b.End) < 0)
}
