package report

import "slices"

// Summary describes the rates of a sustained run, in operations per second.
type Summary struct {
	Seconds   int
	Mean      float64
	Slowest   float64
	SlowestAt int // the slowest second, counted from 1
	BelowHalf int // the number of seconds below half the mean
}

// Summarize summarizes the operations of each second.
func Summarize(series []uint64) (s Summary) {
	if len(series) == 0 {
		return s
	}
	for _, n := range series {
		s.Mean += float64(n)
	}
	s.Seconds = len(series)
	s.Mean /= float64(s.Seconds)
	slowest := slices.Min(series)
	s.Slowest, s.SlowestAt = float64(slowest), slices.Index(series, slowest)+1
	for _, n := range series {
		if float64(n) < s.Mean/2 {
			s.BelowHalf++
		}
	}
	return s
}
