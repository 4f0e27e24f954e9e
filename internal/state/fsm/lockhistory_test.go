package fsm

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

// lockHistoryOf reads all pages of a lock's history as "owner token-release".
func (r *replica) lockHistoryOf(name []byte, limit uint32) (holds []string, pages int) {
	snap := r.store.Snapshot()
	defer snap.Close()
	for at := r.now; at != 0; pages++ {
		res, err := r.Read(snap, at, &op.LockHistory{Name: name, Limit: limit})
		if err != nil || res.Status != op.OK {
			r.t.Fatalf("status %d, error %v", res.Status, err)
		}
		for _, release := range res.Sub {
			for _, h := range release.Lock.Holds {
				holds = append(holds, fmt.Sprintf("%s %d-%d", h.Owner, h.Token, release.TS))
			}
		}
		at = res.TS
	}
	return holds, pages
}

func TestLockHistory(t *testing.T) {
	r, name := newReplica(t, op.Position{}, op.Position{}), []byte("lock")
	tokens := map[string]int64{}
	var want []string
	acquire := func(owner string, shared bool) {
		tokens[owner] = r.one(&op.LockAcquire{Name: name, Owner: []byte(owner), TTLMilli: 1000, Shared: shared}).Int
	}
	release := func(owner string) {
		r.one(&op.LockRelease{Name: name, Owner: []byte(owner)})
		want = slices.Insert(want, 0, fmt.Sprintf("%s %d-%d", owner, tokens[owner], r.now))
	}
	acquire("a", false)
	renewals := make(RequestBatch, 500)
	for i := range renewals {
		renewals[i] = &op.LockExtend{Name: name, Owner: []byte("a"), TTLMilli: 1000}
	}
	for range 2 * lockHistoryWorkMax / len(renewals) {
		r.do(renewals)
	}
	release("a")
	acquire("long", true)
	acquire("short", true) // comes and goes within the hold of "long"
	release("short")
	acquire("long", true)
	release("long")
	acquire("a", false)
	release("a")
	acquire("current", false)

	if got, pages := r.lockHistoryOf(name, 100); !slices.Equal(got, want) || pages != 1 {
		t.Errorf("got %q in %d pages, want %q in one", got, pages, want)
	}
	if got, pages := r.lockHistoryOf(name, 1); !slices.Equal(got, want) || pages < len(want) {
		t.Errorf("with a limit of 1: got %q in %d pages, want %q", got, pages, want)
	}
	if got, _ := r.lockHistoryOf([]byte("never held"), 100); len(got) > 0 {
		t.Errorf("a lock that was never held has the history %q", got)
	}
}

// endCauses returns how each past hold of a lock ended, by owner.
func (r *replica) endCauses(name []byte) map[string]op.EndCause {
	snap := r.store.Snapshot()
	defer snap.Close()
	res, err := r.Read(snap, r.now, &op.LockHistory{Name: name, Limit: 1000})
	if err != nil || res.Status != op.OK {
		r.t.Fatalf("status %d, error %v", res.Status, err)
	}
	causes := map[string]op.EndCause{}
	for _, ended := range res.Sub {
		for _, h := range ended.Lock.Holds {
			causes[string(h.Owner)] = ended.EndCause()
		}
	}
	return causes
}

func TestLockHistoryHasCausesFromVersion3(t *testing.T) {
	for _, version := range []op.ClusterVersion{op.V2, op.V3} {
		r, name := newReplica(t, op.Position{}, op.Position{}), []byte("lock")
		r.rules = version
		acquire := func(owner string) (*op.LockAcquire, *op.Result) {
			o := &op.LockAcquire{Name: name, Owner: []byte(owner), TTLMilli: 1000}
			return o, new(r.one(o))
		}
		acquire("unlocks")
		r.one(&op.LockRelease{Name: name, Owner: []byte("unlocks")})
		_, grant := acquire("expires")
		r.one(&op.LockExpire{Name: name, Owner: []byte("expires"), Granted: op.Timestamp(grant.Int)})
		request, grant := acquire("left")
		release := op.ReleaseGrant(request, grant)
		release.Cause = release.Cause.At(version)
		r.one(release)
		acquire("broken")
		// The next grant is in the same version as the break, and renewals follow.
		r.one(&op.Multi{Ops: []op.Op{&op.LockBreak{Name: name, AnyOwner: true},
			&op.LockAcquire{Name: name, Owner: []byte("current"), TTLMilli: 1000}, &op.LockInfo{Name: name}}})
		acquire("current")
		acquire("current")

		want := map[string]op.EndCause{"unlocks": op.EndUnlock.At(version), "expires": op.EndExpiry.At(version),
			"left": op.EndUnlock.At(version), "broken": op.EndBreak.At(version)}
		if got := r.endCauses(name); !maps.Equal(got, want) {
			t.Errorf("at version %s the causes are %v, want %v", version, got, want)
		}
	}
}

// A transaction that ends more holds than a version lists reports the right cause or none.
func TestLockHistoryOfManyHoldsInOneTransaction(t *testing.T) {
	const holders, listed = 200, 64
	for _, c := range []struct {
		unlocks int
		rest    op.EndCause
	}{{0, op.EndBreak}, {listed, op.EndBreak}, {listed + 1, op.EndUnknown}, {holders, op.EndUnlock}} {
		r, name := newReplica(t, op.Position{}, op.Position{}), []byte("lock")
		r.rules = op.V3
		var grants RequestBatch
		var ends []op.Op
		want := map[string]op.EndCause{}
		for i := range holders {
			owner := fmt.Sprintf("%036d", i)
			grants = append(grants, &op.LockAcquire{Name: name, Owner: []byte(owner), TTLMilli: 1000, Shared: true})
			want[owner] = c.rest
			if i < c.unlocks {
				ends = append(ends, &op.LockRelease{Name: name, Owner: []byte(owner)})
			}
			if i < min(c.unlocks, listed) {
				want[owner] = op.EndUnlock
			}
		}
		r.do(grants)
		r.one(&op.Multi{Ops: append(ends, &op.LockBreak{Name: name, AnyOwner: true})})
		if got := r.endCauses(name); !maps.Equal(got, want) {
			t.Errorf("after %d unlocks and a break, the causes are %v", c.unlocks, got)
		}
	}
}

// A history fails at a version whose holders it cannot list.
func TestLockHistoryOfAnUnreadableVersion(t *testing.T) {
	// The head of a shared lock whose list has a million holders. Their records are never read.
	crowded := codec.AppendUint([]byte{2, 1, 0, 0}, 1e6, 1, 0, 0)
	for want, grant := range map[op.Status]op.Op{
		op.TooLarge: &op.Import{Name: op.Lock(testLock), Type: op.TypeString, Value: crowded, Rev: 1},
		// Version 1 does not retain a large state.
		op.Collected: &op.LockAcquire{Name: testLock, Owner: make([]byte, 5000), TTLMilli: 100},
	} {
		r := replicaAt(t, op.V1)
		expect(t, r.do(RequestBatch{grant, &op.LockBreak{Name: testLock, AnyOwner: true}}), op.OK, op.OK)
		if got := r.read(&op.LockHistory{Name: testLock, Limit: 10}).Status; got != want {
			t.Errorf("after a %T the history has status %d, want %d", grant, got, want)
		}
	}
}
