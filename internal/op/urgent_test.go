package op

import "testing"

func TestUrgentOperations(t *testing.T) {
	extend, set := &LockExtend{}, &Set{}
	lock, key := Lock([]byte("l")), Key([]byte("k"))
	pipeline := func(o Op) Op { return &Prepare{Ops: []Op{extend, o, &Pipeline{Behind: []uint32{1, 0}}}} }
	for want, ops := range map[bool][]Op{
		true: {
			extend, &LockRenew{}, &LockRelease{}, &LeaseRenew{}, &LeaseSeal{}, pipeline(&LockRelease{}),
			&LockInfo{}, &Multi{Ops: []Op{&LeaseHeld{}, &LockRelease{}}},
			&Multi{Ops: []Op{&LeaseDelete{}, &LeaseDetach{}, &LeaseRelease{}}}, &CommitMulti{Ops: []Op{extend}},
			&Resolve{Names: []Name{lock}}, &DecideTxn{Primary: lock}, &DeleteRecord{Primary: lock}, &PushTxn{Primary: lock},
		},
		false: {
			set, &LockAcquire{}, &LockExpire{}, &LeaseGrant{}, &Get{}, pipeline(set), &Multi{}, &Multi{Ops: []Op{extend, set}},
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

func TestWithoutTrailingReads(t *testing.T) {
	renew, info, get, set := &LeaseRenew{}, &LockInfo{}, &Get{}, &Set{}
	for _, c := range []struct {
		ops  []Op
		want int
	}{
		{[]Op{renew, get, info}, 1}, {[]Op{info, renew, info, renew, get}, 4},
		{[]Op{info, get}, 2}, {[]Op{renew, set, get}, 3}, {[]Op{renew, get, set}, 3},
	} {
		if got := len(WithoutTrailingReads(c.ops)); got != c.want {
			t.Errorf("%#v: got %d operations, want %d", c.ops, got, c.want)
		}
	}
}
