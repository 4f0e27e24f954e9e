package locks

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
	"kahuna/mvcc/viewtest"
)

func step(t *testing.T, v *viewtest.View, o op.Op) op.Result {
	t.Helper()
	v.Begin(v.Now() + 1)
	res, _, err := Run(v, o)
	if err != nil {
		t.Fatalf("%T: %v", o, err)
	}
	return res
}

func stored(t *testing.T, v mvcc.View) State {
	t.Helper()
	l, err := load(v, name)
	if err != nil {
		t.Fatal(err)
	}
	return l.State
}

// The holder list gives the results of version 1, which keeps all holds in one record. Odd seeds
// upgrade in the middle of the run.
func TestListBehavesAsOneRecord(t *testing.T) {
	listed := 0
	for seed := range uint64(4) {
		r := rand.New(rand.NewPCG(seed, 1))
		want, got := viewtest.New(), viewtest.New()
		want.Rules = op.V1
		granted := map[string][]op.Timestamp{}
		for i := range 600 {
			if got.Rules = op.V2; seed%2 == 1 && i < 200 {
				got.Rules = op.V1
			}
			o := randomOp(r, granted, want.Now()+1)
			for _, o := range []op.Op{o, &op.LockInfo{Name: name}} {
				if a, b := step(t, want, o), step(t, got, o); !reflect.DeepEqual(a, b) {
					t.Fatalf("seed %d, step %d, %T: got %+v, want %+v", seed, i, o, b, a)
				}
			}
			if s := stored(t, got); s.HasList() {
				listed++
			}
		}
	}
	if listed < 400 {
		t.Errorf("the lock had a holder list in only %d steps", listed)
	}
}

// randomOp returns an operation at timestamp now. Three of its owners exceed inlineBytesMax.
func randomOp(r *rand.Rand, granted map[string][]op.Timestamp, now op.Timestamp) op.Op {
	owner := fmt.Appendf(nil, "%01500d", r.IntN(8))
	times := append(granted[string(owner)], now)
	granted[string(owner)] = times
	switch n := r.IntN(100); {
	case n < 40:
		return &op.LockAcquire{Name: name, Owner: owner, TTLMilli: 1 + r.Int64N(9), Shared: n > 3}
	case n < 45:
		return &op.LockAcquire{Name: name, Owner: owner, TTLMilli: 5, Permits: 5}
	case n < 55:
		return &op.LockExtend{Name: name, Owner: owner, TTLMilli: 1 + r.Int64N(9)}
	case n < 75:
		return &op.LockRelease{Name: name, Owner: owner}
	case n < 80:
		return &op.LockBreak{Name: name, Owner: owner, AnyOwner: n < 77}
	}
	return &op.LockExpire{Name: name, Owner: owner, Granted: times[max(0, len(times)-2-r.IntN(2))]}
}

// meter is a View that counts the bytes read and written.
type meter struct {
	mvcc.View
	bytes int
}

func (m *meter) Get(n op.Name) (mvcc.Record, bool, error) {
	rec, live, err := m.View.Get(n)
	m.bytes += mvcc.RowBytes + len(rec.Value)
	return rec, live, err
}

func (m *meter) Put(n op.Name, rec mvcc.Record) (mvcc.Record, error) {
	m.bytes += mvcc.RowBytes + len(rec.Value)
	return m.View.Put(n, rec)
}

func worker(i int) []byte { return fmt.Appendf(nil, "worker-%029d", i) }

func withHolders(t *testing.T, rules op.ClusterVersion, holders int) *viewtest.View {
	v := viewtest.New()
	v.Rules = rules
	v.Begin(1 << 56) // Timestamps have their usual size.
	for i := range holders {
		if res := step(t, v, &op.LockAcquire{Name: name, Owner: worker(i), TTLMilli: 9, Permits: 1 << 20}); !res.Done {
			t.Fatalf("holder %d: %+v", i, res)
		}
	}
	return v
}

func TestCostDoesNotGrowWithHolders(t *testing.T) {
	cost := func(rules op.ClusterVersion, holders int) int {
		v := withHolders(t, rules, holders)
		m := meter{View: v}
		for _, o := range []op.Op{
			&op.LockExtend{Name: name, Owner: worker(50), TTLMilli: 9},
			&op.LockRelease{Name: name, Owner: worker(50)},
			&op.LockAcquire{Name: name, Owner: worker(50), TTLMilli: 9, Permits: 1 << 20},
			&op.LockBreak{Name: name, AnyOwner: true},
		} {
			v.Begin(v.Now() + 1)
			if res, _, err := Run(&m, o); err != nil || !res.Done {
				t.Fatalf("%T: %+v, %v", o, res, err)
			}
		}
		return m.bytes
	}
	if few, many := cost(op.V2, 100), cost(op.V2, 2000); many > few*11/10 {
		t.Errorf("%d bytes with 100 holders, %d with 2,000", few, many)
	}
	if few, many := cost(op.V1, 100), cost(op.V1, 300); many < 2*few {
		t.Errorf("control: the meter shows no growth at version 1 (%d, then %d bytes)", few, many)
	}
}

// A large state of version 1 moves to the list in steps of bounded size.
func TestLargeStateMovesInSteps(t *testing.T) {
	v := withHolders(t, op.V1, 700)
	v.Rules = op.V2
	steps := 0
	for ; len(stored(t, v).Holds) > 0; steps++ {
		step(t, v, &op.LockExtend{Name: name, Owner: worker(steps), TTLMilli: 9})
	}
	holds := step(t, v, &op.LockInfo{Name: name}).Lock.Holds
	if steps < 2 || steps > 5 || len(holds) != 700 {
		t.Fatalf("%d holders after %d steps", len(holds), steps)
	}
	for i, h := range holds {
		if string(h.Owner) != string(worker(i)) {
			t.Fatalf("holder %d is %s", i, h.Owner)
		}
	}
}

func TestExpiryDeletesStaleRecord(t *testing.T) {
	v := withHolders(t, op.V2, 100)
	old := step(t, v, &op.LockInfo{Name: name}).Lock.Holds[7]
	step(t, v, &op.LockBreak{Name: name, AnyOwner: true})
	step(t, v, &op.LockAcquire{Name: name, Owner: worker(7), TTLMilli: 9})
	if res := step(t, v, &op.LockExpire{Name: name, Owner: worker(7), Granted: old.Granted}); res.Done {
		t.Error("the expiry of a broken hold ended a later one")
	}
	if _, live, err := v.Get(op.Holder(name, worker(7))); live || err != nil {
		t.Errorf("the stale record is left: %v", err)
	}
}

func TestInfoIsBounded(t *testing.T) {
	v := withHolders(t, op.V2, 100)
	v.Begin(v.Now() + 1)
	for bytesMax, want := range map[int]op.Status{100: op.TooLarge, 6799: op.TooLarge, 6800: op.OK} {
		if res, err := Info(v, name, bytesMax); err != nil || res.Status != want {
			t.Errorf("limit %d: status %d, %v", bytesMax, res.Status, err)
		}
	}
	r := readSet{View: v}
	if _, err := Info(&r, name, 100*holdBytes-1); err != nil || r.peeks > 0 {
		t.Errorf("%d holders were read although their number exceeds the limit: %v", r.peeks, err)
	}
}

func TestInfoOfOneOwnerReadsNoOtherHolder(t *testing.T) {
	v := withHolders(t, op.V2, 100)
	v.Begin(v.Now() + 1)
	r := readSet{View: v}
	res, _, err := Run(&r, &op.LockInfo{Name: name, Owner: worker(99)})
	if err != nil || len(res.Lock.Holds) != 1 || string(res.Lock.Holds[0].Owner) != string(worker(99)) || r.peeks > 0 {
		t.Errorf("got %+v, %v after %d other holders", res.Lock, err, r.peeks)
	}
	if res, _, err := Run(&r, &op.LockInfo{Name: name, Owner: worker(100)}); err != nil || res.Found {
		t.Errorf("another owner: got %+v, %v", res, err)
	}
}

// An empty owner is a holder like any other, although an unset link is empty too.
func TestListedEmptyOwner(t *testing.T) {
	f := listed(t)
	f.share(0, 50, 0)
	f.share(1, 50, 0)
	f.run(&op.LockAcquire{Name: name, TTLMilli: 50, Shared: true})
	f.run(&op.LockRelease{Name: name, Owner: f.owner(0)})
	f.run(&op.LockRelease{Name: name, Owner: f.owner(1)})
	f.share(2, 50, 0)
	f.run(&op.LockRelease{Name: name, Owner: f.owner(2)})
	if res, err := Info(f.v, name, holdBytes); err != nil || !res.Found || len(res.Lock.Holds[0].Owner) != 0 {
		t.Errorf("got %+v, %v", res, err)
	}
}

func (f *fixture) put(n op.Name, value []byte) {
	if _, err := f.v.Put(n, mvcc.Record{Type: op.TypeString, Value: value}); err != nil {
		f.Fatal(err)
	}
}

// Removing a holder at any place keeps the order, and leaves no record.
func TestUnlink(t *testing.T) {
	f := listed(t)
	left := []int{0, 1, 2, 3, 4}
	for _, i := range left {
		f.share(i, 50, 0)
	}
	for _, i := range []int{2, 3, 4, 0, 1} {
		f.run(&op.LockRelease{Name: name, Owner: f.owner(i)})
		left = slices.DeleteFunc(left, func(j int) bool { return j == i })
		f.wantHolders(left...)
		if f.hasRecord(i) {
			t.Errorf("the record of owner %d is left", i)
		}
	}
}

func TestListedHoldRestartsItsLease(t *testing.T) {
	f := listed(t)
	f.share(0, 50, 0)
	f.share(1, 50, 0)
	holder := op.Holder(name, f.owner(1))
	started := func() int64 {
		rec, _, _ := f.v.Get(holder)
		h, _, err := DecodeHold(rec)
		if err != nil {
			t.Fatal(err)
		}
		return h.Started
	}
	if err := start(f.v, holder, 0, 7); err != nil || started() != 7 {
		t.Fatalf("the lease started at %d, want 7 (%v)", started(), err)
	}
	f.run(&op.LockExtend{Name: name, Owner: f.owner(1), TTLMilli: 50})
	if started() != 0 {
		t.Errorf("the extension kept the start %d", started())
	}
}

func TestDamagedListIsFatal(t *testing.T) {
	for what, damage := range map[string]func(h *holder) []byte{
		"another list":   func(h *holder) []byte { h.list++; return h.encode() },
		"no ttl":         func(h *holder) []byte { h.TTLMilli = 0; return h.encode() },
		"another format": func(h *holder) []byte { return append([]byte{formatState}, h.encode()[1:]...) },
		"an extra byte":  func(h *holder) []byte { return append(h.encode(), 0) },
	} {
		f := listed(t)
		f.share(0, 50, 0)
		f.share(1, 50, 0)
		_, h, err := loadHold(f.v, name, f.owner(1))
		if err != nil {
			t.Fatal(err)
		}
		f.put(op.Holder(name, f.owner(1)), damage(&h.holder))
		if _, err := Info(f.v, name, InfoBytesMax); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
}
