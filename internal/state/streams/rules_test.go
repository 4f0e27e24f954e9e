package streams

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"kahuna/internal/op"
)

func ids(millis ...int) (all []op.StreamID) {
	for _, milli := range millis {
		all = append(all, id(milli))
	}
	return all
}

func entryIDs(entries []op.StreamEntry) (millis []uint64) {
	for _, e := range entries {
		millis = append(millis, e.ID.Milli)
	}
	return millis
}

// expect compares the printed values, separated by spaces, with want.
func (v *memView) expect(what any, want string, values ...any) {
	v.t.Helper()
	if got := strings.TrimSpace(fmt.Sprintln(values...)); got != want {
		v.t.Errorf("%+v: got %q, want %q", what, got, want)
	}
}

// status runs an operation that may be refused.
func (v *memView) status(o op.Op) op.Status {
	v.t.Helper()
	v.now++
	res, _, err := Run(v, o)
	if err != nil {
		v.t.Fatalf("%T returned %v", o, err)
	}
	return res.Status
}

// describePending returns each entry as ID:consumer:deliveries:idle time.
func (v *memView) describePending(list []op.PendingEntry) (all []string) {
	for _, p := range list {
		all = append(all, fmt.Sprintf("%d:%s:%d:%d", p.ID.Milli, p.Consumer, p.Deliveries, v.now.UnixMilli()-p.DeliveredAt))
	}
	return all
}

func (v *memView) allPending() []string {
	_, view := v.do(&op.GroupPending{Key: key, Group: groupName, Last: op.MaxStreamID, Count: op.NoLimit})
	return v.describePending(view.Pending)
}

// withPending returns a stream with the entries 1 to 6. Consumer a got 1 and 2 150 ms ago, and b got
// 3 and 4 50 ms ago.
func withPending(t *testing.T) *memView {
	v := newView(t).fill(6)
	v.do(readOp("a", 2))
	v.now = v.now.Add(100)
	v.do(readOp("b", 2))
	v.now = v.now.Add(50)
	return v
}

func TestChosenIDs(t *testing.T) {
	v := newView(t).fill(5)
	for _, step := range []struct {
		mode op.IDMode
		id   op.StreamID
		want op.Status
		last string
	}{
		{op.ExplicitID, id(5), op.IDTooLow, "5-0"},
		{op.GenerateSeq, id(4), op.IDTooLow, "5-0"},
		{op.GenerateSeq, id(5), op.OK, "5-1"},
		{op.GenerateSeq, id(6), op.OK, "6-0"},
		{op.ExplicitID, op.StreamID{Milli: 6, Seq: math.MaxUint64}, op.OK, "6-18446744073709551615"},
		{op.GenerateSeq, id(6), op.IDTooLow, "6-18446744073709551615"},
	} {
		o := addOp("x")
		o.Mode, o.ID = step.mode, step.id
		status := v.status(o)
		_, view := v.do(&op.StreamRange{Key: key})
		v.expect(step, fmt.Sprint(step.want, " ", step.last), status, view.ID)
	}
}

func TestAddReportsItsTrim(t *testing.T) {
	for _, c := range []struct {
		trim op.Trim
		want string
	}{
		{op.Trim{By: op.TrimByLength, MaxLen: 4}, "4 false"},
		{op.Trim{By: op.TrimByLength, MaxLen: 3}, "3 true"},
		{op.Trim{By: op.TrimNothing, MinID: id(3)}, "4 false"},
	} {
		v, o := newView(t).fill(3), addOp("x")
		o.Trim = c.trim
		res, _ := v.do(o)
		v.expect(c.trim, c.want, v.length(), op.ExtraEvent(o, &res).Name == "xtrim")
	}
}

func TestRangeBounds(t *testing.T) {
	v := newView(t).fill(9)
	for want, o := range map[string]op.StreamRange{
		"[3 4 5]": {First: id(3), Last: id(5), Count: 4},
		"[3 4]":   {First: id(3), Last: id(5), Count: 2},
		"[5 4]":   {First: id(3), Last: id(5), Count: 2, Reverse: true},
		"[9]":     {First: id(9), Last: op.MaxStreamID, Count: 2},
		"[]":      {First: id(5), Last: id(3), Count: 2},
	} {
		o.Key = key
		_, view := v.do(&o)
		v.expect(o, want, entryIDs(view.Entries))
	}
}

func TestBlockTakesEntriesUpToItsSize(t *testing.T) {
	const overhead = 5 // of an entry with the field f and a value of 128 bytes or more
	for extra, blocks := range []int{1, 2} {
		v := newView(t)
		v.do(addOp(strings.Repeat("x", blockBytesMax/2-overhead)))
		v.do(addOp(strings.Repeat("x", blockBytesMax/2-overhead+extra)))
		_, view := v.do(&op.StreamInfo{Key: key})
		v.expect(extra, fmt.Sprint(blocks), view.Info.Blocks)
	}
}

func TestStreamCounters(t *testing.T) {
	v := newView(t).fill(2*blockEntriesMax + 2)
	for _, step := range []struct {
		change op.Op
		want   string // the first and the last entry, and the counters
	}{
		{&op.StreamDelete{Key: key, IDs: ids(7, 5, 999)}, "[1 202] {1-0 7-0 202 3 1}"},
		{&op.StreamDelete{Key: key, IDs: ids(1)}, "[2 202] {2-0 7-0 202 3 1}"},
		{&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByLength, MaxLen: 3}}, "[200 202] {200-0 7-0 202 2 1}"},
		{&op.StreamSetID{Key: key, ID: id(202), EntriesAdded: -1}, "[200 202] {200-0 7-0 202 2 1}"},
		{&op.StreamSetID{Key: key, ID: id(300), EntriesAdded: 3, MaxDeleted: id(9)}, "[200 202] {200-0 9-0 3 2 1}"},
		{&op.StreamDelete{Key: key, IDs: ids(200, 201, 202)}, "[] {0-0 202-0 3 0 1}"},
		{&op.StreamSetID{Key: key, ID: id(202)}, "[] {0-0 202-0 0 0 1}"},
	} {
		v.do(step.change)
		_, view := v.do(&op.StreamInfo{Key: key})
		v.expect(step.change, step.want, entryIDs(view.Entries), *view.Info)
	}
}

func TestSetIDIsRefused(t *testing.T) {
	v := newView(t).fill(5)
	v.do(&op.StreamDelete{Key: key, IDs: ids(2)})
	for _, c := range []struct {
		last, added int
		want        op.Status
	}{{1, -1, op.IDBelowDeleted}, {4, -1, op.IDTooLow}, {5, 3, op.OutOfBounds}, {5, 0, op.OutOfBounds}, {5, 4, op.OK}} {
		if got := v.status(&op.StreamSetID{Key: key, ID: id(c.last), EntriesAdded: int64(c.added)}); got != c.want {
			t.Errorf("%+v: status %d", c, got)
		}
	}
}

func TestGroupRead(t *testing.T) {
	v := withPending(t)
	res, _ := v.do(&op.GroupProbe{Key: key, Group: groupName})
	v.expect("undelivered", "2", res.Int)
	res, view := v.do(readOp("b", 1))
	v.expect("a read", "[5] 1", entryIDs(view.Entries), res.Int)

	again := readOp("b", 1)
	again.History, again.After = true, id(3)
	_, view = v.do(again)
	v.expect(again, "[4]", entryIDs(view.Entries))
	again.Consumer, again.After, again.Count = []byte("a"), id(0), 9
	v.do(&op.StreamDelete{Key: key, IDs: ids(1)})
	_, view = v.do(again)
	v.expect(again, "[1 2] [1:a:1:150 2:a:2:0 3:b:1:50 4:b:2:0 5:b:1:0]", entryIDs(view.Entries), v.allPending())

	res, _ = v.do(&op.GroupAck{Key: key, Group: groupName, IDs: ids(1, 4, 4, 6)})
	v.expect("acknowledged", "2 [2:a:2:0 3:b:1:50 5:b:1:0]", res.Int, v.allPending())
	res, _ = v.do(&op.ConsumerDelete{Key: key, Group: groupName, Consumer: []byte("b")})
	v.expect("without b", "2 [2:a:2:0]", res.Int, v.allPending())
}

func TestClaim(t *testing.T) {
	now := withPending(t).now.UnixMilli()
	for _, c := range []struct {
		change func(*op.GroupClaim)
		want   string // the claimed and the pending entries
	}{
		{func(*op.GroupClaim) {}, "[1] [1:c:2:0 3:b:1:50]"},
		{func(o *op.GroupClaim) { o.MinIdle = 151 }, "[] [1:a:1:150 3:b:1:50]"},
		{func(o *op.GroupClaim) { o.MinIdle, o.JustID = 0, true }, "[1 3] [1:c:1:0 3:c:1:0]"},
		{func(o *op.GroupClaim) { o.Force = true }, "[1 5] [1:c:2:0 3:b:1:50 5:c:2:0]"},
		{func(o *op.GroupClaim) { o.Deliveries, o.Idle = 0, 7 }, "[1] [1:c:0:7 3:b:1:50]"},
		{func(o *op.GroupClaim) { o.Idle = now + 1 }, "[1] [1:c:2:0 3:b:1:50]"},
		{func(o *op.GroupClaim) { o.DeliveredAt = now + 1 }, "[1] [1:c:2:0 3:b:1:50]"},
		{func(o *op.GroupClaim) { o.DeliveredAt = 0 }, fmt.Sprintf("[1] [1:c:2:%d 3:b:1:50]", now)},
	} {
		v := withPending(t)
		v.do(&op.StreamDelete{Key: key, IDs: ids(2)})
		v.do(&op.GroupAck{Key: key, Group: groupName, IDs: ids(4)})
		o := &op.GroupClaim{Key: key, Group: groupName, Consumer: []byte("c"), IDs: ids(1, 2, 3, 5, 9),
			MinIdle: 150, DeliveredAt: -1, Deliveries: -1}
		c.change(o)
		_, view := v.do(o)
		v.expect(o, c.want, entryIDs(view.Entries), v.allPending())
	}
}

func TestAutoClaim(t *testing.T) {
	for want, o := range map[string]op.GroupAutoClaim{
		"[1] [2-0] 0-0 [1:c:2:0 3:b:1:50 4:b:1:50]":         {MinIdle: 51, Count: 9},
		"[3] [2-0] 4-0 [1:a:1:150 3:c:1:0 4:b:1:50]":        {MinIdle: 50, Count: 2, First: id(2), JustID: true},
		"[4] [] 0-0 [1:a:1:150 2:a:1:150 3:b:1:50 4:c:2:0]": {Count: 1, First: id(4)},
	} {
		v := withPending(t)
		v.do(&op.StreamDelete{Key: key, IDs: ids(2)})
		o.Key, o.Group, o.Consumer = key, groupName, []byte("c")
		_, view := v.do(&o)
		v.expect(o, want, entryIDs(view.Entries), view.Deleted, view.ID, v.allPending())
	}
	v := newView(t).fill(3 * attemptsPerClaim)
	v.do(readOp("a", 3*attemptsPerClaim))
	_, view := v.do(&op.GroupAutoClaim{Key: key, Group: groupName, Consumer: []byte("c"), MinIdle: 1, Count: 2})
	v.expect("nothing is idle", "[] 21-0", entryIDs(view.Entries), view.ID)
}

func TestPendingFilters(t *testing.T) {
	v := withPending(t)
	v.do(&op.GroupClaim{Key: key, Group: groupName, Consumer: []byte("b"), IDs: ids(1), DeliveredAt: -1, Deliveries: -1})
	for want, o := range map[string]op.GroupPending{
		"[2:a:1:150 3:b:1:50]": {MinIdle: 50, Count: 2},
		"[2:a:1:150]":          {OfConsumer: true, Consumer: []byte("a"), Count: 9},
		"[1:b:2:0 3:b:1:50]":   {OfConsumer: true, Consumer: []byte("b"), Count: 2},
		"[4:b:1:50]":           {First: id(4), Count: 9},
		"[]":                   {OfConsumer: true, Consumer: []byte("missing"), Count: 9},
	} {
		o.Key, o.Group, o.Last = key, groupName, op.MaxStreamID
		_, view := v.do(&o)
		v.expect(o, want, v.describePending(view.Pending))
	}
	_, view := v.do(&op.GroupSummary{Key: key, Group: groupName})
	v.expect("the summary", "[1:b:2:0 4:b:1:50]", v.describePending(view.Groups[0].Pending))

	_, view = v.do(&op.StreamInfo{Key: key, Full: true, Count: 2})
	g := view.Groups[0]
	a, b := g.Consumers[0], g.Consumers[1]
	v.expect("the group", "4 2 [1:b:2:0 2:a:1:150]", g.PendingCount, g.ConsumerCount, v.describePending(g.Pending))
	v.expect("consumer a", "1 [2:a:1:150]", a.PendingCount, v.describePending(a.Pending))
	v.expect("consumer b", "3 [1:b:2:0 3:b:1:50]", b.PendingCount, v.describePending(b.Pending))
}

func TestLag(t *testing.T) {
	const unknown = op.UnknownCount
	for _, c := range []struct {
		first, deleted int // of the entries 1 to 10
		position       int
		entriesRead    int64
		count          int // of the read that follows
		want           string
	}{
		{1, 0, 0, 0, 0, "0 10"},
		{1, 0, 0, 0, 3, "3 7"},
		{1, 0, 1, unknown, 0, "-1 9"},
		{1, 0, 5, unknown, 1, "-1 unknown"},
		{1, 0, 5, unknown, 5, "10 0"},
		{1, 7, 5, 5, 0, "5 unknown"},
		{1, 7, 5, 5, 1, "-1 unknown"},
		{1, 3, 5, 5, 1, "6 4"},
		{5, 0, 2, 2, 0, "2 6"},
		{5, 0, 2, 2, 1, "5 5"},
		{5, 0, 2, unknown, 0, "-1 6"},
		{5, 7, 2, 2, 0, "2 unknown"},
		{11, 0, 2, 2, 0, "2 0"},
		{1, 0, 12, unknown, 0, "-1 unknown"},
		{5, 0, 5, unknown, 0, "-1 5"},
		{1, 1, 0, unknown, 2, "3 7"},
		{1, 1, 2, unknown, 0, "-1 8"},
	} {
		v := newView(t).fill(10)
		v.do(&op.StreamTrim{Key: key, Trim: op.Trim{By: op.TrimByID, MinID: id(c.first)}})
		v.do(&op.StreamDelete{Key: key, IDs: ids(c.deleted)})
		v.do(&op.GroupSetID{Key: key, Group: groupName, ID: id(c.position), EntriesRead: c.entriesRead})
		v.do(readOp("a", c.count))
		_, view := v.do(&op.GroupList{Key: key})
		g, lag := view.Groups[0], any("unknown")
		if g.HasLag {
			lag = g.Lag
		}
		v.expect(c, c.want, g.EntriesRead, lag)
	}
}

func TestChangesSignalBlockedConsumers(t *testing.T) {
	v, other := newView(t).fill(3), []byte("other")
	v.do(&op.GroupCreate{Key: key, Group: other})
	for i, o := range []op.Op{
		&op.StreamSetID{Key: key, ID: id(3), EntriesAdded: -1},
		&op.GroupSetID{Key: key, Group: groupName},
		&op.GroupDestroy{Key: key, Group: other},
		addOp("x"),
	} {
		v.do(o)
		_, view := v.do(&op.GroupProbe{Key: key, Group: groupName})
		v.expect(o, fmt.Sprint(4+i), view.Delivery.Signals)
	}
}

func TestDeleteCountsExistingEntries(t *testing.T) {
	v := newView(t).fill(3)
	res, _ := v.do(&op.StreamDelete{Key: key, IDs: ids(1, 3, 3, 9)})
	v.expect("deleted and left", "2 1", res.Int, v.length())
}

func TestPollingConsumerStoresLaterTimes(t *testing.T) {
	v := newView(t).fill(0)
	v.do(readOp("a", 1))
	var ahead []int64
	var polls int64
	for range 13 {
		v.now = v.now.Add(2 * seenAheadMax)
		v.do(readOp("a", 1))
		v.inBulk(1, func(s *stream, _ int) {
			c := s.group(groupName).consumer([]byte("a"))
			ahead, polls = append(ahead, c.seenAt-s.now), c.polls
		})
	}
	v.expect("milliseconds ahead, and polls", "[0 0 0 0 250 500 1000 2000 4000 8000 16000 30000 30000] 11", ahead, polls)
}

func TestPendingStopsAtItsCount(t *testing.T) {
	const entries = 5000
	v := newView(t).fill(entries)
	v.do(readOp("a", entries))
	reads := func(count int64) int {
		v.reads = 0
		v.do(&op.GroupPending{Key: key, Group: groupName, Last: op.MaxStreamID, Count: count})
		return v.reads
	}
	if one, all := reads(1), reads(entries); 2*one > all {
		t.Errorf("one pending entry took %d reads, and all took %d", one, all)
	}
}
