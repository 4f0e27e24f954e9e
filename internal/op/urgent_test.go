package op

import "testing"

func TestUrgentOperations(t *testing.T) {
	extend, set := &LockExtend{}, &Set{}
	lock, key := Lock([]byte("l")), Key([]byte("k"))
	pipeline := func(o Op) Op { return &Prepare{Multi: Multi{Ops: []Op{extend, o, &Pipeline{Behind: []uint32{1, 0}}}}} }
	for want, ops := range map[bool][]Op{
		true: {
			extend, &LockRenew{}, &LockRelease{}, &LeaseRenew{}, &LeaseSeal{}, pipeline(&LockRelease{}),
			&Multi{Ops: []Op{&LeaseDelete{}, &LeaseDetach{}, &LeaseRelease{}}}, &CommitMulti{Multi: Multi{Ops: []Op{extend}}},
			&Resolve{Names: []Name{lock}}, &DecideTxn{Primary: lock}, &DeleteRecord{Primary: lock}, &PushTxn{Primary: lock},
		},
		false: {
			set, &LockAcquire{}, &LockExpire{}, &LeaseGrant{}, &LockInfo{}, pipeline(set), &Multi{}, &Multi{Ops: []Op{extend, set}},
			&Resolve{Names: []Name{lock, key}}, &DecideTxn{Primary: key}, &DeleteRecord{Primary: key}, &PushTxn{Primary: key},
		},
	} {
		for _, o := range ops {
			if IsUrgent(o) != want || AllUrgent([]Op{extend, o}) != want {
				t.Errorf("%#v is urgent: %v, want %v", o, IsUrgent(o), want)
			}
		}
	}
}
