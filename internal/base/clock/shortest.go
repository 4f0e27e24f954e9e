package clock

import (
	"sync"
	"time"
)

// ShortestWindow is the least time for which a sample of Shortest counts. It counts for at most twice as long,
// unless there is no later one.
const ShortestWindow = time.Minute

// Shortest tracks the shortest recent duration of an operation. Unlike an average, it reflects the network or
// the disk, and not the load. It is safe for concurrent use.
type Shortest struct {
	mu                sync.Mutex
	since             time.Time // when the current window began
	current, previous time.Duration
}

// Observe adds a sample.
func (s *Shortest) Observe(began time.Time, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.since.IsZero():
		s.since, s.current, s.previous = began, took, took
	case began.Sub(s.since) >= ShortestWindow:
		s.since, s.current, s.previous = began, took, s.current
	default:
		s.current = min(s.current, took)
	}
}

// Get returns the duration, or 0 before the first sample.
func (s *Shortest) Get() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(s.current, s.previous)
}
