// Package stats records what the clients of one node do: per-command counters and latency
// histograms, error counts, each user's usage, the slow log and the MONITOR feed. It redacts secrets
// from every command line that it stores or shows.
package stats

import "sync/atomic"

// Stats holds the statistics of one node. It is safe for concurrent use, except for Register.
type Stats struct {
	Errors   Errors
	SlowLog  SlowLog
	Monitors Monitors
	Users    Users
	Clients  Clients
	// Hits and Misses count the keys that read commands have and have not found.
	Hits, Misses atomic.Int64
	// Expired counts the expired keys that were deleted or replaced in the partitions led here.
	Expired atomic.Int64
	// LatencyTracking is the setting latency-tracking.
	LatencyTracking atomic.Bool

	routing     atomic.Bool
	percentiles atomic.Pointer[[]float64]
	counters    []*Counter
}

// New returns empty statistics with the default settings of Redis.
func New() *Stats {
	s := &Stats{}
	s.SlowLog.Threshold.Store(10_000)
	s.SlowLog.SetMaxLen(128)
	s.LatencyTracking.Store(true)
	s.SetPercentiles([]float64{50, 99, 99.9})
	return s
}

// NoteRouting records a request of a client that sends its commands to the leaders of their keys.
func (s *Stats) NoteRouting() {
	if !s.routing.Load() { // Most calls then leave the cache line shared.
		s.routing.Store(true)
	}
}

// TakeRouting reports whether NoteRouting was called since the previous call.
func (s *Stats) TakeRouting() bool { return s.routing.Swap(false) }

// Register returns a new counter for the named command. Call it before s is shared.
func (s *Stats) Register(name string) *Counter {
	c := &Counter{name: name}
	s.counters = append(s.counters, c)
	return c
}

// Commands returns the statistics of every command that was called or rejected, in the order of
// registration.
func (s *Stats) Commands() (all []Command) {
	for _, c := range s.counters {
		if c.calls.Load()+c.rejected.Load() > 0 {
			all = append(all, c.snapshot())
		}
	}
	return all
}

// Reset zeroes the command, error and key counters. It keeps the slow log and the users' usage.
func (s *Stats) Reset() {
	s.Errors.reset()
	s.Hits.Store(0)
	s.Misses.Store(0)
	s.Expired.Store(0)
	for _, c := range s.counters {
		c.reset()
	}
}

// Percentiles returns the percentiles that INFO latencystats reports.
func (s *Stats) Percentiles() []float64 { return *s.percentiles.Load() }

// SetPercentiles sets the percentiles that INFO latencystats reports.
func (s *Stats) SetPercentiles(p []float64) { s.percentiles.Store(&p) }
