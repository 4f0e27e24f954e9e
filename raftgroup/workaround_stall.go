package raftgroup

import (
	"errors"
	"sync"
	"time"
)

// errStalled means that the leader sends nothing because a write to its own log hangs.
var errStalled = errors.New("a write to the local log has stalled; check the disk")

// errSteppingDown means that the leader sends nothing because StepDown was called.
var errSteppingDown = errors.New("the leader is stepping down")

// stallLimit is the number of heartbeat timeouts that one log write may take before the leader
// stops sending. It is well above the latency of a busy disk, because the other disks may be no
// faster. The owner of the group can compare them, and call StepDown.
const stallLimit = 3

// StepDown makes a leader send nothing for the rest of its term, as after a stall. The other voters elect
// a leader after a heartbeat timeout. Unlike a transfer, it does not wait for the local disk. It has no
// effect on a follower.
func (g *Group) StepDown() {
	inst := g.instance.Load()
	if term := leads(inst); term != 0 {
		inst.transport.silentTerm.Store(term)
	}
}

// stall measures how long the current log write has been in flight. A hashicorp/raft leader with a
// hung disk keeps sending heartbeats (hashicorp/raft#503, #683), so no follower campaigns and the
// group accepts no writes. Withholding the heartbeats is safe, because it is equivalent to a
// network partition. When the disk recovers, the old leader learns the new term or continues.
//
// If several writes are queued, each is timed from the end of the previous one.
type stall struct {
	mu       sync.Mutex
	inFlight int
	since    time.Time // when the current write began
}

func (s *stall) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight == 0 {
		s.since = time.Now()
	}
	s.inFlight++
}

func (s *stall) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
	s.since = time.Now()
}

func (s *stall) exceeds(limit time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inFlight > 0 && time.Since(s.since) > limit
}
