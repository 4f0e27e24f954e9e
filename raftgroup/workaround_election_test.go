package raftgroup

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/testutil/longtest"
)

// After the leader fails, the first follower that campaigns gets a leader elected at once: itself,
// or the other follower if that has a longer log.
func TestFirstCandidateEndsElectionDelay(t *testing.T) {
	longtest.SkipIfShort(t)
	for _, c := range []struct {
		name   string
		writes int
	}{{"equal logs", 0}, {"one log is longer", 200}} {
		t.Run(c.name, func(t *testing.T) {
			var took []time.Duration
			for range 15 {
				took = append(took, election(t, c.writes))
			}
			slices.Sort(took)
			if most := took[len(took)*2/3]; most > 300*time.Millisecond {
				t.Errorf("from the first request for a vote to a leader: %v", took)
			}
		})
	}
}

// election isolates a writing leader and returns the time from the first vote request to the next
// leader.
func election(t *testing.T, writes int) (took time.Duration) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		c.caughtUp(l, c.nodes...)
		for range writes {
			l.group.Propose([]byte("x"))
			time.Sleep(time.Millisecond)
		}
		c.wires.isolate(l.id, true)
		var asked time.Time
		c.wires.set(func() {
			c.wires.before = func(from, _ string, request []byte) error {
				c.wires.set(func() {
					if request[0] == kindPreVote && from != l.id && asked.IsZero() {
						asked = time.Now()
					}
				})
				return nil
			}
		})
		c.leader(c.others(l)...)
		c.wires.set(func() { took = time.Since(asked) })
		c.wires.isolate(l.id, false)
	})
	return took
}

// A candidate that receives a snapshot remembers the sender as leader. When that leader dies, the
// candidate must still grant its vote.
func TestCandidateVotesAfterSnapshot(t *testing.T) {
	inCluster(t, 3, 0, Timing{TrailingLogs: 5}, func(t *testing.T, c *cluster) {
		l := c.leader()
		behind, other := c.others(l)[0], c.others(l)[1]
		stands := func() bool { return behind.group.instance.Load().raft.State() == raft.Candidate }
		c.wires.isolate(behind.id, true)
		for i := range 20 {
			l.propose(fmt.Sprint(i))
		}
		if err := l.group.Compact(); err != nil {
			t.Fatal(err)
		}
		installs := false
		c.wires.set(func() {
			c.wires.before = func(from, to string, request []byte) error {
				if to == behind.id && request[0] == kindInstall {
					c.wires.set(func() { installs = true })
					c.until("it stands for election", stands)
					return nil
				}
				cut := false // All messages pass until the snapshot is sent, and none after that.
				c.wires.set(func() { cut = installs && (from == behind.id || to == behind.id) })
				if cut {
					return errCut
				}
				return nil
			}
		})
		c.wires.isolate(behind.id, false)
		c.until("it has the snapshot", func() bool { return behind.group.Status().Applied >= 20 })
		if leader, _ := behind.group.instance.Load().raft.LeaderWithID(); !stands() || string(leader) != l.id {
			t.Errorf("it does not stand for election, or knows no leader: %q", leader)
		}
		l.propose("one more")
		c.caughtUp(l, other)
		c.wires.isolate(l.id, true)
		c.wires.set(func() { c.wires.before = nil })
		c.leader(behind, other)
	})
}

// A replica was isolated during a membership change and does not know the new voter. If the leader
// dies first, it must still vote for that voter, because the two form a majority.
func TestLaggingReplicaVotesForNewMember(t *testing.T) {
	for name, knows := range map[string]bool{"never heard of it": false, "takes it for one without a vote": true} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, 1, Timing{}, func(t *testing.T, c *cluster) {
				l, added := c.leader(c.nodes[:3]...), c.nodes[3]
				l.propose("first")
				c.caughtUp(l, c.nodes[:3]...)
				behind, replaced := c.others(l)[0], c.others(l)[1]
				peer := Peer{ID: added.id, Addr: added.id}
				c.wires.isolate(behind.id, !knows)
				if err := l.group.AddNonvoter(t.Context(), peer); err != nil {
					t.Fatal(err)
				}
				c.caughtUp(l, added)
				time.Sleep(5 * time.Second)
				c.wires.isolate(behind.id, true)
				if err := l.group.AddVoter(t.Context(), peer); err != nil {
					t.Fatal(err)
				}
				if err := l.group.Remove(t.Context(), replaced.id); err != nil {
					t.Fatal(err)
				}
				l.propose("second")
				c.caughtUp(l, added)
				replaced.stop()
				l.stop()
				c.wires.isolate(behind.id, false)
				next := c.leader(behind, added)
				next.propose("in the end")
				c.caughtUp(next, behind, added)
			})
		})
	}
}

// A leader dies while it demotes a member, and only that member has the entry. The others need its
// vote, but its log is longer, so it must lead until the change commits. The same holds for a
// removal, but a removed member does not always receive the entry.
func TestDemotedReplicaCampaigns(t *testing.T) {
	inCluster(t, 4, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("first")
		c.caughtUp(l, c.nodes...)
		gone := c.others(l)[0]
		c.wires.set(func() {
			c.wires.before = func(from, to string, request []byte) error {
				if from == l.id && to != gone.id && request[0] == kindAppend {
					return errCut
				}
				return nil
			}
		})
		go func() { _ = l.group.Demote(context.Background(), gone.id) }()
		c.until("it has heard of it", func() bool { return votersOf(gone.group.Status().Peers) == 3 })
		l.stop()
		c.until("the change is everywhere", func() bool {
			return !slices.ContainsFunc(c.others(l), func(n *node) bool { return votersOf(n.group.Status().Peers) != 3 })
		})
		rest := slices.DeleteFunc(c.others(l), func(n *node) bool { return n == gone })
		c.leader(rest...).propose("in the end")
	})
}
