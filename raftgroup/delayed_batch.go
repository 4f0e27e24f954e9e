package raftgroup

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/notify"
)

// followerSpeeds picks the fastest followers that a quorum needs. They receive entries at once, and
// the others receive them slightly later in larger batches. A message with one entry costs both
// sides about as much as one with fifty.
//
// The choice affects only latency. If a fast follower hangs, an entry waits for delayPause before
// the others get it, or twice that if it just missed their last message.
type followerSpeeds struct {
	mu sync.Mutex
	by map[string]*speed // addresses
}

// speed tracks how fast a follower makes entries durable.
type speed struct {
	took    time.Duration // moving average, or 0 if unknown
	sent    time.Time     // when the message in flight was sent, or zero
	lagging bool          // whether it refused the latest entries or is receiving a snapshot
	needed  bool          // whether it received the latest entries without delay
	hurried chan struct{} // notified when a read at the follower waits for entries
}

const (
	delayPause = 2 * time.Millisecond
	// delayPausesMax is how many times a batch waits for delayPause while the quorum does not need
	// its follower.
	delayPausesMax = 5
	// A batch with this many entries or bytes is sent without delay.
	delayEntriesMax = 64
	delayBytesMax   = 256 << 10
)

// delayNonQuorum delays entries for a follower that the quorum does not need.
func (t *groupTransport) delayNonQuorum(to raft.ServerAddress, req *raft.AppendEntriesRequest) {
	if len(req.Entries) >= delayEntriesMax || entryBytes(req.Entries) >= delayBytesMax {
		return
	}
	for range delayPausesMax {
		if !t.speeds.mayDelay(string(to), t.g.voters.load()) {
			return
		}
		select {
		case <-time.After(delayPause):
		case <-t.speeds.hurried(string(to)):
			return
		case <-t.ctx.Done():
			return
		}
	}
}

// hurry ends the delay of a follower's current or next batch.
func (s *followerSpeeds) hurry(to string) { notify.Send(s.hurried(to)) }

func (s *followerSpeeds) hurried(to string) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.of(to).hurried
}

// mayDelay reports whether a follower may receive entries late. It ranks all followers together, so
// that enough of them always receive entries at once.
func (s *followerSpeeds) mayDelay(to string, v *view) bool {
	need := v.othersNeeded()
	s.mu.Lock()
	defer s.mu.Unlock()
	now, fastest := time.Now(), slices.Clone(v.others)
	slices.SortStableFunc(fastest, func(a, b string) int { return cmp.Compare(s.of(a).latency(now), s.of(b).latency(now)) })
	for i, addr := range fastest {
		s.of(addr).needed = i < need
	}
	return !slices.Contains(fastest[:min(need, len(fastest))], to)
}

// latency returns the value that ranks a follower. A needed follower keeps its rank until another
// one is twice as fast.
func (f *speed) latency(now time.Time) time.Duration {
	if f.lagging {
		return math.MaxInt64
	}
	took := f.took
	if !f.sent.IsZero() {
		took = max(took, now.Sub(f.sent))
	}
	if f.needed {
		return took / 2
	}
	return took
}

// of requires s.mu.
func (s *followerSpeeds) of(addr string) *speed {
	if s.by == nil {
		s.by = map[string]*speed{}
	}
	if s.by[addr] == nil {
		s.by[addr] = &speed{hurried: make(chan struct{}, 1)}
	}
	return s.by[addr]
}

func (s *followerSpeeds) begin(to string, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of(to).sent = sent
}

// markLagging ranks a follower last until it accepts entries. Raft sends it none while it backs off
// or sends a snapshot, so its latency would not show that it is of no use to the quorum.
func (s *followerSpeeds) markLagging(to string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of(to).lagging = true
}

func (s *followerSpeeds) end(to string, accepted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.of(to)
	if f.lagging = !accepted; f.lagging {
		f.sent = time.Time{}
		return
	}
	took := time.Since(f.sent)
	if f.took > 0 {
		took = f.took + (took-f.took)/8
	}
	f.took, f.sent = took, time.Time{}
}
