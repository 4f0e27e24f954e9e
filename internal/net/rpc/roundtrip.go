package rpc

import (
	"sync"
	"time"
)

// roundTripWindow is the least time for which a sample counts. It counts for at most twice as long,
// unless no later call is made.
const roundTripWindow = time.Minute

// roundTrip tracks the shortest recent call to a node. Unlike an average, it reflects the distance to
// the node and not its load.
type roundTrip struct {
	mu                sync.Mutex
	since             time.Time // when the current window began
	current, previous time.Duration
}

func (r *roundTrip) observe(began time.Time, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.since.IsZero():
		r.since, r.current, r.previous = began, took, took
	case began.Sub(r.since) >= roundTripWindow:
		r.since, r.current, r.previous = began, took, r.current
	default:
		r.current = min(r.current, took)
	}
}

// RoundTrip returns the duration of the shortest recent call to a node, or 0 if there was none.
func (e *Endpoint) RoundTrip(node string) time.Duration {
	l, ok := e.links.Load(node)
	if !ok {
		return 0
	}
	r := &l.(*link).roundTrip
	r.mu.Lock()
	defer r.mu.Unlock()
	return min(r.current, r.previous)
}

// nearRoundTrip is the round trip below which a node is near.
const nearRoundTrip = time.Millisecond

// Near reports whether waiting for a node's response is cheap. A caller should then batch its
// requests behind the one in flight instead of overlapping them.
func (e *Endpoint) Near(node string) bool { return e.RoundTrip(node) < nearRoundTrip }
