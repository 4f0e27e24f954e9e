package locks

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

// annotated is an mvcc.Annotator for one lock.
type annotated struct {
	*viewtest.View
	newest mvcc.Record // the lock's newest version
}

func (a *annotated) Put(n op.Name, rec mvcc.Record) (_ mvcc.Record, err error) {
	a.newest, err = a.View.Put(n, rec)
	return a.newest, err
}

func (a *annotated) Delete(n op.Name) (uint64, error) { return 0, a.DeleteWithValue(n, nil) }

func (a *annotated) DeleteWithValue(n op.Name, value []byte) error {
	a.newest = mvcc.Record{TS: a.Now(), Deleted: true, Value: value}
	_, err := a.View.Delete(n)
	return err
}

func (a *annotated) Pending(op.Name) mvcc.Record {
	if a.newest.TS != a.Now() {
		return mvcc.Record{}
	}
	return a.newest
}

// commit runs operations as one transaction, starts their leases, and returns the stored Endings.
func (a *annotated) commit(t *testing.T, ops ...op.Op) Endings {
	t.Helper()
	a.Begin(a.Now() + 1)
	for _, o := range ops {
		if res, _, err := Run(a, o); err != nil || !res.Done {
			t.Fatalf("%T: %+v, %v", o, res, err)
		}
	}
	value, err := StartLeases(op.Lock(name), a.newest.Value, a.Now(), 7)
	if err != nil {
		t.Fatal(err)
	}
	e, err := DecodeEndings(mvcc.Record{Value: value})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestVersionRecordsItsOwnEndings(t *testing.T) {
	for _, rules := range []op.ClusterVersion{op.V2, op.V3} {
		v := &annotated{View: viewtest.New()}
		v.Rules = rules
		var grants []op.Op
		for i := range 4 {
			grants = append(grants, &op.LockAcquire{Name: name, Owner: worker(i), TTLMilli: 9, Shared: true})
		}
		v.commit(t, grants...)
		token := v.Now()
		expect := func(e Endings, owner int, want op.EndCause) {
			t.Helper()
			if got := e.Cause(&op.Hold{Owner: worker(owner), Token: token}); got != want.At(rules) {
				t.Errorf("version %s, owner %d: cause %q, want %q", rules, owner, got, want.At(rules))
			}
		}

		e := v.commit(t, &op.LockRelease{Name: name, Owner: worker(0)}, &op.LockExpire{Name: name, Owner: worker(1), Granted: token})
		expect(e, 0, op.EndUnlock)
		expect(e, 1, op.EndExpiry)
		expect(e, 2, op.EndUnknown)

		e = v.commit(t, &op.LockExtend{Name: name, Owner: worker(2), TTLMilli: 9})
		expect(e, 0, op.EndUnknown)

		e = v.commit(t, &op.LockBreak{Name: name, AnyOwner: true})
		expect(e, 2, op.EndBreak)
		expect(e, 3, op.EndBreak)
	}
}

// Holds beyond the limit of the list have a cause only if they all have the same.
func TestUnlistedEndings(t *testing.T) {
	for _, c := range []struct {
		causes []op.EndCause
		want   op.EndCause
	}{
		{[]op.EndCause{op.EndBreak}, op.EndBreak},
		{[]op.EndCause{op.EndBreak, op.EndBreak}, op.EndBreak},
		{[]op.EndCause{op.EndBreak, op.EndExpiry, op.EndBreak}, op.EndUnknown},
		{[]op.EndCause{op.EndUnknown, op.EndBreak}, op.EndUnknown},
	} {
		var e Endings
		for i, cause := range append(slices.Repeat([]op.EndCause{op.EndUnlock}, listedEndingsMax), c.causes...) {
			e.add(&op.Hold{Owner: worker(i)}, cause)
		}
		if got := e.Cause(&op.Hold{Owner: worker(listedEndingsMax - 1)}); got != op.EndUnlock {
			t.Errorf("%q: the last listed hold has the cause %q", c.causes, got)
		}
		if got := e.Cause(&op.Hold{Owner: worker(listedEndingsMax)}); got != c.want {
			t.Errorf("%q: the first unlisted hold has the cause %q, want %q", c.causes, got, c.want)
		}
	}
}

func TestEndingsFormat(t *testing.T) {
	var e Endings
	if got := e.prepend([]byte("s")); string(got) != "s" {
		t.Errorf("empty Endings are encoded as %x", got)
	}
	e.add(&op.Hold{Owner: []byte("a"), Token: 1}, op.EndExpiry)
	e.addRest(op.EndBreak)
	value := e.prepend(nil)
	// The FNV-1a hash of "a" is af63dc4c8601ec8c.
	if got, want := fmt.Sprintf("%x", value), "060301"+"af63dc4c8601ec8d"+"02"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	for n := 1; n < len(value); n++ {
		if _, err := StartLeases(op.Lock(name), value[:n], 0, 7); !errors.Is(err, ErrDamaged) {
			t.Errorf("%d of %d bytes: %v", n, len(value), err)
		}
	}
}
