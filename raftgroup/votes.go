package raftgroup

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Terms and votes.
//
// hashicorp/raft stores a vote with three writes: the new term, the term of the vote, and the
// candidate. voteStore needs one sync for them. When Raft stores a new term, voteStore adds the vote
// that Raft is expected to cast in it, and later skips the writes that would change nothing.
// That is safe for these reasons:
//
//  1. A write is only moved forward. The term is durable before Raft adopts it, and the vote before
//     Raft counts or grants it. No message or entry depends on anything that a crash can undo.
//  2. The keys change atomically. A crash cannot leave the new term of a vote with the previous
//     candidate, whom Raft would grant that vote without comparing logs.
//  3. An expected vote follows the protocol, so it may count as cast after a crash. Its term is new,
//     so the replica has no other vote in it. Its candidate is the replica itself, or has requested
//     it with a log that is at least as up to date (Group.expectedVote).
//  4. Raft does not see an expected vote, and decides by its own rules. If it votes for another
//     candidate, it replaces a vote that no message has reported.

// These are the keys under which hashicorp/raft stores its term and its latest vote.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteFor  = "LastVoteCand"
)

// vote is a vote for the candidate with an address. The zero value means no vote.
type vote struct {
	term      uint64
	candidate []byte
	// took is the duration of its write, and cast is when Raft has cast it.
	took time.Duration
	cast time.Time
}

// voteStore is the stable store that Raft uses.
type voteStore struct {
	keys     LogStore
	unstable *unstableLog // of the same replica
	// expectVote is Group.expectedVote. It may be nil.
	expectVote func(term uint64) []byte

	// These two belong to Raft's main goroutine.
	voteTerm uint64 // the term of the vote that Raft is about to store
	expected vote   // the vote that is durable although Raft has not cast it

	// lastVote is the last vote that Raft has cast since the store was opened, or nil.
	lastVote atomic.Pointer[vote]
	// termMu is held for writing while a newer term is stored.
	termMu sync.RWMutex
}

// expectedVote returns the candidate for which Raft is about to vote in the new term that it is
// storing, or nil. It runs on Raft's main goroutine, so the log does not grow meanwhile.
func (g *Group) expectedVote(term uint64) []byte {
	inst := g.instance.Load()
	if inst == nil {
		return nil
	}
	if inst.raft.State() == raft.Candidate { // Raft becomes a follower before it stores the term of a peer.
		return []byte(inst.transport.LocalAddr())
	}
	req := inst.transport.voteRequest.Load()
	if req == nil || req.Term != term {
		return nil
	}
	index := inst.raft.LastIndex()
	lastTerm, ok := g.store.entryTerm(index)
	if !ok || (logPosition{lastTerm, index}).after(logPosition{req.LastLogTerm, req.LastLogIndex}) {
		return nil
	}
	return req.Addr
}

// Set stores a key after the unstable log is durable or known to be lost. In the latter case the
// instance is already disconnected.
func (s *voteStore) Set(key, val []byte) error {
	_ = s.unstable.flush()
	if string(key) == keyLastVoteFor {
		return s.castVote(vote{term: s.voteTerm, candidate: val})
	}
	return s.keys.Set(key, val)
}

// SetUint64 is like Set for an integer. It defers the term of a vote until Set stores the
// candidate.
func (s *voteStore) SetUint64(key []byte, n uint64) error {
	if string(key) == keyLastVoteTerm {
		s.voteTerm = n
		return nil
	}
	_ = s.unstable.flush()
	if string(key) == keyCurrentTerm {
		return s.storeTerm(n)
	}
	return s.keys.SetUint64(key, n)
}

// Get implements raft.StableStore.
func (s *voteStore) Get(key []byte) ([]byte, error) { return s.keys.Get(key) }

// GetUint64 hides an expected vote. The vote that it has replaced was in an earlier term, and no
// longer matters.
func (s *voteStore) GetUint64(key []byte) (uint64, error) {
	if string(key) == keyLastVoteTerm && s.expected.term != 0 {
		return 0, nil
	}
	return s.keys.GetUint64(key)
}

// storeTerm stores a term, together with the vote that is expected in it.
func (s *voteStore) storeTerm(term uint64) error {
	stored, err := s.currentTerm()
	if err == nil && stored == term {
		return nil // Raft's heartbeat handler stores the unchanged term while HoldTerm holds termMu.
	}
	s.termMu.Lock()
	defer s.termMu.Unlock()
	var candidate []byte
	if isNew := err == nil && term > stored; isNew && s.expectVote != nil {
		candidate = s.expectVote(term)
	}
	if len(candidate) == 0 {
		return s.keys.SetUint64([]byte(keyCurrentTerm), term)
	}
	began := time.Now()
	err = s.keys.SetAll(map[string][]byte{keyLastVoteFor: candidate}, map[string]uint64{keyCurrentTerm: term, keyLastVoteTerm: term})
	if err == nil {
		s.expected = vote{term: term, candidate: bytes.Clone(candidate), took: time.Since(began)}
	}
	return err
}

// castVote returns when a vote is durable.
func (s *voteStore) castVote(v vote) error {
	v.took = s.expected.took
	if stored := v.term == s.expected.term && bytes.Equal(v.candidate, s.expected.candidate); !stored {
		began := time.Now()
		err := s.keys.SetAll(map[string][]byte{keyLastVoteFor: v.candidate}, map[string]uint64{keyLastVoteTerm: v.term})
		if err != nil {
			return err
		}
		v.took = time.Since(began)
	}
	s.expected = vote{}
	v.cast = time.Now()
	s.lastVote.Store(&v)
	return nil
}

// currentTerm returns the stored term, or 0.
func (s *voteStore) currentTerm() (uint64, error) {
	term, err := s.GetUint64([]byte(keyCurrentTerm))
	if err != nil && err.Error() == "not found" { // hashicorp/raft prescribes this text.
		return 0, nil
	}
	return term, err
}

// raiseTerm stores the term if it is higher than the current one.
func (s *voteStore) raiseTerm(to uint64) error {
	term, err := s.currentTerm()
	if err != nil || term >= to {
		return err
	}
	return s.SetUint64([]byte(keyCurrentTerm), to)
}
