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

func (s *State) tick(term uint64, tenure int64) {
	s.advanceLeaseClock(&Entry{Version: op.V2, Term: term, TenureMilli: tenure})
}

// grant returns a function that reports the age of a lease that starts now, in any later state.
func (s *State) grant(name string) func(*State) int64 {
	h := locks.Hold{Hold: op.Hold{TTLMilli: 1 << 40}, Started: s.Leases.stamp([]byte(name), 0)}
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
		{"an entry without a tenure", func() {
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
