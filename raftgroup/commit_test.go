package raftgroup

import (
	"context"
	"errors"
	"testing"
	"time"
)

// Without the Commit, a follower would wait for a delayed batch, and then for the commit timeout.
func TestFollowerAppliesACommitAtOnce(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		for range 10 {
			for _, follower := range c.others(leader) {
				time.Sleep(50 * time.Millisecond)
				leader.propose("entry")
				began := time.Now()
				commit, err := leader.group.CommitFor(follower.id)
				if err == nil {
					err = follower.group.LearnCommit(t.Context(), leader.id, commit)
				}
				if err == nil {
					err = follower.group.WaitApplied(t.Context(), commit.Index)
				}
				if took := time.Since(began); err != nil || took > 2*delayPause {
					t.Fatalf("%s has applied the entry after %v: %v", follower.id, took, err)
				}
			}
		}
		if _, err := c.others(leader)[0].group.CommitFor(leader.id); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a follower has returned a commit: %v", err)
		}
	})
}

func TestCommitOfAnotherLogIsRefused(t *testing.T) {
	inCluster(t, 3, 0, Timing{CommitTimeout: time.Hour}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		follower := c.others(leader)[0]
		leader.propose("entry")
		time.Sleep(50 * time.Millisecond)
		commit, err := leader.group.CommitFor(follower.id)
		if err != nil {
			t.Fatal(err)
		}
		for name, test := range map[string]struct {
			leader string
			commit Commit
		}{
			"an earlier term": {leader.id, Commit{Term: commit.Term - 1, Index: commit.Index}},
			"another leader":  {c.others(leader)[1].id, commit},
			"a missing entry": {leader.id, Commit{Term: commit.Term, Index: commit.Index + 1}},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			err := follower.group.LearnCommit(ctx, test.leader, test.commit)
			cancel()
			if s := follower.group.Status(); err == nil || s.Commit >= commit.Index {
				t.Errorf("%s: the follower's commit index is %d: %v", name, s.Commit, err)
			}
		}
	})
}

func TestLeaderOfAnEarlierTermHasNoCommit(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		leader := c.leader()
		leader.propose("entry")
		inst, term := leader.group.instance.Load(), leader.group.Term()
		if _, err := commitIn(inst, term); err != nil {
			t.Fatal(err)
		}
		if commit, err := commitIn(inst, term-1); !errors.Is(err, ErrNotLeader) {
			t.Errorf("got %+v and %v, want ErrNotLeader", commit, err)
		}
	})
}
