package locks

import (
	"errors"
	"reflect"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc/viewtest"
)

// backup returns the rows of the lock and of its first n owners.
func (f *fixture) backup(n int) (op.Row, map[string][]byte) {
	get := func(n op.Name) []byte {
		rec, _, err := f.v.Get(n)
		if err != nil {
			f.Fatal(err)
		}
		return append([]byte(nil), rec.Value...)
	}
	holders := map[string][]byte{}
	for i := range n {
		holders[string(f.owner(i))] = get(op.Holder(name, f.owner(i)))
	}
	return op.Row{Name: op.Lock(name), Type: op.TypeString, Value: get(op.Lock(name))}, holders
}

// state returns the lock without the timestamps of its leases, which a restore replaces.
func (f *fixture) state() *op.LockState {
	s := f.run(&op.LockInfo{Name: name}).Lock
	for i := range s.Holds {
		s.Holds[i].Granted = 0
	}
	return s
}

func TestRestore(t *testing.T) {
	inBothLayouts(t, func(from *fixture) {
		from.share(0, 50, 0)
		from.share(1, 0, 7)
		from.share(2, 60, 8)
		ops, err := RestoreOps(from.backup(3))
		if err != nil {
			from.Fatal(err)
		}
		to := &fixture{from.T, viewtest.New(), from.ownerBytes}
		to.v.Begin(100)
		to.put(op.Lock(name), ops[0].(*op.Import).Value)
		for _, o := range append(ops[1:], ops[1:]...) { // A retry has no effect.
			if res := to.run(o); !res.Done {
				to.Errorf("import: %+v", res)
			}
		}
		if got, want := to.state(), from.state(); !reflect.DeepEqual(got, want) {
			to.Errorf("restored %.9v, want %.9v", got, want)
		}
	})
}

// The first holds may expire while a restore still writes the others.
func TestImportIntoFreeLock(t *testing.T) {
	f := &fixture{t, viewtest.New(), 1}
	f.v.Begin(100)
	f.run(&op.LockImport{Name: name, Owner: f.owner(0), Token: 5, TTLMilli: 50, Permits: 3})
	want := &op.LockState{Permits: 3, Holds: []op.Hold{{Owner: f.owner(0), Token: 5, Granted: 101, TTLMilli: 50}}}
	if got := f.run(&op.LockInfo{Name: name}).Lock; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRestoreRejectsDamage(t *testing.T) {
	f := listed(t)
	f.share(0, 50, 0)
	f.share(1, 50, 0)
	_, stale := f.backup(2)
	f.run(&op.LockBreak{Name: name, AnyOwner: true})
	f.share(0, 50, 0)
	f.share(1, 50, 0)
	row, holders := f.backup(2)
	if _, err := RestoreOps(row, stale); !errors.Is(err, ErrDamaged) {
		t.Errorf("stale holders: %v", err)
	}
	last := string(f.owner(1))
	holders[last] = holders[last][1:]
	if _, err := RestoreOps(row, holders); !errors.Is(err, ErrDamaged) {
		t.Errorf("a damaged holder: %v", err)
	}
	row.Value = row.Value[:9]
	if _, err := RestoreOps(row, holders); !errors.Is(err, ErrDamaged) {
		t.Errorf("a damaged lock: %v", err)
	}
}
