package raftgroup

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/clock"
)

// followerSpeeds has a leader's entries go at once to as many followers as a quorum needs, the fastest, and to the others a moment later, together
// with what is appended meanwhile. An entry that comes alone costs a follower, and the leader, about as much as fifty that come together.
//
// Nothing rests on the choice but time: when a fast follower hangs, an entry waits for bundleTime until the others get it, or twice if it just
// missed their last message.
type followerSpeeds struct {
	mu sync.Mutex
	by map[string]*speed // addresses
}

// speed is how soon a follower has entries durably.
type speed struct {
	took   time.Duration // smoothed; 0: not known yet
	sent   time.Time     // the message under way; zero: none
	needed bool          // it got the latest entries at once
}

const (
	delayStep = 2 * time.Millisecond
	// delayStepsMax is how often entries wait for bundleTime, as long as a quorum gets on without their follower.
	delayStepsMax = 5
	// So many entries, or bytes in them, make a message that waits for no more.
	delayEntriesMax = 64
	delayBytesMax   = 256 << 10
)

// delayNonQuorum waits with entries for a follower that is not needed for a quorum.
func (t *groupTransport) delayNonQuorum(to raft.ServerAddress, req *raft.AppendEntriesRequest) {
	size := 0
	for _, e := range req.Entries {
		size += len(e.Data)
	}
	if len(req.Entries) >= delayEntriesMax || size >= delayBytesMax {
		return
	}
	for range delayStepsMax {
		if !t.speeds.mayDelay(string(to), t.voters.load()) || !clock.Pause(t.ctx, delayStep) {
			return
		}
	}
}

// mayDelay tells whether a follower may get entries later than others. All are judged together, so that there are always as many as are needed.
func (s *followerSpeeds) mayDelay(to string, v *view) bool {
	need := v.quorum
	if v.self {
		need--
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now, fastest := time.Now(), slices.Clone(v.others)
	slices.SortStableFunc(fastest, func(a, b string) int { return cmp.Compare(s.of(a).latency(now), s.of(b).latency(now)) })
	for i, addr := range fastest {
		s.of(addr).needed = i < need
	}
	return !slices.Contains(fastest[:min(need, len(fastest))], to)
}

// latency is what a follower is judged by. Who is needed stays so until another one is twice as fast.
func (f *speed) latency(now time.Time) time.Duration {
	took := f.took
	if !f.sent.IsZero() {
		took = max(took, now.Sub(f.sent))
	}
	if f.needed {
		return took / 2
	}
	return took
}

// of needs mu.
func (s *followerSpeeds) of(addr string) *speed {
	if s.by == nil {
		s.by = map[string]*speed{}
	}
	if s.by[addr] == nil {
		s.by[addr] = &speed{}
	}
	return s.by[addr]
}

func (s *followerSpeeds) begin(to string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of(to).sent = time.Now()
}

func (s *followerSpeeds) end(to string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.of(to)
	took := time.Since(f.sent)
	if f.took > 0 {
		took = f.took + (took-f.took)/8
	}
	f.took, f.sent = took, time.Time{}
}
