package sequencer

import (
	"math"

	"kahuna/internal/op"
)

// Options holds the settings that a SEQCREATE specifies. A nil field selects the default.
type Options struct {
	Start, Step, Min, Max *int64
	Cycle                 bool
}

// Settings applies the defaults. Step is 1. Start is the value nearest to 1 within the given
// bounds. The bound that the sequence moves away from, where a cycle restarts, is Start; the other
// is the limit of int64. The result may be invalid.
func (a Options) Settings() op.SeqSettings {
	s := op.SeqSettings{Step: or(a.Step, 1), Cycle: a.Cycle}
	s.Start = or(a.Start, min(max(1, or(a.Min, math.MinInt64)), or(a.Max, math.MaxInt64)))
	if s.Step > 0 {
		s.Min, s.Max = or(a.Min, s.Start), or(a.Max, math.MaxInt64)
	} else {
		s.Min, s.Max = or(a.Min, math.MinInt64), or(a.Max, s.Start)
	}
	return s
}

// Valid reports whether Step is not zero and Start is within the bounds.
func Valid(s op.SeqSettings) bool { return s.Step != 0 && s.Min <= s.Start && s.Start <= s.Max }

func or[T any](p *T, otherwise T) T {
	if p != nil {
		return *p
	}
	return otherwise
}
