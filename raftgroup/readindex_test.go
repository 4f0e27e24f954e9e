package raftgroup

import (
	"context"
	"testing"
	"time"
)

// Two of three voters are a quorum, two of five are not, and non-voters do not count.
func TestQuorumWith(t *testing.T) {
	for voters, want := range map[int]bool{2: true, 3: true, 4: false, 5: false} {
		inCluster(t, voters, 1, Timing{}, func(t *testing.T, c *cluster) {
			l := c.leader()
			learner := c.nodes[voters]
			if err := l.group.AddNonvoter(t.Context(), Peer{ID: learner.id, Addr: learner.id}); err != nil {
				t.Fatal(err)
			}
			for _, o := range c.others(l) {
				term, quorum, err := l.group.QuorumWith(o.id)
				if err != nil || term != l.group.Term() || quorum != (want && o != learner) {
					t.Errorf("%d voters: %s with %s: %v %v %v", voters, l.id, o.id, term, quorum, err)
				}
				if _, _, err := o.group.QuorumWith(l.id); err == nil {
					t.Errorf("%s says that it leads", o.id)
				}
			}
			if _, quorum, _ := l.group.QuorumWith(l.id); quorum {
				t.Error("a quorum with itself")
			}
		})
	}
}

// No voter confirms the term of a leader that has been deposed without knowing it.
func TestDeposedLeaderIsNotConfirmed(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.leader()
		c.wires.isolate(old.id, true)
		term, quorum, err := old.group.QuorumWith(c.others(old)[0].id)
		if err != nil || !quorum {
			t.Fatal(term, quorum, err)
		}
		next := c.leader(c.others(old)...)
		next.propose("after")
		confirmed := 0
		for _, o := range c.others(old) {
			c.until("both have voted, or heard of it", func() bool { return o.group.Term() > term })
			if o.group.ConfirmsTerm(term) {
				confirmed++
			}
		}
		if confirmed > 0 {
			t.Fatal("a voter of the new term confirmed the old term")
		}
	})
}

// Ten voters are those of a partition with placement.MaxReplicas while one replica moves.
func TestReadsWithTenVoters(t *testing.T) {
	inCluster(t, 10, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		for isolated, o := range c.others(l)[:6] {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := l.group.ReadIndex(ctx)
			cancel()
			if quorum := isolated < 5; (err == nil) != quorum {
				t.Errorf("a read with %d of 10 voters isolated returned %v", isolated, err)
			}
			c.wires.isolate(o.id, true)
		}
	})
}
