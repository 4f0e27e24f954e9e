package lessor_test

import (
	"errors"
	"testing"
	"time"

	"kahuna/internal/cluster/lessor"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
)

const boundTTL = 3 * time.Second

func connected() bool { return false }

// boundLease returns a lease with one key that is bound to a new connection of node 0.
func (w *world) boundLease() (op.LeaseID, *lessor.Connection) {
	id, conn := w.grant(boundTTL, lessor.SlackMilli(boundTTL.Milliseconds())), new(lessor.Connection)
	w.must(w.lessor().Bind(conn, id, boundTTL.Milliseconds()))
	w.write(keyOps(id, "k"))
	return id, conn
}

// rebind binds a lease to a new connection of a node.
func (w *world) rebind(node int, id op.LeaseID) *lessor.Connection {
	w.t.Helper()
	conn := new(lessor.Connection)
	if out := w.lessors[node].Load().Rebind(w.t.Context(), conn, op.LeaseRenew{ID: id}, connected); out.Err != nil || !out.Done {
		w.t.Fatalf("rebind: %+v", out)
	}
	return conn
}

// expectEndAfter checks that the key of boundLease exists for ttl and then goes.
func (w *world) expectEndAfter(ttl time.Duration) {
	w.t.Helper()
	time.Sleep(ttl - 100*time.Millisecond)
	w.expect(1, 0)
	time.Sleep(400 * time.Millisecond)
	w.expect(0, 0)
}

func TestRebindFreesTheLeaseFromThePreviousConnection(t *testing.T) {
	run(t, 3, 1, func(t *testing.T, w *world) {
		id, previous := w.boundLease()
		conn := w.rebind(1, id)
		time.Sleep(3 * boundTTL)
		if w.lessor().Binds(previous) {
			t.Error("the previous node still renews the lease")
		}
		w.lessors[1].Load().Unbind(conn)
		w.expectEndAfter(boundTTL)
	})
}

// The last renewal of a closed connection would remove the slack, on which the new connection relies.
func TestCloseOfThePreviousConnectionChangesNothing(t *testing.T) {
	run(t, 3, 1, func(t *testing.T, w *world) {
		id, previous := w.boundLease()
		w.rebind(1, id)
		w.stopLessor(1)
		w.startLessor(1)
		w.lessor().Unbind(previous)
		w.expectEndAfter(boundTTL + boundTTL/3)
	})
}

func TestRebindOnTheSameConnection(t *testing.T) {
	run(t, 1, 1, func(t *testing.T, w *world) {
		id, conn := w.boundLease()
		for range 3 {
			w.must(w.lessor().Rebind(t.Context(), conn, op.LeaseRenew{ID: id, TTLMilli: 1000}, connected).Err)
		}
		time.Sleep(3 * boundTTL)
		w.lessor().Unbind(conn)
		w.expectEndAfter(time.Second)
		if out := w.lessor().Rebind(t.Context(), conn, op.LeaseRenew{ID: id}, connected); out.Err != nil || out.Done || w.lessor().Binds(conn) {
			t.Errorf("a lease that has ended: %+v", out)
		}
	})
}

// A node stalls just after it has seen its client, which then binds the lease at another node.
func TestLateRebindLeavesTheLeaseToItsSuccessor(t *testing.T) {
	run(t, 3, 1, func(t *testing.T, w *world) {
		id, _ := w.boundLease()
		var successor *lessor.Connection
		out := w.lessor().Rebind(t.Context(), new(lessor.Connection), op.LeaseRenew{ID: id, TTLMilli: 1}, func() (gone bool) {
			if successor != nil {
				return true
			}
			successor = w.rebind(1, id)
			return false
		})
		if !errors.Is(out.Err, router.ErrTryAgain) {
			t.Errorf("the late request ends with %+v", out)
		}
		time.Sleep(3 * boundTTL)
		w.lessors[1].Load().Unbind(successor)
		w.expectEndAfter(boundTTL)
	})
}

func TestAdoptionFreesTheLeaseFromItsConnection(t *testing.T) {
	run(t, 3, 1, func(t *testing.T, w *world) {
		id, _ := w.boundLease()
		out := w.lessors[1].Load().Adopt(t.Context(), op.LeaseRenew{ID: id}, connected)
		if out.Err != nil || !out.Done || out.Int != boundTTL.Milliseconds() {
			t.Fatalf("adopt: %+v", out)
		}
		w.expectEndAfter(boundTTL)
	})
}

func TestOnlyTheLatestHolderRevokes(t *testing.T) {
	run(t, 3, 1, func(t *testing.T, w *world) {
		id, _ := w.boundLease()
		var granter op.Timestamp
		adopter := w.lessor().Adopt(t.Context(), op.LeaseRenew{ID: id}, connected).TS
		if out := w.lessor().Revoke(t.Context(), &op.LeaseSeal{ID: id, Binding: &granter}); out.Err != nil || out.Status != op.Mismatch {
			t.Errorf("the previous holder: %+v", out)
		}
		w.expect(1, 0)
		if out := w.lessor().Revoke(t.Context(), &op.LeaseSeal{ID: id, Binding: &adopter}); out.Err != nil || !out.Done || out.Int != 1 {
			t.Errorf("the adopter: %+v", out)
		}
		w.expect(0, 0)
	})
}
