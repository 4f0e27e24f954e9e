package keyqueue

import (
	"context"
	"slices"
	"time"

	"kahuna/internal/cluster/partition/proposal"
	"kahuna/internal/op"
)

// A write to a name that a pessimistic transaction has locked is refused (refusal.go). The writer then holds no latch
// and no intent, and asks for a turn: it reserves all its names, waits until none is locked, and writes again.
//
// A reservation holds up only transactions, and never reads or other writers. In the order of wound-wait it ranks
// directly after the youngest transaction that the writer waits for, in any partition:
//
//   - Younger transactions wait for it, so the writer does not starve.
//   - That transaction and older ones may still lock the reserved names. Every chain of waits therefore leads to ever
//     older transactions, and cannot form a cycle.
//   - It also ranks after the oldest transaction that waits for earlier reservations, so transactions do not starve.

// turn is the reservation of a writer.
type turn struct {
	id     uint64
	keys   []string // by lockKey
	after  op.TxnID // as in op.WriterTurn
	expiry *time.Timer
	// awaited is the last of the keys that the writer has found locked, or "".
	awaited string
}

// RunTurn executes a WriterTurn operation, waiting for up to its WaitMilli.
func (a *PessimisticLocks) RunTurn(ctx context.Context, o *op.WriterTurn) (op.Result, error) {
	timer := time.NewTimer(time.Duration(o.WaitMilli) * time.Millisecond)
	defer timer.Stop()
	for {
		res, dropped := a.updateTurn(o)
		if res.Done || res.TS > o.After {
			return res, nil
		}
		select {
		case <-dropped:
		case <-timer.C:
			return res, nil
		case <-ctx.Done():
			return op.Result{}, proposal.ErrNotLeader
		case <-a.replica.Done():
			return op.Result{}, context.Cause(a.replica)
		}
	}
}

// updateTurn applies a request to its reservation. Unless the result is Done, the channel is closed when the locks of
// the transaction in the result end.
func (a *PessimisticLocks) updateTurn(o *op.WriterTurn) (res op.Result, dropped <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.purge()
	defer a.wake()
	u, ttl := a.turns[o.ID], time.Duration(o.TTLMilli)*time.Millisecond
	switch {
	case u != nil:
		u.expiry.Reset(ttl)
	case o.Act != op.TurnEnd:
		u = a.reserve(o, ttl)
	}
	if o.Act == op.TurnEnd {
		if u != nil && ttl > 0 {
			a.ending[o.ID] = u
		}
		return op.Result{Done: true}, nil
	}
	var youngest op.TxnID
	for _, key := range u.keys {
		switch l := a.names[key]; {
		case l == nil:
		case o.Act == op.TurnPreempt && l.by.id <= o.After: // A late copy leaves later transactions alone.
			l.by.lost = []op.Name{l.name}
			a.drop(l.by)
		default:
			if a.clock.Mono() < l.by.graceEnds {
				res.SetGraceMilli(max(res.GraceMilli(), l.by.graceMilli))
			}
			if l.by.id > youngest {
				youngest, dropped = l.by.id, l.by.whenDropped()
				u.awaited = key
			}
		}
	}
	after := max(u.after, o.After, youngest)
	if o.Act == op.TurnPreempt && youngest == 0 {
		after = 0
	}
	a.freed = a.freed || after > u.after
	u.after = after
	res.Done, res.TS = youngest == 0, youngest
	return res, dropped
}

func (a *PessimisticLocks) reserve(o *op.WriterTurn, ttl time.Duration) *turn {
	u := &turn{id: o.ID}
	for _, n := range o.Names {
		key := lockKey(n)
		if a.reserved[key] == nil {
			a.reserved[key] = map[*turn]bool{}
		}
		a.reserved[key][u] = true
		u.keys = append(u.keys, key)
	}
	awaitsEarlierTurn := func(n op.Name) bool {
		key := lockKey(n)
		return a.reserved[key][u] && len(a.reserved[key]) > 1 && a.names[key] == nil
	}
	for _, w := range a.waiting {
		if slices.ContainsFunc(w.o.Names, awaitsEarlierTurn) {
			u.after = w.o.Txn
			break
		}
	}
	u.expiry = time.AfterFunc(ttl, func() { a.endTurn(u) })
	a.turns[u.id] = u
	return u
}

func (a *PessimisticLocks) endTurn(u *turn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.turns[u.id] != u {
		return
	}
	delete(a.turns, u.id)
	delete(a.ending, u.id)
	for _, key := range u.keys {
		delete(a.reserved[key], u)
		if len(a.reserved[key]) == 0 {
			delete(a.reserved, key)
		}
	}
	a.freed = true
	a.wake()
}

// noteWrites ends the reservations that have only lasted for one of these writes. The caller holds a.mu for reading.
func (a *PessimisticLocks) noteWrites(ops []op.Op) {
	for i := 0; len(a.ending) > 0 && i < len(ops); i++ {
		for n := range op.Claims(ops[i]) {
			key := lockKey(n)
			for u := range a.reserved[key] {
				if a.ending[u.id] == u && (u.awaited == "" || u.awaited == key) {
					u.expiry.Reset(0)
				}
			}
		}
	}
}

// followsWriter reports whether a request for locks must wait for a reservation.
func (a *PessimisticLocks) followsWriter(o *op.PessimisticLock) bool {
	for i := 0; len(a.reserved) > 0 && i < len(o.Names); i++ {
		for u := range a.reserved[lockKey(o.Names[i])] {
			if u.after < o.Txn {
				return true
			}
		}
	}
	return false
}

// Reserved reports whether a writer awaits or has its turn on a name.
func (a *PessimisticLocks) Reserved(n op.Name) bool {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return len(a.reserved[lockKey(n)]) > 0
}
