package sequencer

import "kahuna/internal/op"

// state implements the arithmetic of a sequence. Distances are unsigned, because the range of int64
// is 2^64 - 1 wide and |MinInt64| is 2^63.
type state struct{ op.SeqState }

// newState returns the state of a new sequence whose first skip values count as allocated.
func newState(settings op.SeqSettings, created op.Timestamp, skip uint64) state {
	s := state{op.SeqState{SeqSettings: settings, Created: created}}
	s.skip(skip)
	return s
}

// allocate takes a run of count values, at least 1. If no such run exists, it returns false and
// changes nothing.
//
// A cycling sequence restarts at Min (Max for a negative Step) if the run does not fit before the
// end. A run never wraps, so a cycle may skip up to count-1 values. Allocation then fails only if
// the run is longer than a whole cycle.
func (s *state) allocate(count uint32) (first, last int64, ok bool) {
	steps := uint64(count) - 1
	first, ok = s.next()
	if !ok || s.stepsLeft(first) < steps {
		if first = s.origin(); !s.Cycle || s.stepsLeft(first) < steps {
			return 0, 0, false
		}
	}
	last = first + int64(steps)*s.Step // in bounds, so correct even if the product overflows
	s.Last, s.Started = last, true
	return first, last, true
}

// next returns the value after the last one, or false if that is out of bounds.
func (s *state) next() (int64, bool) {
	if !s.Started {
		return s.Start, true
	}
	return s.Last + s.Step, s.nextInBounds(s.Last)
}

// origin returns the first value of a cycle.
func (s *state) origin() int64 {
	if s.Step > 0 {
		return s.Min
	}
	return s.Max
}

// stepsLeft returns the number of steps from a value within the bounds to the end.
func (s *state) stepsLeft(from int64) uint64 {
	if s.Step > 0 {
		return (uint64(s.Max) - uint64(from)) / uint64(s.Step)
	}
	return (uint64(from) - uint64(s.Min)) / -uint64(s.Step)
}

// validLast reports whether value can be Last: it or its successor is within the bounds.
func (s *state) validLast(value int64) bool { return s.inBounds(value) || s.nextInBounds(value) }

// containsPositionOf reports whether the bounds contain the last value of an earlier state or, if that has
// none, its first. Set may have put the last value just before the bounds. Its successor then suffices.
func (s *state) containsPositionOf(was *state) bool {
	switch {
	case !was.Started:
		return s.inBounds(was.Start)
	case was.inBounds(was.Last):
		return s.inBounds(was.Last)
	}
	return s.validLast(was.Last)
}

func (s *state) inBounds(value int64) bool { return s.Min <= value && value <= s.Max }

func (s *state) nextInBounds(value int64) bool {
	next, ok := add(value, s.Step)
	return ok && s.inBounds(next)
}

// behind reports whether setting the sequence to value would move it backwards.
func (s *state) behind(value int64) bool {
	if s.Started {
		return ahead(s.Last, value, s.Step)
	}
	next, ok := add(value, s.Step)
	return ok && ahead(s.Start, next, s.Step)
}

// ahead reports whether a is beyond b in the direction of step.
func ahead(a, b, step int64) bool {
	if step > 0 {
		return a > b
	}
	return a < b
}

// add returns a+b, or false on overflow.
func add(a, b int64) (int64, bool) {
	sum := a + b
	return sum, (sum > a) == (b > 0)
}
