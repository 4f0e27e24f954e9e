package raftgroup

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/bundle"
)

// followerSpeeds picks the fastest followers that a quorum needs. They receive entries at once, and
// the others receive them slightly later in larger batches. A message with one entry costs both
// sides about as much as one with fifty.
//
// The choice affects only latency. If a fast follower hangs, an entry waits for delayPause before
// the others get it, or twice that if it just missed their last message.
type followerSpeeds struct {
	node *nodeSpeeds       // Its mutex also guards by.
	by   map[string]*speed // addresses
}

// nodeSpeeds is the part of followerSpeeds that all groups share. They thus prefer the same followers, and their
// appends can share bundles.
type nodeSpeeds struct {
	mu sync.Mutex
	by map[string]*nodeSpeed // addresses
}

// nodeSpeed tracks how fast a node makes entries durable.
type nodeSpeed struct {
	took     time.Duration     // moving average, or 0 if unknown
	needed   bool              // whether it received the latest entries without delay
	delaying []*followerSpeeds // the groups that are delaying a batch for it
}

// speed describes one group's replica on a node.
type speed struct {
	*nodeSpeed
	sent    time.Time     // when the message in flight was sent, or zero
	lagging bool          // whether it refused the latest entries or is receiving a snapshot
	hurried chan struct{} // notified when a read at the follower or a bundle waits for entries
	// reservation is the place of the next append in a bundle, or nil.
	reservation *bundle.Reservation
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
	addr := string(to)
	if !t.speeds.mayDelay(addr, t.g.voters.load()) {
		return
	}
	defer t.speeds.beginDelay(addr)()
	for range delayPausesMax {
		select {
		case <-time.After(delayPause):
		case <-t.speeds.hurried(addr):
			return
		case <-t.ctx.Done():
			return
		}
		if !t.speeds.mayDelay(addr, t.g.voters.load()) {
			return
		}
	}
	t.mux.reserve(addr, t.speeds.takeDelaying(addr))
}

// beginDelay lists the group among those that delay a batch for a follower, until end is called.
func (s *followerSpeeds) beginDelay(to string) (end func()) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	f := s.of(to)
	f.delaying = append(f.delaying, s)
	return func() {
		s.node.mu.Lock()
		defer s.node.mu.Unlock()
		f.delaying = slices.DeleteFunc(f.delaying, func(other *followerSpeeds) bool { return other == s })
	}
}

func (s *followerSpeeds) takeDelaying(to string) (groups []*followerSpeeds) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	f := s.of(to)
	groups, f.delaying = f.delaying, nil
	return groups
}

// reserve sets the reservation for the next append to a follower, which is then not delayed.
func (s *followerSpeeds) reserve(to string, r *bundle.Reservation) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	f := s.of(to)
	f.reservation.Release()
	f.reservation = r
	notify.Send(f.hurried)
}

func (s *followerSpeeds) takeReservation(to string) *bundle.Reservation {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	f := s.of(to)
	r := f.reservation
	f.reservation = nil
	if r != nil {
		select {
		case <-f.hurried: // The next batch may be delayed again.
		default:
		}
	}
	return r
}

// hurry ends the delay of a follower's current or next batch.
func (s *followerSpeeds) hurry(to string) { notify.Send(s.hurried(to)) }

func (s *followerSpeeds) hurried(to string) chan struct{} {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.of(to).hurried
}

// mayDelay reports whether a follower may receive entries late.
func (s *followerSpeeds) mayDelay(to string, v *view) bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return !slices.Contains(s.pickNeeded(v), to)
}

// idleNeeded returns the followers that would receive a new entry at once.
func (s *followerSpeeds) idleNeeded(v *view) []string {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return slices.DeleteFunc(s.pickNeeded(v), func(addr string) bool { return s.of(addr).lagging || !s.of(addr).sent.IsZero() })
}

// pickNeeded ranks all followers together, so that enough of them always receive entries at once. It requires s.node.mu.
func (s *followerSpeeds) pickNeeded(v *view) []string {
	need := v.othersNeeded()
	now, fastest := time.Now(), slices.Clone(v.others)
	slices.SortStableFunc(fastest, func(a, b string) int { return cmp.Compare(s.of(a).latency(now), s.of(b).latency(now)) })
	for i, addr := range fastest {
		s.of(addr).needed = i < need
	}
	return fastest[:min(need, len(fastest))]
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

// of requires s.node.mu.
func (s *followerSpeeds) of(addr string) *speed {
	if f := s.by[addr]; f != nil {
		return f
	}
	if s.node.by[addr] == nil {
		s.node.by[addr] = &nodeSpeed{}
	}
	s.by[addr] = &speed{nodeSpeed: s.node.by[addr], hurried: make(chan struct{}, 1)}
	return s.by[addr]
}

func (s *followerSpeeds) begin(to string, sent time.Time) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	s.of(to).sent = sent
}

// markLagging ranks a follower last until it accepts entries. Raft sends it none while it backs off
// or sends a snapshot, so its latency would not show that it is of no use to the quorum.
func (s *followerSpeeds) markLagging(to string) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	s.of(to).lagging = true
}

func (s *followerSpeeds) end(to string, accepted bool) {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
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
