package raftgroup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// setEach is a SetAll that is not atomic. It writes in the order of hashicorp/raft.
func setEach(s raft.StableStore, values map[string][]byte, numbers map[string]uint64) error {
	for _, key := range slices.Sorted(maps.Keys(numbers)) {
		if err := s.SetUint64([]byte(key), numbers[key]); err != nil {
			return err
		}
	}
	for key, value := range values {
		if err := s.Set([]byte(key), value); err != nil {
			return err
		}
	}
	return nil
}

// crashingKeys loses all writes of keys after a number of them.
type crashingKeys struct {
	LogStore
	left   int // negative once a write was lost
	atomic bool
}

func (k *crashingKeys) write(f func() error) error {
	k.left--
	if k.left < 0 {
		return nil
	}
	return f()
}

func (k *crashingKeys) Set(key, value []byte) error {
	return k.write(func() error { return k.LogStore.Set(key, value) })
}

func (k *crashingKeys) SetUint64(key []byte, n uint64) error {
	return k.write(func() error { return k.LogStore.SetUint64(key, n) })
}

func (k *crashingKeys) SetAll(values map[string][]byte, numbers map[string]uint64) error {
	if !k.atomic {
		return setEach(k, values, numbers)
	}
	return k.write(func() error { return k.LogStore.SetAll(values, numbers) })
}

// A voter crashes at each write of a series of elections. The negative control is a store whose SetAll is not atomic.
func TestCrashWhileStoringVote(t *testing.T) {
	for _, atomic := range []bool{true, false} {
		var violations []string
		for writes, crashed := 0, true; crashed; writes++ {
			inCluster(t, 3, 0, Timing{}, func(_ *testing.T, c *cluster) {
				keys := &crashingKeys{left: writes, atomic: atomic}
				violations = append(violations, voteAndCrash(c, keys)...)
				crashed = keys.left < 0
			})
		}
		if safe := len(violations) == 0; safe != atomic {
			t.Errorf("with atomic writes %t, the violations are %q", atomic, violations)
		}
	}
}

// voteAndCrash sends vote requests to a node until keys loses a write. It returns the rules that the node breaks after a restart.
func voteAndCrash(c *cluster, keys *crashingKeys) (violations []string) {
	const short, long = 0, 100 // the last index of a candidate
	voter, a, b := c.nodes[0], c.nodes[1], c.nodes[2]
	for _, n := range c.nodes {
		n.stop()
	}
	voter.keys = keys
	voter.start()
	var answered uint64
	granted, qualified := map[uint64]*node{}, map[uint64]*node{}
	for _, r := range []struct {
		from       *node
		term, last uint64
	}{{a, 2, long}, {b, 3, long}, {b, 4, short}, {a, 4, long}, {a, 5, short}, {b, 6, long}} {
		if r.last == long {
			qualified[r.term] = r.from
		}
		ok := voter.vote(r.from, r.term, 1, r.last)
		if keys.left < 0 {
			break // A crashed node does not respond.
		}
		if ok != (r.last == long) {
			c.t.Errorf("the vote for %s in term %d: granted %t", r.from.id, r.term, ok)
		}
		answered = r.term
		if ok {
			granted[r.term] = r.from
		}
	}
	voter.stop()
	voter.keys = nil
	voter.start()
	term := voter.group.Term()
	if term < answered {
		violations = append(violations, fmt.Sprintf("term %d after a response in term %d", term, answered))
	}
	for _, n := range []*node{a, b} {
		if qualified[term] != n && voter.vote(n, term, 1, short) {
			violations = append(violations, fmt.Sprint("a vote for a shorter log in term ", term))
		}
		if first := granted[term]; first != nil && first != n && voter.vote(n, term, 1, long) {
			violations = append(violations, fmt.Sprint("two votes in term ", term))
		}
	}
	return violations
}

// A candidate's term and vote are durable before its first request leaves.
func TestCandidateStoresItsVoteFirst(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		slowDown(100*time.Millisecond, c.nodes...)
		c.wires.set(func() {
			c.wires.before = func(from, _ string, request []byte) error {
				kind, _, payload, _ := splitRequest(request)
				if kind != kindVote {
					return nil
				}
				command, _ := decodeRequest(kind, payload)
				asked := command.(*raft.RequestVoteRequest).Term
				log := c.nodes[from[0]-'a'].log.Group(7)
				term, _ := log.GetUint64([]byte(keyLastVoteTerm))
				candidate, _ := log.Get([]byte(keyLastVoteFor))
				if term < asked || term == asked && string(candidate) != from {
					t.Errorf("%s campaigns in term %d with a stored vote for %q in term %d", from, asked, candidate, term)
				}
				return nil
			}
		})
		c.leader()
	})
}

// Raft does not see an expected vote, and the vote that it casts replaces that one.
func TestExpectedVoteIsNotBinding(t *testing.T) {
	b, l := newMemoryVotes()
	l.expectVote = func(uint64) []byte { return []byte("b") }
	_ = l.raiseTerm(5)
	if term, _ := l.GetUint64([]byte(keyLastVoteTerm)); term == 5 {
		t.Error("Raft sees a vote that it has not cast")
	}
	_ = l.SetUint64([]byte(keyLastVoteTerm), 5)
	_ = l.Set([]byte(keyLastVoteFor), []byte("c"))
	term, _ := l.GetUint64([]byte(keyLastVoteTerm))
	if candidate, _ := b.Get([]byte(keyLastVoteFor)); term != 5 || string(candidate) != "c" {
		t.Errorf("the stored vote is for %q in term %d, want c in term 5", candidate, term)
	}
}

func newMemoryVotes() (*brokenLog, *voteStore) {
	b, l := newMemoryLog()
	return b, &voteStore{keys: b, unstable: &l.unstable}
}

// The term of a vote is stored only with its candidate.
func TestVoteTermWaitsForItsCandidate(t *testing.T) {
	b, l := newMemoryVotes()
	_ = b.SetUint64([]byte(keyLastVoteTerm), 2)
	for i, step := range []struct {
		write func() error
		want  uint64
	}{
		{func() error { return l.SetUint64([]byte(keyLastVoteTerm), 5) }, 2},
		{func() error { return l.Set([]byte(keyDiscardedEnd), nil) }, 2},
		{func() error { return l.Set([]byte(keyLastVoteFor), []byte("c")) }, 5},
	} {
		err := step.write()
		if got, _ := b.GetUint64([]byte(keyLastVoteTerm)); err != nil || got != step.want {
			t.Errorf("after write %d, the vote has term %d, want %d: %v", i, got, step.want, err)
		}
	}
}

// The stored term never falls, and changes only while no heartbeat holds it.
func TestTermOnlyRises(t *testing.T) {
	b, l := newMemoryVotes()
	writes := 0
	b.onSetUint = func() {
		writes++
		if l.termMu.TryRLock() {
			l.termMu.RUnlock()
			t.Error("the term is written without its lock")
		}
	}
	err := errors.Join(l.raiseTerm(5), l.raiseTerm(3), l.SetUint64([]byte(keyCurrentTerm), 5))
	if term, _ := l.currentTerm(); err != nil || term != 5 || writes != 1 {
		t.Errorf("the term is %d after %d writes: %v", term, writes, err)
	}
	b.err = errTest
	if err := l.raiseTerm(1); err == nil {
		t.Error("a term that cannot be read was overwritten")
	}
}
