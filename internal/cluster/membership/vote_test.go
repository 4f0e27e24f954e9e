package membership

import (
	"strings"
	"testing"
)

type emptyLog struct{}

func (emptyLog) LastIndex() (uint64, error) { return 0, nil }

// voter starts the bootstrapper of an empty node on dir, after a complete round.
func voter(t *testing.T, dir string) *bootstrapper {
	random := func() string { return strings.Repeat("ab", 20) }
	id, err := OpenIdentity(dir, random)
	if err != nil {
		t.Fatal(err)
	}
	m := &Manager{cfg: Config{JoinConfig: JoinConfig{Join: []string{"a:1"}}, RandomID: random, Identity: id, MetaLog: emptyLog{}}}
	return &bootstrapper{m: m, complete: true}
}

// A vote outlasts a restart, and binds the voter to candidates that know the earlier one.
func TestVoteExcludesDisjointCandidates(t *testing.T) {
	dir, a, b := t.TempDir(), peer{"a", "a:1"}, peer{"b", "b:1"}
	if _, err := voter(t, dir).vote(voteRequest{a, []peer{a}}); err != nil {
		t.Fatal(err)
	}
	if _, err := voter(t, dir).vote(voteRequest{b, []peer{b}}); err == nil {
		t.Error("voted for a candidate that does not know the first one")
	}
	for _, changed := range []peer{{"a", "moved:1"}, {"wiped", "a:1"}} {
		if _, err := voter(t, dir).vote(voteRequest{b, []peer{changed, b}}); err != nil {
			t.Errorf("with %v: %v", changed, err)
		}
	}
}

func TestCandidateEitherWinsOrVotes(t *testing.T) {
	dir, a, b := t.TempDir(), peer{"a", "a:1"}, peer{"b", "b:1"}
	v, both := voter(t, dir), []peer{a, b}
	own, _ := v.vote(voteRequest{a, both})
	if _, err := v.vote(voteRequest{b, both}); err != nil || v.win(own) == nil {
		t.Fatalf("won after voting for another node (%v)", err)
	}
	own, _ = v.vote(voteRequest{a, both})
	if err := v.win(own); err != nil {
		t.Fatal(err)
	}
	restarted := voter(t, dir)
	if _, err := restarted.vote(voteRequest{b, both}); err == nil || !restarted.m.MayBootstrap() {
		t.Errorf("after winning and a restart: vote %v, may bootstrap %v", err, restarted.m.MayBootstrap())
	}
}

// The request was for a node that had this address before. The vote would bar all other candidates.
func TestNoVoteForAnotherNode(t *testing.T) {
	v, a := voter(t, t.TempDir()), peer{"a", "a:1"}
	v.m.cfg.Self.ID, v.m.cfg.Self.PeerAddr = "new", "b:1"
	_, err := v.handleVote(t.Context(), voteRequest{a, []peer{a, {"wiped", "b:1"}}})
	if got := v.m.cfg.Identity.stored().Candidates; err == nil || len(got) > 0 {
		t.Errorf("voted for %v: %v", got, err)
	}
}
