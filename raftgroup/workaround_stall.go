package raftgroup

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// errStalled says that a leader keeps quiet because its own log takes nothing.
var errStalled = errors.New("a write to the local log has stalled; check the disk")

// stallLimit is after how many heartbeat timeouts of one write to the log a leader falls silent. It is above what a busy disk takes: one
// that is slow, and not hung, is to keep its leaders.
const stallLimit = 3

// stall knows for how long a write to the log has been under way. A leader whose disk hangs goes on to send heartbeats (hashicorp/raft#503,
// #683): nobody stands for election, and its partition takes nothing until the disk is back. Not to send them is as if the network were
// cut, so it endangers nothing; when the disk is back, the old leader learns of the new term, or goes on.
//
// Of several writes that are under way one after the other, each has the time from when the one before has ended.
type stall struct {
	start time.Time
	since atomic.Int64 // ns from start to the beginning of the oldest write under way, plus one; 0: none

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
