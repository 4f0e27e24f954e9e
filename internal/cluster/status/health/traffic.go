package health

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// A node keeps one Sample for each SampleInterval of the last TrafficWindow.
const (
	SampleInterval = 2 * time.Second
	TrafficWindow  = 5 * time.Minute
)

// Traffic counts a node's client commands during some interval.
type Traffic struct {
	Commands, Errors   int64
	P50Micro, P99Micro int64
}

// trafficLog holds the node's samples, oldest first.
type trafficLog struct {
	samples []Sample
	last    time.Time // when the current interval began
}

// add ends the current interval. Sample times are multiples of SampleInterval, so that the samples
// of different nodes can be combined.
func (l *trafficLog) add(t Traffic, now time.Time) {
	seconds, first := now.Sub(l.last).Seconds(), l.last.IsZero()
	l.last = now
	if first || seconds <= 0 {
		return
	}
	at := now.Round(SampleInterval).UnixMilli()
	// The second condition applies after the clock was set back.
	l.samples = slices.DeleteFunc(l.samples, func(s Sample) bool { return s.Time <= at-TrafficWindow.Milliseconds() || s.Time >= at })
	l.samples = append(l.samples, Sample{
		Time: at, CommandsPerSec: float64(t.Commands) / seconds, ErrorsPerSec: float64(t.Errors) / seconds,
		P50Micro: t.P50Micro, P99Micro: t.P99Micro,
	})
}

// combine merges the samples of several nodes up to a time. Later samples are dropped, because some
// nodes may not have taken them yet.
func combine(nodes [][]Sample, until int64) []Sample {
	byTime := map[int64]Sample{}
	for _, samples := range nodes {
		for _, s := range samples {
			if s.Time > until || s.Time <= until-TrafficWindow.Milliseconds() {
				continue
			}
			sum := byTime[s.Time]
			byTime[s.Time] = Sample{
				Time: s.Time, CommandsPerSec: sum.CommandsPerSec + s.CommandsPerSec, ErrorsPerSec: sum.ErrorsPerSec + s.ErrorsPerSec,
				P50Micro: max(sum.P50Micro, s.P50Micro), P99Micro: max(sum.P99Micro, s.P99Micro),
			}
		}
	}
	return slices.SortedFunc(maps.Values(byTime), func(a, b Sample) int { return cmp.Compare(a.Time, b.Time) })
}
