package fsm

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"kahuna/internal/base/invariants"
	"kahuna/internal/guard"
	"kahuna/internal/op"
)

// newPart returns a replica at a cluster version that owns all keys but those of the last slot.
func newPart(t *testing.T, v op.ClusterVersion) *replica {
	r := newReplica(t, op.Position{}, op.Position{Slot: op.Slots - 1})
	r.rules = v
	return r
}

func TestResultsThatAreFacts(t *testing.T) {
	r, lease := newPart(t, op.V9), op.LeaseID(7)
	token := r.share(0)
	r.one(&op.LeaseGrant{ID: lease, TTLMilli: 1000})
	acquire := &op.LockAcquire{Name: testLock, Owner: ownerName(0), TTLMilli: 100, Shared: true}
	assertion := &op.LockHeld{Name: testLock, Token: token, Asserted: true}
	for _, o := range []op.Op{
		acquire, (*op.LockRenew)(acquire), &op.LockExtend{Name: testLock, Owner: ownerName(0), TTLMilli: 100}, assertion,
		&op.LeaseAttach{ID: lease, Name: op.Key(testLock)}, &op.LeaseHeld{ID: lease},
	} {
		alone := r.one(o)
		expectEqual(t, o, alone.TS, r.now)
		// A later operation of the Multi announces the last timestamp, which must be above the fact.
		first := r.one(&op.Multi{Ops: []op.Op{o, set("k", "v")}}).Sub[0]
		expectEqual(t, o, first.TS, r.now-1)
	}
	r.elapse(41)
	left := r.one(assertion)
	expectEqual(t, "the remaining time", left.TTLMilli(), 60)
	expectEqual(t, "a false precondition", r.one(&op.LeaseHeld{ID: lease, Binding: 1}).TS, 0)

	prepared := r.one(&op.Prepare{Ops: []op.Op{acquire}, Txn: r.now, Primary: op.Lock(testLock)})
	expectEqual(t, "a prepared grant", [2]bool{prepared.Sub[0].Done, prepared.Sub[0].TS == 0}, [2]bool{true, true})
	expectEqual(t, "an assertion behind an intent", r.one(assertion).Status, op.Blocked)
	passing := r.one(&op.LockHeld{Name: testLock, Token: token, Asserted: true, Owner: ownerName(0)})
	expectEqual(t, "a check that passes the intent", [2]bool{passing.Done, passing.TS == 0}, [2]bool{true, true})
}

// Replicas of release 1.8.0 store the same results.
func TestVersion8HasNoFacts(t *testing.T) {
	res := newPart(t, op.V8).one(&op.LockAcquire{Name: testLock, Owner: testLock, TTLMilli: 100})
	expectEqual(t, "the timestamp", res.TS, 0)
}

func TestGuardPassesOnlyInAMulti(t *testing.T) {
	r, g := newPart(t, op.V9), &op.Guard{At: []byte("k")}
	m := op.Multi{Ops: []op.Op{g, set("k", "v")}}
	for _, o := range []op.Op{g, &op.Prepare{Multi: m, Txn: 5, Primary: g.Target()}, &op.CommitMulti{Multi: m, Txn: 5, Primary: g.Target(), Deadline: op.MaxTimestamp}} {
		expectEqual(t, o.Kind().Info().Name, r.one(o).Done, false)
	}
	expectEqual(t, "Multi", r.one(&m).Done, true)
}

// applyUnannounced runs an operation as apply does, and returns what the assertion reports for an empty notice.
func (r *replica) applyUnannounced(o op.Op) (violation string) {
	b := r.store.NewBatch()
	defer b.Discard()
	a := &r.applier
	a.entry, a.next = &LogEntry{Term: testTerm}, r.State()
	own := a.entryBatch(b)
	own.writer.Version = op.V9
	if _, err := a.execute(own, o, r.now+1); err != nil {
		r.t.Fatal(err)
	}
	return invariants.Catch(func() { assertCovers(new(guard.Notice), o.Kind(), a.rewrites) })
}

// The negative control of assertAnnounced. With 100 holders, each hold has a record of its own.
func TestUnannouncedChangeIsCaught(t *testing.T) {
	lease, me := op.LeaseID(7), ownerName(0)
	member, unlock := op.Member{ID: lease, Name: op.Key(testLock)}, release(string(me))
	for _, tc := range []struct {
		o    op.Op
		want string
	}{
		{unlock, "the hold of"},
		{&op.Multi{Ops: []op.Op{unlock}}, "the hold of"},
		{&op.Prepare{Ops: []op.Op{unlock}, Txn: 5, Primary: op.Lock(testLock)}, "the hold of"},
		{&op.LockExtend{Name: testLock, Owner: me, TTLMilli: 1}, "the hold of"},
		{&op.LockBreak{Name: testLock, AnyOwner: true}, "of lock|the hold of"},
		{&op.LeaseSeal{ID: lease}, "lease 7"},
		{&op.LeaseDelete{ID: lease}, "lease 7"},
		{&op.LeaseRenew{ID: lease, Rebind: true}, "lease 7"},
		{&op.LeaseDetach{Member: member}, "lease 7"},
		{&op.LeaseRenew{ID: lease, TTLMilli: 5}, ""},
		{&op.LockAcquire{Name: testLock, Owner: testLock, TTLMilli: 100, Shared: true}, ""},
	} {
		for _, holders := range []int{1, 100} {
			t.Run(fmt.Sprint(tc.o.Kind().Info().Name, "/", holders), func(t *testing.T) {
				r := newPart(t, op.V9)
				for i := range holders {
					r.share(i)
				}
				r.do(RequestBatch{&op.LeaseGrant{ID: lease, TTLMilli: 1000}, &op.LeaseAttach{Member: member}})
				got := r.applyUnannounced(tc.o)
				if (got == "") != (tc.want == "") || !regexp.MustCompile(tc.want).MatchString(got) {
					t.Errorf("the assertion reports %q, want %q", got, tc.want)
				}
			})
		}
	}
}

// A record above 1 KiB is stored in chunks. The assertion must read them, or it blames the holders that remain.
func TestAssertionReadsLargeRecords(t *testing.T) {
	owner := func(i int) []byte { return append(bytes.Repeat([]byte("o"), 1500), ownerName(i)...) }
	for _, holders := range []int{1, 4, 100} {
		r := newPart(t, op.V9)
		for i := range holders {
			r.one(&op.LockAcquire{Name: testLock, Owner: owner(i), TTLMilli: 60000, Shared: true})
		}
		for i := 1; i < holders-3; i++ {
			r.one(release(string(owner(i))))
		}
		got := r.applyUnannounced(&op.Prepare{Ops: []op.Op{release(string(owner(0)))}, Txn: 5, Primary: op.Lock(testLock)})
		if !strings.Contains(got, "the hold of") {
			t.Errorf("with %d holders, the assertion reports %.100q", holders, got)
		}
	}
}
