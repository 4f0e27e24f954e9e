package raftgroup

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// errStalled means that the leader sends nothing because a write to its own log hangs.
var errStalled = errors.New("a write to the local log has stalled; check the disk")

// stallLimit is the number of heartbeat timeouts that one log write may take before the leader
// stops sending. It is well above the latency of a busy disk, so that a slow disk keeps its
// leaders.
const stallLimit = 3

// stall measures how long the current log write has been in flight. A hashicorp/raft leader with a
// hung disk keeps sending heartbeats (hashicorp/raft#503, #683), so no follower campaigns and the
// group accepts no writes. Withholding the heartbeats is safe, because it is equivalent to a
// network partition. When the disk recovers, the old leader learns the new term or continues.
//
// If several writes are queued, each is timed from the end of the previous one.
type stall struct {
	start time.Time
	// since is 1 plus the nanoseconds from start to the beginning of the current write, or 0 if
	// there is none.
	since atomic.Int64

	mu       sync.Mutex
	inFlight int
}

func (s *stall) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight++; s.inFlight == 1 {
		s.since.Store(s.now())
	}
}

func (s *stall) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight--; s.inFlight == 0 {
		s.since.Store(0)
		return
	}
	s.since.Store(s.now())
}

func (s *stall) now() int64 { return int64(time.Since(s.start)) + 1 }

func (s *stall) exceeds(limit time.Duration) bool {
	since := s.since.Load()
	return since != 0 && s.now()-since > int64(limit)
}
