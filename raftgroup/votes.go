package raftgroup

import (
	"bytes"
	"time"

	"github.com/hashicorp/raft"
)

// Terms and votes.
//
// hashicorp/raft stores a vote with three writes: the new term, the term of the vote, and the
// candidate. groupLog needs one sync for them. When Raft stores a new term, groupLog adds the vote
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
func (l *groupLog) Set(key, val []byte) error {
	_ = l.unstable.flush()
	if string(key) == keyLastVoteFor {
		return l.castVote(vote{term: l.voteTerm, candidate: val})
	}
	return l.LogStore.Set(key, val)
}

// SetUint64 is like Set for an integer. It defers the term of a vote until Set stores the
// candidate.
func (l *groupLog) SetUint64(key []byte, n uint64) error {
	if string(key) == keyLastVoteTerm {
		l.voteTerm = n
		return nil
	}
	_ = l.unstable.flush()
	if string(key) == keyCurrentTerm {
		return l.storeTerm(n)
	}
	return l.LogStore.SetUint64(key, n)
}

// GetUint64 hides an expected vote. The vote that it has replaced was in an earlier term, and no
// longer matters.
func (l *groupLog) GetUint64(key []byte) (uint64, error) {
	if string(key) == keyLastVoteTerm && l.expected.term != 0 {
		return 0, nil
	}
	return l.LogStore.GetUint64(key)
}

// storeTerm stores a term, together with the vote that is expected in it.
func (l *groupLog) storeTerm(term uint64) error {
	stored, err := l.currentTerm()
	if err == nil && stored == term {
		return nil // Raft's heartbeat handler stores the unchanged term while HoldTerm holds termMu.
	}
	l.termMu.Lock()
	defer l.termMu.Unlock()
	var candidate []byte
	if isNew := err == nil && term > stored; isNew && l.expectVote != nil {
		candidate = l.expectVote(term)
	}
	if len(candidate) == 0 {
		return l.LogStore.SetUint64([]byte(keyCurrentTerm), term)
	}
	began := time.Now()
	err = l.SetAll(map[string][]byte{keyLastVoteFor: candidate}, map[string]uint64{keyCurrentTerm: term, keyLastVoteTerm: term})
	if err == nil {
		l.expected = vote{term: term, candidate: bytes.Clone(candidate), took: time.Since(began)}
	}
	return err
}

// castVote returns when a vote is durable.
func (l *groupLog) castVote(v vote) error {
	v.took = l.expected.took
	if stored := v.term == l.expected.term && bytes.Equal(v.candidate, l.expected.candidate); !stored {
		began := time.Now()
		err := l.SetAll(map[string][]byte{keyLastVoteFor: v.candidate}, map[string]uint64{keyLastVoteTerm: v.term})
		if err != nil {
			return err
		}
		v.took = time.Since(began)
	}
	l.expected = vote{}
	v.cast = time.Now()
	l.lastVote.Store(&v)
	return nil
}

// currentTerm returns the stored term, or 0.
func (l *groupLog) currentTerm() (uint64, error) {
	term, err := l.GetUint64([]byte(keyCurrentTerm))
	if err != nil && err.Error() == "not found" { // hashicorp/raft prescribes this text.
		return 0, nil
	}
	return term, err
}

// raiseTerm stores the term if it is higher than the current one.
func (l *groupLog) raiseTerm(to uint64) error {
	term, err := l.currentTerm()
	if err != nil || term >= to {
		return err
	}
	return l.SetUint64([]byte(keyCurrentTerm), to)
}
