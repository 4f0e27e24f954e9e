package invalidation

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

const (
	// sessionTTL is how long a session is kept without a request.
	sessionTTL = 30 * time.Second
	// sessionBytesMax bounds the keys that a session records between two polls.
	sessionBytesMax = 1 << 20
	// proofInterval is how often leaderships are proved to a node that polls continuously.
	proofInterval = 400 * time.Millisecond
	// proofTimeout limits the wait for a partition that has no quorum.
	proofTimeout = 400 * time.Millisecond
	// intentKeysMax is how many keys with intents a proof reports. More count as an overflow.
	intentKeysMax = 1000
)

// session records the changed keys for one subscribed node.
//
// Invariant: every key that changes in a locally led partition after the session is opened is
// recorded before the change is acknowledged, and appears in exactly one response. If keys had to
// be dropped, the response reports an overflow instead.
type session struct {
	wake func()

	mu    sync.Mutex // Guards the fields below.
	keys  map[string]struct{}
	bytes int
	next  pollResponse // The next response, without its keys.

	proving    bool
	provedAt   time.Duration // The monotonic time at which the last round of proofs started.
	proveAgain bool          // This node has become a leader since then.
}

func newSession(wake func()) *session {
	return &session{wake: wake, keys: map[string]struct{}{}, proveAgain: true}
}

// Observe records changes that a local leader has applied. It runs on the apply goroutine and does
// not block.
func (s *Service) Observe(changes []mvcc.Change) {
	for session := range s.sessions.All() {
		session.record(changes)
	}
}

// InvalidateAll tells all subscribers that a flush has removed keys. It does not block.
func (s *Service) InvalidateAll() {
	for session := range s.sessions.All() {
		session.mu.Lock()
		session.overflowLocked()
		session.next.flushed = true
		session.mu.Unlock()
		session.wake()
	}
}

// BecameLeader makes the service prove its leaderships to all subscribers without delay.
func (s *Service) BecameLeader() {
	for session := range s.sessions.All() {
		session.mu.Lock()
		session.proveAgain = true
		session.mu.Unlock()
		session.wake()
	}
}

// handlePoll waits until there are keys or proofs to report. Proofs are collected in the
// background, so that they do not delay keys.
func (s *Service) handlePoll(ctx context.Context, req pollRequest) (pollResponse, error) {
	session, err := s.sessions.Session(req.session, req.first)
	if err != nil {
		return pollResponse{}, err
	}
	state := session.State
	err = session.Wait(ctx, req.timeout, func() bool {
		if state.startProving(s.deps.Mono()) {
			s.running.Go(func() { state.addProofs(s.prove(), req.sentAt) })
		}
		return state.ready()
	})
	if err != nil {
		return pollResponse{}, err
	}
	return state.take(), nil
}

// prove returns a proof for each partition that this node leads. A leadership that starts
// meanwhile is left to the next round.
func (s *Service) prove() (proofs []partition.LeadershipProof) {
	ctx, cancel := context.WithTimeout(s.ctx, proofTimeout)
	defer cancel()
	var mu sync.Mutex
	var proving sync.WaitGroup
	for _, r := range s.deps.Replicas() {
		if r.ID() == fsm.Meta || !r.Leads() || ctx.Err() != nil {
			continue
		}
		proving.Go(func() {
			if proof, err := r.ProveLeadership(ctx, intentKeysMax); err == nil {
				mu.Lock()
				defer mu.Unlock()
				proofs = append(proofs, proof)
			}
		})
	}
	proving.Wait()
	return proofs
}

// startProving reports whether a round of proofs is due, and if so marks it as started.
func (s *session) startProving(now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := !s.proving && (s.proveAgain || now-s.provedAt >= proofInterval)
	if due {
		s.proving, s.proveAgain, s.provedAt = true, false, now
	}
	return due
}

// addProofs puts proofs into the next response, which also has all keys recorded before them.
func (s *session) addProofs(proofs []partition.LeadershipProof, requestedAt time.Duration) {
	s.mu.Lock()
	for i := range proofs {
		for _, key := range proofs[i].IntentKeys {
			s.addLocked(key)
		}
		if proofs[i].IntentKeys = nil; proofs[i].Truncated {
			s.overflowLocked()
		}
	}
	s.proving = false
	s.next.proved, s.next.proofs, s.next.requestedAt = true, proofs, requestedAt
	s.mu.Unlock()
	s.wake()
}

func (s *session) record(changes []mvcc.Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range changes {
		if name := &changes[i].Name; name.Space == op.SpaceKey {
			s.addLocked(string(name.Key))
		}
	}
	if s.next.overflow || len(s.keys) > 0 {
		s.wake()
	}
}

func (s *session) addLocked(key string) {
	if _, known := s.keys[key]; known || s.next.overflow {
		return
	}
	if s.bytes += len(key) + 32; s.bytes > sessionBytesMax {
		s.overflowLocked()
		return
	}
	s.keys[key] = struct{}{}
}

func (s *session) overflowLocked() {
	clear(s.keys)
	s.bytes, s.next.overflow = 0, true
}

func (s *session) ready() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next.overflow || s.next.proved || len(s.keys) > 0
}

// take returns the next response and resets the session.
func (s *session) take() pollResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	resp := s.next
	resp.keys = slices.AppendSeq(make([]string, 0, len(s.keys)), maps.Keys(s.keys))
	clear(s.keys)
	s.bytes, s.next = 0, pollResponse{}
	return resp
}
