package checker

import "testing"

func TestGuards(t *testing.T) {
	type keys = []KeyVersion
	type locks = []LockVersion
	set := func(at int64) KeyVersion { return KeyVersion{TS: at, Value: "w"} }
	deleted := func(at int64) KeyVersion { return KeyVersion{TS: at, Deleted: true} }
	held := func(at, lease int64) LockVersion {
		return LockVersion{TS: at, Holds: map[string]LockHold{"w": {Token: at, Lease: lease}}}
	}
	for _, c := range []struct {
		want  string
		write GuardedWrite
		key   keys
		lock  locks
	}{
		{"", GuardedWrite{Lock: "fence", Token: 10, Done: true}, keys{set(15)}, nil},
		{"", GuardedWrite{Lock: "fence", Token: 10, Refused: true}, nil, nil},
		{"", GuardedWrite{Lease: 1}, keys{set(45), deleted(50)}, nil},
		{"", GuardedWrite{Effect: GrantsHold, Lease: 1, Holder: 30, HasHolder: true}, nil, locks{held(35, 1), {TS: 50}}},
		{"outside its hold", GuardedWrite{Lock: "fence", Token: 10}, keys{set(21)}, nil},
		{"outside its hold", GuardedWrite{Effect: DeletesKey, Lock: "fence", Token: 10}, keys{set(15), deleted(21)}, nil},
		{"more than once", GuardedWrite{}, keys{set(15), set(16)}, nil},
		{"more than once", GuardedWrite{Effect: GrantsHold}, nil, locks{held(15, 0), held(16, 0)}},
		{"was refused", GuardedWrite{Refused: true}, keys{set(15)}, nil},
		{"has no version", GuardedWrite{Done: true}, nil, nil},
		{"follows the end", GuardedWrite{Effect: ReleasesHold, Lease: 1}, nil, locks{held(15, 0), {TS: 51}}},
		{"follows an adoption", GuardedWrite{Effect: GrantsHold, Lease: 1, HasHolder: true}, nil, locks{held(35, 1), {TS: 50}}},
		{"key n outlives", GuardedWrite{Lease: 1}, keys{set(45)}, nil},
		{"key n outlives", GuardedWrite{Lease: 1}, keys{set(45), deleted(51)}, nil},
		{"lock n outlives", GuardedWrite{}, nil, locks{held(45, 1)}},
	} {
		c.write.Name, c.write.ID = "n", "w"
		expectViolation(t, Guards(&GuardHistory{
			Writes: []*GuardedWrite{&c.write},
			Keys:   map[string]keys{"n": c.key},
			Locks:  map[string]locks{"n": c.lock, "fence": {held(10, 0), {TS: 20}}},
			Leases: map[int64]*GuardedLease{1: {Ended: 50, Holders: []int64{30}}},
		}), c.want)
	}
}
