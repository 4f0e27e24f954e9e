package streams

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

func TestIDsRiseWhenTheClockGoesBack(t *testing.T) {
	v := newView(t)
	var last op.StreamID
	for _, step := range []int64{0, 0, 7, -5000, 0, 1, 5000} {
		v.now = v.now.Add(step)
		_, view := v.do(addOp("x"))
		if !last.Less(view.ID) || view.ID.Milli != max(last.Milli, uint64(v.now.UnixMilli())) {
			t.Errorf("after %v and a step of %d ms the ID is %v", last, step, view.ID)
		}
		last = view.ID
		v.do(&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength}})
	}
	v.do(&op.StreamSetID{Key: key, ID: op.StreamID{Milli: last.Milli, Seq: math.MaxUint64}, EntriesAdded: -1})
	if _, view := v.do(addOp("x")); view.ID != (op.StreamID{Milli: last.Milli + 1}) {
		t.Errorf("after the last sequence number the ID is %v", view.ID)
	}
}

func TestKeysKeepTheOrderOfIDs(t *testing.T) {
	var keys []string
	parts := []uint64{0, 1, 255, 256, 65535, 1 << 40, math.MaxUint64}
	for _, milli := range parts {
		for _, seq := range parts {
			want := op.StreamID{Milli: milli, Seq: seq}
			keys = append(keys, string(entryKeys.id(want)))
			if got, ok := DecodeID(entryKeys.id(want)); !ok || got != want {
				t.Errorf("%v is decoded as %v", want, got)
			}
		}
	}
	if !slices.IsSorted(keys) {
		t.Errorf("the keys are not sorted: %x", keys)
	}
}

func TestTinyStreamIsOneRecord(t *testing.T) {
	v := newView(t).fill(5)
	v.do(readOp("worker", 5))
	if len(v.rows) != 1 {
		t.Errorf("the stream has %d records", len(v.rows))
	}
	if tail, ok := TailOf(v.rows[""].Value); !ok || tail.LastID != id(5) {
		t.Errorf("the tail is %+v, %v", tail, ok)
	}
}

func TestApproximateTrim(t *testing.T) {
	for _, c := range []struct {
		trim op.Trim
		want int
	}{
		{op.Trim{By: op.TrimByLength, MaxLen: 444, Limit: op.NoLimit}, 500},
		{op.Trim{By: op.TrimByLength, MaxLen: 400, Limit: op.NoLimit}, 400},
		{op.Trim{By: op.TrimByLength, Limit: op.NoLimit}, 0},
		{op.Trim{By: op.TrimByLength, Limit: 250}, 800},
		{op.Trim{By: op.TrimByLength, Limit: 99}, 1000},
		{op.Trim{By: op.TrimByID, MinID: id(200), Limit: op.NoLimit}, 900},
		{op.Trim{By: op.TrimByID, MinID: id(201), Limit: op.NoLimit}, 800},
	} {
		v := newView(t).fill(1000)
		c.trim.Approximate = true
		if v.do(&op.StreamTrim{Key: key, Trim: c.trim}); v.length() != c.want {
			t.Errorf("%+v leaves %d entries, want %d", c.trim, v.length(), c.want)
		}
	}
	v, large := newView(t), addOp(strings.Repeat("x", blockBytesMax))
	large.Trim = op.Trim{By: op.TrimByLength, MaxLen: 3, Approximate: true, Limit: op.NoLimit}
	for range 10 {
		v.do(large)
	}
	if v.length() != 3 || len(v.rows) != 4 {
		t.Errorf("%d large entries stay, in %d records", v.length(), len(v.rows))
	}
}

func (v *memView) idle() int64 {
	_, view := v.do(&op.ConsumerList{Key: key, Group: groupName})
	return view.Now - view.Groups[0].Consumers[0].SeenAt
}

// A consumer that polls rarely writes, and never appears idle until it stops.
func TestPollingRarelyWrites(t *testing.T) {
	longtest.SkipIfShort(t)
	const duration = 10 * seenAheadMax
	for _, interval := range []int64{20, 100, 5000} {
		v := newView(t).fill(0)
		v.writes = 0
		for range duration / interval {
			v.now = v.now.Add(interval)
			v.do(readOp("worker", 1))
			if idle := v.idle(); idle < 0 || idle >= seenResolution {
				t.Fatalf("polling every %d ms, the consumer is idle for %d ms after an attempt", interval, idle)
			}
		}
		if v.writes > 25 {
			t.Errorf("polling every %d ms for %d ms wrote %d versions", interval, duration, v.writes)
		}
		v.now = v.now.Add(seenAheadMax + 1000)
		if idle := v.idle(); idle < 1000 {
			t.Errorf("after polling every %d ms and stopping, the consumer is idle for %d ms", interval, idle)
		}
	}
}

// Any delivery ends the polling, and the first attempts after it have exact times.
func TestIdleTimeIsExactAfterADelivery(t *testing.T) {
	noAck, again := readOp("worker", 1), readOp("worker", 1)
	noAck.NoAck, again.History = true, true
	v := newView(t).fill(0)
	for _, delivery := range []*op.GroupRead{readOp("worker", 1), noAck, again} {
		for range 100 {
			v.now = v.now.Add(1000)
			v.do(readOp("worker", 0))
		}
		v.do(addOp("x"))
		v.do(delivery)
		for attempt := range 1 + exactPolls {
			v.now = v.now.Add(100)
			if idle := v.idle(); idle != 100 {
				t.Errorf("%d attempts after %+v, the consumer is idle for %d ms, want 100", attempt, delivery, idle)
			}
			v.do(readOp("worker", 0))
		}
	}
}

func TestIdleTimesNeedATimestamp(t *testing.T) {
	v := newView(t).fill(1)
	v.now = op.MaxTimestamp
	for _, o := range []op.Op{
		&op.GroupPending{Key: key, Group: groupName}, &op.ConsumerList{Key: key, Group: groupName}, &op.StreamInfo{Key: key, Full: true},
	} {
		if _, _, err := Run(v, o); !errors.Is(err, mvcc.ErrNeedsTime) {
			t.Errorf("%T returned %v", o, err)
		}
	}
}

// Only changes that can give a blocked consumer its reply change the delivery state.
func TestDeliveryState(t *testing.T) {
	v := newView(t).fill(1)
	for _, c := range []struct {
		o       op.Op
		changes bool
	}{
		{readOp("worker", 1), false},
		{&op.GroupAck{Key: key, Group: groupName, IDs: []op.StreamID{id(1)}}, false},
		{addOp("x"), true},
		{&op.GroupSetID{Key: key, Group: groupName}, true},
		{&op.GroupDestroy{Key: key, Group: groupName}, true},
	} {
		before, _ := TailOf(v.rows[""].Value)
		v.do(c.o)
		if after, _ := TailOf(v.rows[""].Value); (after.Delivery != before.Delivery) != c.changes {
			t.Errorf("%T changes the delivery state from %v to %v", c.o, before.Delivery, after.Delivery)
		}
	}
}

// Removals by rebuilding and by deleting rows leave the same other rows, and account for their size.
func TestLargeRemovals(t *testing.T) {
	const n = 6000
	for name, c := range map[string]struct {
		remove  []op.Op
		pending int64
	}{
		"a consumer":  {[]op.Op{&op.ConsumerDelete{Key: key, Group: groupName, Consumer: []byte("most")}}, 10},
		"the entries": {[]op.Op{&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength, MaxLen: 1}}}, n},
		"all consumers": {[]op.Op{
			&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength, MaxLen: 1}},
			&op.ConsumerDelete{Key: key, Group: groupName, Consumer: []byte("few")},
			&op.ConsumerDelete{Key: key, Group: groupName, Consumer: []byte("most")},
		}, 0},
	} {
		v := newView(t).fill(n)
		v.do(readOp("few", 10))
		v.do(readOp("most", n))
		for _, o := range c.remove {
			v.do(o)
		}
		_, view := v.do(&op.GroupSummary{Key: key, Group: groupName})
		owned := int64(0)
		for _, consumer := range view.Groups[0].Consumers {
			owned += consumer.PendingCount
		}
		if got := view.Groups[0].PendingCount; got != c.pending || owned != c.pending {
			t.Errorf("without %s, the group has %d pending entries and its consumers %d, want %d", name, got, owned, c.pending)
		}
		v.do(&op.GroupDestroy{Key: key, Group: groupName})
		v.do(&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength}})
		_, view = v.do(&op.StreamRange{Key: key})
		if size := collection.Size(op.TypeStream, v.rows[""].Value); size > 40 || view.ID != id(n) {
			t.Errorf("without %s, the emptied stream has %d bytes and the last ID %v", name, size, view.ID)
		}
	}
}

func TestLargeTrimWritesLittle(t *testing.T) {
	v := newView(t).fill(50_000)
	v.reads, v.writes = 0, 0
	v.do(&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByID, MinID: id(49_901)}})
	if records := v.reads + v.writes; records > 30 || v.length() != 100 {
		t.Errorf("the trim accessed %d records and left %d entries", records, v.length())
	}
}

func TestLargeRangeIsRefusedFromTheStoredSize(t *testing.T) {
	const n = 20
	v := newView(t).fill(0)
	for range n {
		v.do(addOp(strings.Repeat("x", 500_000)))
	}
	v.do(readOp("worker", 2))
	v.reads = 0
	if _, _, err := Run(v, &op.StreamRange{Key: key, Last: op.MaxStreamID, Count: n - 1}); !errors.Is(err, mvcc.ErrNoRoom) || v.reads > 1 {
		t.Errorf("a range of 9.5 MB returned %v after %d reads", err, v.reads)
	}
	if _, view := v.do(&op.StreamRange{Key: key, Last: op.MaxStreamID, Count: n - 4}); len(view.Entries) != n-4 {
		t.Errorf("a range of 8 MB has %d entries", len(view.Entries))
	}
}

// cost counts the records that an operation reads and writes, and the bytes that it writes.
type cost struct{ records, bytes float64 }

// costs returns the average cost of each operation, in a stream that has n pending entries and a
// consumer for every hundred of them.
func costs(t *testing.T, n int) map[string]cost {
	const rounds = 200
	v := newView(t).fill(n)
	v.inBulk(n/100, func(s *stream, i int) {
		g := s.group(groupName)
		g.findOrAddConsumer(fmt.Append(nil, "idle-", i))
		c, _ := g.findOrAddConsumer([]byte("worker"))
		c.read(readOp("worker", 100))
		g.save()
	})
	capped := addOp("a job of some bytes")
	capped.Trim = op.Trim{By: op.TrimByLength, MaxLen: int64(n), Approximate: true, Limit: 10_000}
	all := map[string]cost{}
	for i := range rounds {
		somewhere := id(n/2 + i*(n/2/rounds))
		for _, o := range []op.Op{
			capped, readOp("worker", 1),
			&op.GroupAck{Key: key, Group: groupName, IDs: []op.StreamID{somewhere}},
			&op.GroupPending{Key: key, Group: groupName, First: somewhere, Last: op.MaxStreamID, Count: 10},
			&op.GroupSummary{Key: key, Group: groupName},
			&op.GroupAutoClaim{Key: key, Group: groupName, Consumer: []byte("other"), First: somewhere, Count: 1},
			&op.GroupList{Key: key}, &op.StreamInfo{Key: key},
		} {
			v.reads, v.writes, v.writtenBytes = 0, 0, 0
			v.do(o)
			name := o.Kind().Info().Name
			all[name] = cost{all[name].records + float64(v.reads+v.writes)/rounds, all[name].bytes + float64(v.writtenBytes)/rounds}
		}
	}
	return all
}

// A thousand times the rows add two or three levels to each tree, and nothing else.
func TestCostAtAMillion(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	few := costs(t, 1000)
	for name, many := range costs(t, 1_000_000) {
		t.Logf("%s: %.1f at a thousand, %.1f at a million", name, few[name], many)
		if many.records > 3.5*few[name].records || many.bytes > 3.5*few[name].bytes {
			t.Errorf("%s costs more than 3.5 times as much at a million", name)
		}
	}
}
