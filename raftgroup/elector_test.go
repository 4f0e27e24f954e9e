package raftgroup

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Followers replace a leader that is reported down within a few round trips and without a split
// vote, whichever of them has the longer log and whenever each gets the report.
func TestLeaderThatIsDownIsReplacedAtOnce(t *testing.T) {
	for _, voters := range []int{3, 5} {
		for _, lag := range []time.Duration{0, electionStagger - time.Millisecond, electionStagger, 3 * electionStagger} {
			for _, unequal := range []bool{false, true} {
				inCluster(t, voters, 0, Timing{}, func(t *testing.T, c *cluster) { replaceDownLeader(t, c, lag, unequal) })
			}
		}
	}
}

// replaceDownLeader reports the leader's end to the follower with the highest priority only after
// lag. If unequal is set, that follower also lacks the last entry.
func replaceDownLeader(t *testing.T, c *cluster, lag time.Duration, unequal bool) {
	old := c.leader()
	time.Sleep(time.Second)
	rest := c.others(old)
	first := rest[0]
	for _, n := range rest {
		if precedes(7, n.group.voters.self, first.group.voters.self) {
			first = n
		}
	}
	c.wires.set(func() { c.wires.cut[[2]string{old.id, first.id}] = unequal })
	old.propose("last")
	time.Sleep(20 * time.Millisecond)
	term := old.group.Term()
	old.stop()
	began := time.Now()
	for _, n := range rest {
		if n != first {
			n.host.mux.HandlePeerDown(old.id)
		}
	}
	time.Sleep(lag)
	first.host.mux.HandlePeerDown(old.id)
	next := c.leader(rest...)
	if took := time.Since(began); took > 200*time.Millisecond || next.group.Term() != term+1 {
		t.Errorf("%d voters, lag %v, unequal logs %t: the election took %v and %d terms",
			len(c.nodes), lag, unequal, took, next.group.Term()-term)
	}
	next.propose("after")
}

// A false report to one follower deposes no leader, and the follower knows its leader again after
// the next heartbeat.
func TestFalseReportDeposesNoLeader(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		term := l.group.Term()
		for i := range 10 {
			time.Sleep(time.Second)
			follower := c.others(l)[i%2]
			if id, _ := follower.group.Leader(); id != l.id || follower.group.Term() != term {
				t.Fatalf("%s follows %q in term %d, want %s in term %d", follower.id, id, follower.group.Term(), l.id, term)
			}
			follower.host.mux.HandlePeerDown(l.id)
		}
	})
}

// A follower catches up although each message takes longer than callTimeout.
func TestFollowerOnSlowLinkCatchesUp(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		const bytesPerSec = 3_000_000 / 8
		l := c.leader()
		slow, term := c.others(l)[0], l.group.Term()
		c.wires.set(func() {
			c.wires.before = func(_, to string, request []byte) error {
				if to == slow.id {
					time.Sleep(time.Duration(len(request)) * time.Second / bytesPerSec)
				}
				return nil
			}
		})
		for i := range 3 {
			l.propose(fmt.Sprint(i, strings.Repeat("x", 900<<10)))
		}
		time.Sleep(15 * time.Second)
		if got := len(slow.machine.commands()); got != 3 || l.group.Term() != term {
			t.Errorf("the follower has %d of 3 entries; the term went from %d to %d", got, term, l.group.Term())
		}
	})
}

// A report counts only for the leader, and only until that leader is heard or the term ends.
func TestReportOfADownLeaderEnds(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("x")
		c.caughtUp(l, c.nodes...)
		g, term := c.others(l)[0].group, l.group.Term()
		e := g.instance.Load().elector
		for _, step := range []struct {
			event string
			do    func()
			want  string
		}{
			{"a report of another node", func() { e.peerDown(raft.ServerAddress(c.others(l)[1].id)) }, l.id},
			{"a report of the leader", func() { e.peerDown(raft.ServerAddress(l.id)) }, ""},
			{"a request of an earlier term", func() { e.heard(&raft.AppendEntriesRequest{Term: term - 1}) }, ""},
			{"a request of the leader", func() { e.heard(&raft.AppendEntriesRequest{Term: term}) }, l.id},
			{"a report in an earlier term", func() { e.downTerm.Store(term - 1) }, l.id},
		} {
			step.do()
			if id, _ := g.Leader(); id != step.want {
				t.Errorf("after %s, the known leader is %q, want %q", step.event, id, step.want)
			}
		}
	})
}

// A won pre-vote starts an election only if the leader is still gone, in the same term, and no rival goes first.
func TestElectionIsConfirmed(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		time.Sleep(time.Minute)
		inst, term := c.others(l)[0].group.instance.Load(), l.group.Term()
		gone := func() *elector {
			e := newElector(inst)
			e.downTerm.Store(term)
			return e
		}
		rival, winner, loser := &raft.RequestPreVoteRequest{}, gone(), gone()
		if newElector(inst).confirm(campaignRequest{term}) || gone().confirm(campaignRequest{term - 1}) {
			t.Error("an election starts although the leader is back or the term has changed")
		}
		if !winner.confirm(campaignRequest{term}) || winner.grant(rival) {
			t.Error("the winner of a pre-vote does not campaign, or supports a rival")
		}
		if !loser.grant(rival) || loser.confirm(campaignRequest{term}) || loser.beginPoll() {
			t.Error("a replica campaigns although it supports a rival")
		}
	})
}

// Neither a voter nor a settled non-voter campaigns because of a request for its vote.
func TestOnlyADemotedReplicaCampaigns(t *testing.T) {
	inCluster(t, 2, 1, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		if err := l.group.AddNonvoter(t.Context(), Peer{ID: c.nodes[2].id, Addr: c.nodes[2].id}); err != nil {
			t.Fatal(err)
		}
		l.propose("x")
		c.caughtUp(l, c.nodes...)
		term := l.group.Term()
		for _, n := range c.nodes {
			groupState{n.group}.CampaignIfDemoted()
			time.Sleep(time.Second)
			if got := n.group.Term(); got != term {
				t.Errorf("%s has gone from term %d to %d", n.id, term, got)
			}
		}
	})
}
