package fsm

import (
	"reflect"
	"testing"

	"kahuna/internal/op"
	"kahuna/locks"
)

// clockedState returns a partition with a lock whose clock starts at a reading.
func clockedState(milli int64) *State {
	s := &State{Version: op.V2}
	s.Live[op.SpaceLock] = 1
	s.Leases.segments = []leaseSegment{{now: milli, origin: milli + 1}}
	return s
}

func (s *State) tick(term uint64, served int64) {
	s.advanceLeaseClock(&Entry{Version: op.V2, Term: term, ServedMilli: served})
}

// grant returns a function that reports the age of a lease that starts now, in any later state.
func (s *State) grant(name string) func(*State) int64 {
	h := locks.Hold{TTLMilli: 1 << 40, Started: s.Leases.stamp([]byte(name), 0)}
	return func(s *State) int64 { return h.TTLMilli - s.Leases.Remaining([]byte(name), &h) }
}

func TestLeaseClockCountsOnlyServedTime(t *testing.T) {
	s := clockedState(1e6)
	s.tick(2, 5000)
	age := s.grant("l")
	for _, step := range []struct {
		what string
		do   func()
		want int64 // A stamp is rounded up by 1 ms.
	}{
		{"a later entry", func() { s.tick(2, 6000) }, 999},
		{"an overtaken entry", func() { s.tick(2, 5500); s.tick(2, 6000) }, 999},
		{"a new leader", func() { s.tick(3, 200) }, 1199},
		{"a freeze", func() { s.Frozen.By = 9; s.tick(3, 9000); s.Frozen.By = 0; s.tick(3, 9100) }, 1299},
		{"an entry without ServedMilli", func() {
			s.advanceLeaseClock(&Entry{Term: 3, Batches: make([]RequestBatch, 1)})
			s.tick(3, 20_000)
			s.tick(3, 20_001)
		}, 1300},
	} {
		if step.do(); age(s) != step.want {
			t.Errorf("after %s the lease has run for %d ms, want %d", step.what, age(s), step.want)
		}
	}
	if again, err := decodeState(s.encode()); err != nil || age(&again) != age(s) {
		t.Errorf("decoded as %+v, %v", again.Leases, err)
	}
	s.Live[op.SpaceLock] = 0
	if s.tick(3, 30_000); len(s.Leases.segments) > 0 {
		t.Errorf("a partition without locks keeps %+v", s.Leases)
	}
}

func TestLeaseClockAcrossSplitAndMerge(t *testing.T) {
	low, high := "b", "a" // in slot order
	left := clockedState(1e6)
	ageLow, ageHigh := left.grant(low), left.grant(high)
	right := clockedState(1)
	right.Leases = left.Leases.split(at(high))
	left.tick(2, 101)
	right.tick(2, 7001)
	left.Leases.merge(&right.Leases, at(high))
	left.tick(2, 201)
	if a, b := ageLow(left), ageHigh(left); a != 200 || b != 7100 {
		t.Errorf("ages %d and %d, want 200 and 7100", a, b)
	}
	before := left.Leases
	again := left.Leases.split(at(high))
	if left.Leases.merge(&again, at(high)); !reflect.DeepEqual(left.Leases, before) {
		t.Errorf("%+v became %+v", before, left.Leases)
	}
}

// Beyond the limit, segments are joined. That may lengthen leases, and never shortens one.
func TestLeaseSegmentsAreBounded(t *testing.T) {
	var all LeaseClock
	reading := func(i int) int64 { return int64(1e6 + i*7919%1000) }
	for i := range 3 * leaseSegmentsMax {
		all.merge(&clockedState(reading(i)).Leases, op.Position{Slot: uint16(i)})
	}
	if len(all.segments) != leaseSegmentsMax {
		t.Errorf("%d segments", len(all.segments))
	}
	for i := range 3 * leaseSegmentsMax {
		if s := all.segments[all.find(op.Position{Slot: uint16(i)})]; s.now > reading(i) || s.origin <= reading(i) {
			t.Errorf("the clock of range %d went from %d to %+v", i, reading(i), s)
		}
	}
}

func TestLeaseClockRemaining(t *testing.T) {
	clock := LeaseClock{segments: []leaseSegment{{now: 1000, origin: 900}}}
	// A start of 0 is that of a lease from cluster version 1.
	for started, want := range map[int64]int64{0: 400, 1001: 500, 1000: 500, 501: 1, 500: 0, 1: 0} {
		hold := clock.Remaining(nil, &locks.Hold{TTLMilli: 500, Started: started})
		lease := clock.RemainingOf(nil, &op.LeaseState{TTLMilli: 300, SlackMilli: 200, Started: started})
		if hold != want || lease != want {
			t.Errorf("started at %d: a hold has %d ms left and a lease %d, want %d", started, hold, lease, want)
		}
	}
}

// A lease that began before the clock did has lost no time.
func TestLeaseClockStarts(t *testing.T) {
	var clock LeaseClock
	ts, h := op.Timestamp(1<<40), &locks.Hold{TTLMilli: 500}
	if got := clock.Remaining(nil, h); got != 500 {
		t.Errorf("%d ms left without a clock, want 500", got)
	}
	first := clock.stamp(nil, ts)
	if again := clock.stamp(nil, 2*ts); first != ts.UnixMilli()+1 || again != first {
		t.Errorf("stamps %d and %d, want %d", first, again, ts.UnixMilli()+1)
	}
	clock.segments[0].now += 11
	if got := clock.Remaining(nil, h); got != 490 {
		t.Errorf("%d ms left, want 490", got)
	}
}

func TestLeaseClockAdvance(t *testing.T) {
	const dropped = -1
	for _, c := range []struct {
		what        string
		change      func(*State, *Entry)
		now, served int64
	}{
		{"a lock", func(*State, *Entry) {}, 1030, 50},
		{"a new term", func(_ *State, e *Entry) { e.Term++ }, 1050, 50},
		{"a partition at version 1", func(s *State, _ *Entry) { s.Version = op.V1 }, 1000, 20},
		{"an empty entry of version 1", func(_ *State, e *Entry) { e.Version = op.V1 }, 1000, 20},
		{"operations of version 1", func(_ *State, e *Entry) { e.Version, e.Batches = op.V1, make([]RequestBatch, 1) }, 1000, servedUnknown},
		{"no lock", func(s *State, _ *Entry) { s.Live[op.SpaceLock] = 0 }, dropped, 50},
		{"no lock and no time", func(s *State, e *Entry) { s.Live[op.SpaceLock], e.ServedMilli = 0, 20 }, 1000, 20},
		{"an intent", func(s *State, _ *Entry) { s.Live[op.SpaceLock], s.Intents = 0, 1 }, 1030, 50},
		{"uncounted locks", func(s *State, _ *Entry) { s.Live[op.SpaceLock], s.Uncounted = 0, true }, 1030, 50},
		{"a lease", func(s *State, _ *Entry) { s.Live[op.SpaceLock], s.Leases.permanent = 0, true }, 1030, 50},
	} {
		s, e := clockedState(1000), &Entry{Version: op.V2, Term: 2, ServedMilli: 50}
		s.Leases.term, s.Leases.served = 2, 20
		shared := s.Leases.segments
		c.change(s, e)
		s.advanceLeaseClock(e)
		now := int64(dropped)
		if len(s.Leases.segments) > 0 {
			now = s.Leases.segments[0].now
		}
		if now != c.now || s.Leases.served != c.served || shared[0].now != 1000 {
			t.Errorf("%s: %+v, want reading %d and served %d; earlier states read %d", c.what, s.Leases, c.now, c.served, shared[0].now)
		}
	}
}

func TestLeaseClockMergesWithEmptyClock(t *testing.T) {
	var none LeaseClock
	if right := none.split(at("a")); !reflect.DeepEqual(right, none) {
		t.Errorf("an empty clock split off %+v", right)
	}
	want := clockedState(1000).Leases
	want.permanent = true
	left, right := want, none
	left.merge(&none, at("a"))
	right.merge(&want, at("a"))
	half := want
	for what, got := range map[string]LeaseClock{"left": left, "right": right, "split": half.split(at("a"))} {
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", what, got, want)
		}
	}
}

// Long bounds also make segments join. Of equally close pairs, every replica joins the first.
func TestLeaseClockJoinsClosestSegments(t *testing.T) {
	for _, c := range []struct{ readings, want []int64 }{
		{[]int64{100, 500, 200}, []int64{100, 500, 200}},
		{[]int64{100, 110, 500, 200}, []int64{100, 500, 200}},
		{[]int64{500, 100, 900, 890}, []int64{500, 100, 890}},
		{[]int64{100, 500, 510, 520}, []int64{100, 500, 520}},
	} {
		var all LeaseClock
		for i, now := range c.readings {
			all.merge(&clockedState(now).Leases, op.Position{Slot: uint16(i), Name: make([]byte, leaseSegmentBytesMax/2)})
		}
		var got []int64
		for _, s := range all.segments {
			got = append(got, s.now)
		}
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%v became %v, want %v", c.readings, got, c.want)
		}
	}
}
