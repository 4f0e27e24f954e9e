package keyqueue

import (
	"strings"
	"testing"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
)

// Each case simulates a bug, which the named assertion must detect.
func TestLatchViolations(t *testing.T) {
	keys := [][]byte{[]byte("k")}
	for i, c := range []struct {
		want string
		bug  func(table *Latches, q *keyQueue)
	}{
		{"rank order", func(table *Latches, q *keyQueue) {
			table.joined--
			table.join(keys)
		}},
		{"rank order", func(table *Latches, q *keyQueue) {
			table.join(keys).rank = 0
			table.leave(q.latches[0])
		}},
		{"a held latch", func(table *Latches, q *keyQueue) {
			table.join(keys).held = true
			table.leave(q.latches[0])
		}},
		{"current queue", func(table *Latches, q *keyQueue) {
			delete(table.keys, "k")
			table.leave(q.latches[0])
		}},
		{"current queue", func(table *Latches, q *keyQueue) { table.assertExclusive(q.latches[1], q) }},
		{"must be in flight", func(table *Latches, q *keyQueue) {
			q.inFlight--
			table.leave(q.latches[0])
		}},
		{"count the queues", func(table *Latches, q *keyQueue) {
			table.inUse.Add(-1)
			table.leave(q.latches[0])
		}},
	} {
		table := NewLatches(Deps{})
		table.join(keys)
		table.join(keys)
		if got := invariants.Catch(func() { c.bug(table, table.keys["k"]) }); !strings.Contains(got, c.want) {
			t.Errorf("case %d: got the violation %q, want %q", i, got, c.want)
		}
	}
}

func TestPessimisticViolations(t *testing.T) {
	request := func(id op.TxnID) *op.PessimisticLock {
		return &op.PessimisticLock{Txn: id, Names: []op.Name{op.Key([]byte("k"))}}
	}
	for i, c := range []struct {
		want string
		bug  func(a *PessimisticLocks)
	}{
		{"only younger", func(a *PessimisticLocks) { a.holder(6).assertMayWound(a.holder(5)) }},
		{"unconfirmed", func(a *PessimisticLocks) { a.holder(4).assertMayWound(&lockHolder{id: 5, confirmed: true}) }},
		{"get no locks", func(a *PessimisticLocks) { a.grant(&lockHolder{id: 6, wounded: true}, request(6)) }},
		{"must not overlap", func(a *PessimisticLocks) { a.grant(a.holder(6), request(6)) }},
		{"its own locks", func(a *PessimisticLocks) { a.drop(&lockHolder{id: 6, names: a.holder(5).names}) }},
		{"oldest waiter", func(a *PessimisticLocks) {
			a.waiting = []*pessimisticWaiter{{o: request(7)}, {o: request(6)}}
			a.assertOrderAt(0)
		}},
	} {
		a := NewPessimisticLocks(t.Context(), nil)
		a.grant(a.holder(5), request(5))
		if got := invariants.Catch(func() { c.bug(a) }); !strings.Contains(got, c.want) {
			t.Errorf("case %d: got the violation %q, want %q", i, got, c.want)
		}
	}
}
