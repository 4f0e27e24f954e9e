package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"kahuna/internal/op"
)

// leasedReplica has a lease with the key {bar}a and a hold of the lock {bar}l. It owns the slots below that of "foo".
type leasedReplica struct {
	*replica
	id    op.LeaseID
	names []op.Name
}

func newLeasedReplica(t *testing.T) *leasedReplica {
	r := &leasedReplica{replica: newReplica(t, op.Position{}, op.Position{Slot: op.Slot([]byte("foo"))}), id: 1}
	r.rules = op.V11
	for !r.Owns(r.id.Name().Key) {
		r.id++
	}
	r.one(&op.LeaseGrant{ID: r.id, TTLMilli: 1000})
	r.attach("{bar}a")
	hold := op.Holder([]byte("{bar}l"), []byte("o"))
	r.one(&op.Multi{Ops: []op.Op{&op.LeaseAttach{ID: r.id, Name: hold}, &op.LockAcquire{Name: hold.Key, Owner: hold.Sub, Lease: r.id}}})
	r.names = append(r.names, hold)
	return r
}

func (r *leasedReplica) attach(key string) {
	name := op.Key([]byte(key))
	r.one(&op.Multi{Ops: []op.Op{&op.LeaseAttach{ID: r.id, Name: name}, &op.Set{Key: name.Key, Lease: r.id}}})
	r.names = append(r.names, name)
}

func (r *leasedReplica) state() string {
	lease := r.read(&op.LeaseGet{ID: r.id})
	switch named := r.read(get("{bar}a")).Found && r.State().Live[op.SpaceLock] == 1; {
	case !lease.Found && r.State().Live == (State{}).Live:
		return "ended"
	case lease.Done && named:
		return "live"
	case lease.Found && named:
		return "sealed"
	}
	return fmt.Sprint("torn: ", r.State().Live)
}

func TestLeaseEnd(t *testing.T) {
	for name, test := range map[string]struct {
		change func(r *leasedReplica, seal *op.LeaseSeal)
		want   string
		count  int64
	}{
		"the list is current": {func(*leasedReplica, *op.LeaseSeal) {}, "ended", 2},
		"its binding":         {func(_ *leasedReplica, seal *op.LeaseSeal) { seal.Binding = new(op.Timestamp) }, "ended", 2},
		"a listed name was pruned": {func(r *leasedReplica, _ *op.LeaseSeal) {
			r.names = append(r.names, op.Key([]byte("{bar}pruned")))
		}, "ended", 2},
		"a name is missing": {func(r *leasedReplica, _ *op.LeaseSeal) { r.names = r.names[:1] }, "sealed", 0},
		"another name stands in for it": {func(r *leasedReplica, _ *op.LeaseSeal) {
			r.names[1] = op.Key([]byte("{bar}other"))
		}, "sealed", 0},
		"a name lies in another partition": {func(r *leasedReplica, _ *op.LeaseSeal) {
			r.names = append(r.names, op.Key([]byte("foo")))
			r.one(&op.LeaseAttach{ID: r.id, Name: r.names[2]})
		}, "sealed", 0},
		"an attachment is an intent": {func(r *leasedReplica, _ *op.LeaseSeal) {
			late := r.id.Attachment(op.Key([]byte("late")))
			r.one(&op.Prewrite{Txn: r.now, Primary: late, Writes: []op.Write{{Name: late, Type: op.TypeString}}})
		}, "sealed", 0},
		"the names exceed an entry": {func(r *leasedReplica, _ *op.LeaseSeal) {
			for i := range 128 {
				r.attach(fmt.Sprint("{bar}", i, string(bytes.Repeat([]byte("k"), 8000))))
			}
		}, "sealed", 0},
		"another binding":   {func(_ *leasedReplica, seal *op.LeaseSeal) { seal.Binding = new(op.Timestamp(7)) }, "live", 0},
		"another user":      {func(_ *leasedReplica, seal *op.LeaseSeal) { seal.Caller.User = []byte("other") }, "live", 0},
		"renewed meanwhile": {func(_ *leasedReplica, seal *op.LeaseSeal) { seal.Renewed = 1 }, "live", 0},
	} {
		r := newLeasedReplica(t)
		seal := &op.LeaseSeal{ID: r.id}
		test.change(r, seal)
		res := r.one(op.NewLeaseEnd(seal, r.names))
		if got := r.state(); got != test.want || res.Count() != test.count {
			t.Errorf("%s: the lease is %s after %+v, want %s", name, got, res, test.want)
		}
		if res.Done != (test.want != "live") || (res.TS != 0) != (test.want == "ended") {
			t.Errorf("%s: the result is %+v", name, res)
		}
	}
}

// A sealed lease belongs to the transaction that follows its seal, whose caller counts the names.
func TestLeaseEndAfterASeal(t *testing.T) {
	r := newLeasedReplica(t)
	r.one(&op.LeaseSeal{ID: r.id})
	res := r.one(op.NewLeaseEnd(&op.LeaseSeal{ID: r.id, Binding: new(op.Timestamp(7))}, r.names))
	if got := r.state(); got != "sealed" || res.Status != op.OK || !res.Found || res.Done {
		t.Errorf("the lease is %s after %+v", got, res)
	}
}
