package keys

import (
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc/viewtest"
)

// A write detaches a key from its lease, unless it names a lease or keeps the expiry time.
func TestSetAndLease(t *testing.T) {
	keep := op.Expiry{Mode: op.ExpiryKeep}
	for o, want := range map[*op.Set]op.LeaseID{{}: 0, {Expiry: keep}: 7, {Lease: 8}: 8, {Lease: 8, Expiry: keep}: 8} {
		v := viewtest.New()
		viewtest.Exec(t, v, &op.Set{Lease: 7}, Run)
		viewtest.Exec(t, v, o, Run)
		if rec, _, _ := v.Get(o.Target()); rec.Lease != want {
			t.Errorf("%+v left lease %d, want %d", o, rec.Lease, want)
		}
	}
}

// Timestamp 0 stands for an absent key.
func TestSetIfTimestamp(t *testing.T) {
	v := viewtest.New() // Its operations run at 2, 3 and so on.
	for _, step := range []struct {
		ts   uint64
		want bool
	}{{1, false}, {0, true}, {0, false}, {2, false}, {3, true}} {
		if res := viewtest.Exec(t, v, &op.Set{Cond: op.IfTimestamp, CondRev: step.ts}, Run); res.Done != step.want {
			t.Errorf("at %d, a write if the timestamp is %d: %v", v.Now(), step.ts, res.Done)
		}
	}
}

func TestDeleteReportsType(t *testing.T) {
	for _, c := range []struct {
		rules     op.ClusterVersion
		typ, want op.Type
	}{{op.V2, op.TypeList, op.TypeList}, {op.V2, op.TypeHash, 0}, {op.V2, op.TypeString, 0}, {op.V1, op.TypeList, 0}} {
		v := viewtest.New()
		v.Rules = c.rules
		viewtest.Exec(t, v, &op.PutRaw{Type: c.typ}, Run)
		if res := viewtest.Exec(t, v, &op.Delete{}, Run); !res.Done || res.DeletedType() != c.want {
			t.Errorf("%+v: %+v", c, res)
		}
	}
}

func TestAbsent(t *testing.T) {
	v := viewtest.New()
	for _, step := range []struct {
		o    op.Op
		want bool
	}{{&op.Get{}, true}, {&op.PutRaw{Type: op.TypeList}, false}, {&op.Set{}, false}, {&op.Delete{}, true}} {
		viewtest.Exec(t, v, step.o, Run)
		res, handled, err := Run(v, &op.Absent{})
		if !handled || err != nil || res.Done != step.want {
			t.Errorf("after %T: %+v, %v, %v", step.o, res, handled, err)
		}
	}
}
