package sequencer

import (
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Skip returns the stored value of a sequence after n more values have been allocated one by one.
// exhausted reports that the sequence does not cycle and has no value left.
func Skip(rec mvcc.Record, n uint64) (value []byte, exhausted bool, err error) {
	seq, err := Decode(rec)
	if err != nil {
		return nil, false, err
	}
	s := state{seq}
	s.skip(n)
	_, more := s.next()
	return op.AppendSeq(nil, &s.SeqState), !more && !s.Cycle, nil
}

// Behind reports whether a sequence, after Skip of n values, would repeat values that an earlier
// state of the same name has allocated. That takes a reset in between, unless the earlier one cycles.
func Behind(rec mvcc.Record, n uint64, earlier *op.SeqState) (bool, error) {
	seq, err := Decode(rec)
	if err != nil || !earlier.Started || earlier.Cycle {
		return false, err
	}
	s := state{seq}
	if s.skipToEnd(n); !s.Started {
		return true, nil
	}
	return earlier.Step > 0 && s.Last < earlier.Last || earlier.Step < 0 && s.Last > earlier.Last, nil
}

// SkipAsFar returns s after a skip of as many values as a new sequence with the same settings has skipped.
// That sequence must have started by its skip alone.
func SkipAsFar(s, created op.SeqState) op.SeqState {
	result, c := state{s}, state{created}
	n := c.stepsLeft(c.Start) - c.stepsLeft(c.Last) + 1
	if ahead(c.Start, c.Last, c.Step) { // It has cycled.
		n += c.stepsLeft(c.origin()) + 1
	}
	result.skip(n)
	return result.SeqState
}

// skip allocates n values one by one, or all that are left.
func (s *state) skip(n uint64) {
	if n = s.skipToEnd(n); n > 0 && s.Cycle {
		if length := s.stepsLeft(s.origin()) + 1; length != 0 { // It overflows to 0 for all of int64.
			n = (n-1)%length + 1
		}
		s.Last, s.Started = s.origin()+int64(n-1)*s.Step, true
	}
}

// skipToEnd allocates up to n values without cycling, and returns how many remain.
func (s *state) skipToEnd(n uint64) (remaining uint64) {
	first, ok := s.next()
	if !ok || n == 0 {
		return n
	}
	steps := min(n-1, s.stepsLeft(first))
	s.Last, s.Started = first+int64(steps)*s.Step, true
	return n - 1 - steps
}
