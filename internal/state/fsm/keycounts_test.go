package fsm

import (
	"fmt"
	"testing"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Each batch counts once, whether it is recorded before or after the base that includes it.
func TestExpiryCounterOverlapsApply(t *testing.T) {
	var c expiryCounter
	apply := func(index uint64) {
		c.record(&effects{next: State{Index: index}, changes: []mvcc.Change{
			{Name: op.Key([]byte("k")), Record: mvcc.Record{ExpireAt: op.FromUnixMilli(2e12)}},
		}})
	}
	for _, base := range []int64{1, 3} {
		c.begin(0)
		apply(1)
		apply(2)
		c.finish(uint64(base), expirySums{{keys: base, seconds: base * 2e9}})
		apply(3)
		apply(4)
		if sum, valid := c.get(0); !valid || sum[0].keys != 4 || sum[0].mean() != 2e12 {
			t.Errorf("with a base at index %d: %+v, %v", base, sum, valid)
		}
	}
	if _, valid := c.get(1); valid {
		t.Error("the sum is valid after a restore")
	}
	c.begin(0)
	c.record(&effects{rangeChanged: true})
	c.finish(4, expirySums{})
	if _, valid := c.get(0); valid {
		t.Error("the sum is valid after a range change")
	}
}

func TestMeanExpiryOfManyKeys(t *testing.T) {
	var s expirySum
	s.add(op.FromUnixMilli(2e12+100), 500_000_000)
	s.add(op.FromUnixMilli(2e12+1900), 500_000_000)
	if got := s.mean(); got != 2e12+1000 {
		t.Errorf("the mean is %d", got)
	}
}

// completeCounts applies the Recount that must follow a split.
func (r *replica) completeCounts() {
	r.t.Helper()
	o, err := r.Recount()
	r.must(err)
	r.one(o)
	if again, err := r.Recount(); again != nil || err != nil {
		r.t.Errorf("complete counters need %+v (%v)", again, err)
	}
}

func (r *replica) keyCounts() [op.Databases]DatabaseCounts {
	c, err := CountKeys(r.Machine)
	r.must(err)
	return c.Databases
}

func TestRecountOfDatabases(t *testing.T) {
	r := replicaAt(t, op.V2)
	r.one(set(otherDatabase, ""))
	r.split(2, op.Position{Slot: op.Slots - 1})
	r.one(set(otherDatabase+"2", ""))
	r.completeCounts()
	r.one(set(otherDatabase+"3", ""))
	r.share(0)
	expectEqual(t, "counts", r.keyCounts(), [op.Databases]DatabaseCounts{3: {Keys: 3}})
	for space, want := range map[op.Space]int64{op.SpaceKey: 3, op.SpaceLock: 1, op.Space(spaces): 0} {
		count := &op.Count{Space: space, To: r.State().To}
		expectEqual(t, count, r.readAt(mvcc.Latest, count).Int, want)
		expectEqual(t, "before any write", r.readAt(1, count).Int, 0)
	}
}

func TestMergeOfACountedAndAnUncountedPartition(t *testing.T) {
	left := replicaAt(t, op.V3)
	left.do(RequestBatch{set("a", ""), set("b", "")})
	left.split(2, at("a"), three...)
	left.completeCounts()
	right := left.child(2)
	right.freeze(left)
	left.merge(right, three)
	expectEqual(t, "keys", left.keyCounts()[0].Keys, 2)
}

// Few of the keys expire, so each is looked up. One is the first key of its partition.
func TestCountExpiriesOfSeveralPartitions(t *testing.T) {
	left, right := pair(t, at("{a}"))
	left.do(RequestBatch{setUntil("{b}", 1000), setUntil("{b}x", 3000)})
	right.do(RequestBatch{setUntil("{a}", 1000), setUntil("{a}x", 3000)})
	notAKey := op.Name{Space: op.SpaceIdem, Key: []byte("b"), Sub: []byte("s")}
	left.one(&op.Import{Name: notAKey, Type: op.TypeString, Rev: 1, ExpireAt: 5000})
	for i := range 3 * keysPerLookup {
		left.one(set(fmt.Sprint("{b}", i), ""))
		right.one(set(fmt.Sprint("{a}", i), ""))
	}
	left.must(CountExpiries(t.Context(), left.store, []*Machine{right.Machine, left.Machine}))
	want := DatabaseCounts{Keys: 3*keysPerLookup + 2, Expiring: 2, MeanExpiry: op.EpochUnixMilli + 2000}
	expectEqual(t, "left", left.keyCounts()[0], want)
	expectEqual(t, "right", right.keyCounts()[0], want)
}
