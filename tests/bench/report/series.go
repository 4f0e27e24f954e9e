package report

import "slices"

// Summary describes the rates of a sustained run, in operations per second.
type Summary struct {
	Mean    float64
	Slowest float64
}

// Summarize summarizes the operations of each second.
func Summarize(series []uint64) (s Summary) {
	if len(series) == 0 {
		return s
	}
	for _, n := range series {
		s.Mean += float64(n)
	}
	s.Mean /= float64(len(series))
	s.Slowest = float64(slices.Min(series))
	return s
}
