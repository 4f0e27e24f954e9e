package locks

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

// The limits in this file decide what is stored, so all replicas and releases must agree on them to
// the byte.

// ofSize returns a shared lock with a small reader if second is set, and the request of a reader
// with whom its state has a size.
func ofSize(t *testing.T, rules op.ClusterVersion, second bool, size int) (*fixture, *op.LockAcquire) {
	f := &fixture{t, viewtest.New(), 1}
	f.v.Rules = rules
	if second {
		f.share(0, 1, 0)
	}
	s := stored(t, f.v)
	s.Holds = append(s.Holds, Hold{Owner: make([]byte, size), Token: 3, Granted: 3, TTLMilli: 1})
	excess := len(s.encodeV1()) - size
	return f, &op.LockAcquire{Name: name, Owner: make([]byte, size-excess), TTLMilli: 1, Shared: true}
}

func TestInlineLimit(t *testing.T) {
	for _, c := range []struct {
		rules       op.ClusterVersion
		second      bool
		size        int
		list, noRev bool
	}{
		{op.V2, true, inlineBytesMax, false, false},
		{op.V2, true, inlineBytesMax + 1, true, false},
		{op.V2, false, inlineBytesMax + 1, false, false},
		{op.V1, true, inlineBytesMax, false, false},
		{op.V1, true, inlineBytesMax + 1, false, true},
	} {
		f, o := ofSize(t, c.rules, c.second, c.size)
		f.run(o)
		rec, _, _ := f.v.Get(op.Lock(name))
		if s := stored(t, f.v); s.HasList() != c.list || rec.NoRev != c.noRev {
			t.Errorf("%+v: list %v, NOREV %v", c, s.HasList(), rec.NoRev)
		}
	}
}

// A conversion that would exceed the limit is refused, and does not report a holder.
func TestExactStateLimitV1(t *testing.T) {
	f, o := ofSize(t, op.V1, false, StateBytesMaxV1)
	if res := step(t, f.v, o); !res.Done {
		t.Fatalf("at the limit: status %d", res.Status)
	}
	o.Shared, o.TTLMilli = false, 1<<40
	if res := step(t, f.v, o); res.Status != op.TooLarge || res.Found {
		t.Errorf("above the limit: status %d, found %v", res.Status, res.Found)
	}
}

func TestMoveLimit(t *testing.T) {
	f := &fixture{t, viewtest.New(), 31} // Moving such a hold costs 1 KiB.
	s := State{Shared: true}
	for i := range 300 {
		s.Holds = append(s.Holds, Hold{Owner: f.owner(i), Token: 1, Granted: 1, TTLMilli: 1})
	}
	f.put(op.Lock(name), s.encode())
	step(t, f.v, &op.LockExtend{Name: name, Owner: f.owner(0), TTLMilli: 1})
	if moved := stored(t, f.v).list.count; moved != 256 {
		t.Errorf("%d holds moved, want 256", moved)
	}
}

func TestDecode(t *testing.T) {
	// The commands of a transaction share a timestamp, and so a token.
	hold := Hold{Token: 1, Granted: 1, TTLMilli: 50, Started: 7}
	s := State{Shared: true, Holds: []Hold{hold, hold}}
	value := s.encode()
	if got, err := Decode(mvcc.Record{Type: op.TypeString, Value: value}); err != nil || fmt.Sprint(got) != fmt.Sprint(s) {
		t.Errorf("got %+v, %v", got, err)
	}
	ttl := bytes.IndexByte(value, 2*50)
	for what, rec := range map[string]mvcc.Record{
		"another type":  {Type: op.TypeHash, Value: value},
		"an extra byte": {Type: op.TypeString, Value: slices.Concat(value, []byte{0})},
		"lease 0":       {Type: op.TypeString, Value: slices.Concat(value[:ttl], []byte{0}, value[ttl:])},
	} {
		if _, err := Decode(rec); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestAcquireReportsAnExistingHold(t *testing.T) {
	v := viewtest.New()
	for i, shared := range []bool{false, false, true} { // a grant, a retry and a conversion
		res := step(t, v, &op.LockAcquire{Name: name, Owner: worker(0), TTLMilli: 9, Shared: shared})
		if !res.Done || res.Found != (i > 0) {
			t.Errorf("request %d: done %v, found %v", i, res.Done, res.Found)
		}
	}
}

func TestFreePermitAdmitsNoReader(t *testing.T) {
	s := State{Permits: 2, Holds: make([]Hold, 1)}
	if s.admits(&State{Shared: true}) {
		t.Error("a semaphore admits a reader")
	}
}
