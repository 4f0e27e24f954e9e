package streams

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"kahuna/internal/op"
	"kahuna/internal/state/collection"
)

// An entry that is delivered again, because its group was moved back, leaves its previous owner.
func TestReadTakesAnEntryFromItsPreviousOwner(t *testing.T) {
	v := withPending(t)
	v.do(&op.GroupSetID{Key: key, Group: groupName, ID: id(1)})
	v.do(readOp("b", 1))
	again := readOp("a", 9)
	again.History = true
	_, view := v.do(again)
	v.expect("the entries of a", "[1]", entryIDs(view.Entries))
	res, _ := v.do(&op.ConsumerDelete{Key: key, Group: groupName, Consumer: []byte("a")})
	v.expect("without a", "1 [2:b:1:0 3:b:1:50 4:b:1:50]", res.Int, v.allPending())
}

func TestLastIDEndsTheStream(t *testing.T) {
	v := newView(t).fill(1)
	v.do(&op.StreamSetID{Key: key, ID: op.MaxStreamID, EntriesAdded: -1})
	for _, mode := range []op.IDMode{op.GenerateID, op.GenerateSeq, op.ExplicitID} {
		o := addOp("x")
		o.Mode, o.ID = mode, op.StreamID{Milli: math.MaxUint64}
		v.expect(mode, fmt.Sprint(op.Exhausted), v.status(o))
	}
}

func TestChosenIDAheadOfTheClockIsKept(t *testing.T) {
	v, o := newView(t), addOp("x")
	o.Mode = op.ExplicitID
	for _, ahead := range []int{10, 20} {
		o.ID = id(int(v.now.UnixMilli()) + ahead)
		_, view := v.do(o)
		v.expect(ahead, o.ID.String(), view.ID)
	}
}

func TestEmptiedStreamBeginsANewBlock(t *testing.T) {
	v := newView(t).fill(blockEntriesMax - 1)
	v.do(&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength}})
	v.do(addOp("x"))
	v.do(addOp("x"))
	_, view := v.do(&op.StreamInfo{Key: key})
	v.expect("blocks", "1", view.Info.Blocks)
}

func TestOperationsWithoutIdleTimesNeedNoTimestamp(t *testing.T) {
	v := newView(t).fill(1)
	v.now = op.MaxTimestamp
	for _, o := range []op.Op{&op.StreamRange{Key: key}, &op.StreamInfo{Key: key}, &op.GroupSummary{Key: key, Group: groupName}} {
		if res, handled, err := Run(v, o); err != nil || !handled || !res.Found {
			t.Errorf("%T returned %+v, %v, %v", o, res, handled, err)
		}
	}
	if _, handled, err := Run(v, &op.Get{Key: key}); handled || err != nil {
		t.Errorf("an operation on a string returned %v, %v", handled, err)
	}
}

// Without a minimum idle time, a delivery that seems to be in the future does not hide its entry.
func TestEntryDeliveredInTheFutureIsPending(t *testing.T) {
	v := withPending(t)
	v.now = v.now.Add(-100)
	v.expect("pending", "[1:a:1:50 2:a:1:50 3:b:1:-50 4:b:1:-50]", v.allPending())
}

func TestPendingFilterReadsPastItsFirstStep(t *testing.T) {
	const n = 3 * filterChunk
	v := newView(t).fill(n)
	v.do(readOp("a", n))
	v.do(&op.GroupClaim{Key: key, Group: groupName, Consumer: []byte("a"), IDs: ids(filterChunk, filterChunk+1, n), Idle: 9,
		DeliveredAt: -1, Deliveries: -1})
	for count, want := range map[int64]string{1: "[64:a:2:9]", 2: "[64:a:2:9 65:a:2:9]", 5: "[64:a:2:9 65:a:2:9 192:a:2:9]"} {
		_, view := v.do(&op.GroupPending{Key: key, Group: groupName, Last: op.MaxStreamID, MinIdle: 9, Count: count})
		v.expect(count, want, v.describePending(view.Pending))
	}
}

func TestAttemptsWithinTheResolutionWriteNothing(t *testing.T) {
	v := newView(t).fill(0)
	v.do(readOp("a", 1))
	for i, wait := range []int64{seenResolution - 1, 1} {
		v.now = v.now.Add(wait)
		res, _ := v.do(readOp("a", 1))
		v.expect(wait, fmt.Sprint(i == 1), res.Done)
	}
}

// Invariant 3: these operations need only the head of a large stream, and the rows of their group.
func TestOperationsThatFindNothingReadNoEntries(t *testing.T) {
	const n = 5000
	v := newView(t).fill(n)
	v.do(&op.GroupSetID{Key: key, Group: groupName, AtEnd: true})
	cost := func(o op.Op) int {
		v.reads = 0
		v.do(o)
		return v.reads
	}
	groupReads := cost(&op.GroupSummary{Key: key, Group: groupName})
	for _, c := range []struct {
		o     op.Op
		reads int
	}{
		{&op.StreamRange{Key: key, First: id(9), Last: id(n - 9)}, 1},
		{&op.StreamRange{Key: key, First: id(n + 1), Last: op.MaxStreamID, Count: 1}, 1},
		{&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByID, MinID: id(1)}}, 1},
		{&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength, MaxLen: n, Approximate: true, Limit: op.NoLimit}}, 1},
		{&op.GroupProbe{Key: key, Group: groupName}, groupReads},
	} {
		if got := cost(c.o); got != c.reads {
			t.Errorf("%T%+v read %d records, want %d", c.o, c.o, got, c.reads)
		}
	}
}

func TestDeletingTheOnlyOwnerTouchesFewRecords(t *testing.T) {
	const n = 6000
	v := newView(t).fill(n)
	v.do(readOp("a", n))
	v.do(&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength}})
	v.reads, v.writes = 0, 0
	res, _ := v.do(&op.ConsumerDelete{Key: key, Group: groupName, Consumer: []byte("a")})
	if records := v.reads + v.writes; res.Int != n || records > 30 {
		t.Errorf("deleting %d pending entries accessed %d records", res.Int, records)
	}
}

// A malformed or missing row is an error, and never a wrong reply.
func TestDamagedRows(t *testing.T) {
	full := &op.StreamInfo{Key: key, Full: true, Count: op.NoLimit}
	for name, damage := range map[string]func(s *stream, g *group){
		"group":                 func(s *stream, g *group) { s.groups.Put(groupsByName.name(g.name), g.number, []byte{1}) },
		"consumer":              func(s *stream, g *group) { s.groups.Put(g.rows(consumerByName).name([]byte("a")), 2, []byte{1}) },
		"name of a consumer":    func(s *stream, g *group) { s.groups.Delete(g.rows(consumerByNumber).number(2)) },
		"pending entry":         func(s *stream, g *group) { s.groups.Put(g.rows(pendingByID).id(id(1)), 2, []byte{1}) },
		"missing pending entry": func(s *stream, g *group) { s.groups.Delete(g.rows(pendingByID).id(id(1))) },
		"key without an ID":     func(s *stream, g *group) { s.groups.Put(g.rows(pendingByID), 2, encodeInts(1, 1)) },
		"ID of an entry":        func(s *stream, _ *group) { s.entries.Put([]byte{5}, 1, nil) },
		"state":                 func(s *stream, _ *group) { s.stored.SetState([]byte{1}) },
	} {
		v := withPending(t)
		v.edit(func(s *stream) { damage(s, s.group(groupName)) })
		if _, _, err := Run(v, full); !errors.Is(err, collection.ErrDamaged) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if tail, ok := TailOf([]byte("no stream")); ok {
		t.Errorf("a string has the tail %+v", tail)
	}
}

func TestForcedClaimIgnoresTheMinimumIdleTime(t *testing.T) {
	v := withPending(t)
	_, view := v.do(&op.GroupClaim{Key: key, Group: groupName, Consumer: []byte("c"), IDs: ids(1, 5), Force: true,
		MinIdle: math.MaxInt64, DeliveredAt: -1, Deliveries: -1})
	v.expect("claimed", "[5]", entryIDs(view.Entries))
}

// A deletion before the first entry is no gap.
func TestEntriesAddedUpToAnID(t *testing.T) {
	v := newView(t).fill(10)
	v.do(&op.StreamDelete{Key: key, IDs: ids(2)})
	v.do(&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByID, MinID: id(5)}})
	v.edit(func(s *stream) {
		v.expect("added", "4 5 -1 10 -1", s.addedUpTo(id(3)), s.addedUpTo(id(5)), s.addedUpTo(id(6)), s.addedUpTo(id(10)), s.addedUpTo(id(11)))
		v.expect("a gap", "false", s.mayHaveGapFrom(id(1)))
	})
}
