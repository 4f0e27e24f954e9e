package locks

import (
	"errors"
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

// fixture is a lock whose holders are numbered.
type fixture struct {
	*testing.T
	v          *viewtest.View
	ownerBytes int
}

// listed returns a fixture whose lock has a holder list from its second holder on.
func listed(t *testing.T) *fixture { return &fixture{t, viewtest.New(), inlineBytesMax / 2} }

// inBothLayouts runs a test with the holds in the lock's record, and with a holder list.
func inBothLayouts(t *testing.T, test func(*fixture)) {
	t.Run("inline", func(t *testing.T) { test(&fixture{t, viewtest.New(), 1}) })
	t.Run("list", func(t *testing.T) { test(listed(t)) })
}

func (f *fixture) owner(i int) []byte { return fmt.Appendf(nil, "%0*d", f.ownerBytes, i) }

func (f *fixture) run(o op.Op) op.Result {
	f.Helper()
	return viewtest.Exec(f, f.v, o, Run)
}

// share adds a reader and returns its token.
func (f *fixture) share(i int, ttlMilli int64, id op.LeaseID) op.Timestamp {
	f.Helper()
	res := f.run(&op.LockAcquire{Name: name, Owner: f.owner(i), TTLMilli: ttlMilli, Shared: true, Lease: id})
	if !res.Done {
		f.Fatalf("reader %d: %+v", i, res)
	}
	return op.Timestamp(res.Int)
}

// ask calls Attached or ReleaseAttached with the checks of viewtest.Exec.
func (f *fixture) ask(rule func(mvcc.View, []byte, []byte, op.LeaseID) (bool, error), i int, id op.LeaseID) bool {
	f.Helper()
	return viewtest.Exec(f, f.v, &op.LeaseRelease{}, func(v mvcc.View, _ op.Op) (op.Result, bool, error) {
		yes, err := rule(v, name, f.owner(i), id)
		return op.Result{Done: yes && err == nil}, true, err
	}).Done
}

func (f *fixture) hasRecord(i int) bool {
	_, found, err := f.v.Get(op.Holder(name, f.owner(i)))
	if err != nil {
		f.Fatal(err)
	}
	return found
}

// wantHolders checks the holders and their order.
func (f *fixture) wantHolders(want ...int) {
	f.Helper()
	var got []int
	if res := f.run(&op.LockInfo{Name: name}); res.Found {
		for _, h := range res.Lock.Holds {
			got = append(got, int(h.Owner[len(h.Owner)-1]-'0'))
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.Fatalf("the holders are %v, want %v", got, want)
	}
}

func TestReleaseAttached(t *testing.T) {
	inBothLayouts(t, func(f *fixture) {
		f.share(0, 0, 7)
		f.share(1, 0, 8)
		f.share(2, 50, 7)
		f.share(3, 50, 0)
		for i, want := range []bool{true, false, true, false, false} {
			if got := f.ask(Attached, i, 7); got != want {
				f.Errorf("owner %d is attached: %v", i, got)
			}
			if got := f.ask(releaseRevoked, i, 7); got != want {
				f.Errorf("owner %d was released: %v", i, got)
			}
		}
		f.wantHolders(1, 3)
	})
}

// The end of a lease deletes the stale records of that lease only, also if the owner holds the lock
// again.
func TestReleaseAttachedDeletesStaleRecord(t *testing.T) {
	f := listed(t)
	for i := range 3 {
		f.share(i, 0, 7)
	}
	f.run(&op.LockBreak{Name: name, AnyOwner: true})
	f.share(0, 50, 0)
	if f.ask(releaseRevoked, 2, 8) || !f.hasRecord(2) {
		t.Error("another lease ended the hold or deleted its record")
	}
	for i := range 2 {
		if f.ask(releaseRevoked, i, 7) || f.hasRecord(i) {
			t.Errorf("the stale hold of owner %d counts as released, or its record is left", i)
		}
	}
	f.wantHolders(0)
}

// undeletable is a View whose deletions fail.
type undeletable struct{ mvcc.View }

func (undeletable) Delete(op.Name) (uint64, error) { return 0, mvcc.ErrNoRoom }

func TestReleaseAttachedReportsFailure(t *testing.T) {
	f := listed(t)
	f.share(0, 0, 7)
	if _, err := releaseRevoked(undeletable{f.v}, name, f.owner(0), 7); !errors.Is(err, mvcc.ErrNoRoom) {
		t.Errorf("got %v, want the View's error", err)
	}
}

// runOut is a Timer for which the time of every hold has run out.
type runOut struct{ mvcc.View }

func (runOut) RunOut([]byte, *Hold) bool { return true }

func TestHeld(t *testing.T) {
	inBothLayouts(t, func(f *fixture) {
		first, released, attached, last := f.share(0, 50, 0), f.share(1, 50, 0), f.share(2, 0, 7), f.share(3, 1, 7)
		f.run(&op.LockRelease{Name: name, Owner: f.owner(1)})
		for token, want := range map[op.Timestamp]bool{first - 1: false, first: true, released: false, attached: true, last: true, last + 1: false} {
			o := &op.LockHeld{Name: name, Token: token}
			if got := f.run(o).Done; got != want {
				f.Errorf("token %d holds the lock: %v", token, got)
			}
			if res, err := Held(runOut{f.v}, o); err != nil || res.Done != (token == attached) {
				f.Errorf("token %d holds the lock after all TTLs have run out: %v, %v", token, res.Done, err)
			}
		}
	})
}

// readSet is a Peeker that counts the reads which would enter a transaction's read set.
type readSet struct {
	mvcc.View
	gets, peeks int
}

func (r *readSet) Get(n op.Name) (mvcc.Record, bool, error) {
	r.gets++
	return r.View.Get(n)
}

func (r *readSet) Peek(n op.Name) (mvcc.Record, bool, error) {
	r.peeks++
	return r.View.Get(n)
}

func TestHolderRecordsStayOutOfReadSet(t *testing.T) {
	f := listed(t)
	first := f.share(0, 50, 0)
	f.share(1, 50, 0)
	f.share(2, 50, 0)
	for o, peeks := range map[op.Op]int{
		&op.LockInfo{Name: name}:                   3,
		&op.LockInfoAt{Name: name}:                 3,
		&op.LockHeld{Name: name, Token: first - 1}: 1, // The search ends at the first larger token.
	} {
		r := readSet{View: f.v}
		if _, _, err := Run(&r, o); err != nil || r.gets != 1 || r.peeks != peeks {
			t.Errorf("%T: %d gets and %d peeks, want 1 and %d (%v)", o, r.gets, r.peeks, peeks, err)
		}
	}
}

func releaseRevoked(v mvcc.View, name, owner []byte, id op.LeaseID) (bool, error) {
	return ReleaseAttached(v, name, owner, id, op.EndRevoke)
}
