package raftgroup

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// slowDown sets the duration of each write of entries or keys.
func slowDown(d time.Duration, nodes ...*node) {
	for _, n := range nodes {
		n.writeTime.Store(int64(d))
		n.keyTime.Store(int64(d))
	}
}

// settled returns the leader once all followers have its log.
func (c *cluster) settled() *node {
	l := c.leader()
	l.propose("settled")
	c.caughtUp(l, c.nodes...)
	return l
}

// kill stops a node, and reports that to the others.
func (c *cluster) kill(n *node) {
	n.stop()
	for _, other := range c.others(n) {
		other.host.mux.HandlePeerDown(n.id)
	}
}

// campaignNow starts an election without a pre-vote.
func (n *node) campaignNow() {
	n.group.instance.Load().transport.handle(n.c.t.Context(), newTimeoutNow())
}

// The candidate and the voter write once each, and the first entries take two writes at the leader and one at the follower.
func TestSlowDisksElectInOneTerm(t *testing.T) {
	for _, write := range []time.Duration{500 * time.Millisecond, 1800 * time.Millisecond} {
		inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
			old := c.settled()
			term, began := old.group.Term(), time.Now()
			slowDown(write, c.nodes...)
			c.kill(old)
			s := c.leader().group.Status()
			if took := time.Since(began); s.Term != term+1 || took > 4*write+100*time.Millisecond || s.FirstCommit < write {
				t.Errorf("writes of %v: the election took %v and %d terms, and the first commit %v", write, took, s.Term-term, s.FirstCommit)
			}
		})
	}
}

func TestCandidateWaitsForASlowVoter(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.settled()
		fast, slow, term := c.others(old)[0], c.others(old)[1], old.group.Term()
		slow.keyTime.Store(int64(5 * time.Second))
		old.stop()
		fast.campaignNow()
		if got := c.leader().group.Term(); got != term+1 {
			t.Errorf("the election took %d terms", got-term)
		}
	})
}

// After a start no leader is known, so Raft runs the pre-vote itself.
func TestOwnVoteDoesNotUseUpTheElection(t *testing.T) {
	for range 8 {
		inCluster(t, 2, 0, Timing{}, func(t *testing.T, c *cluster) {
			c.nodes[0].keyTime.Store(int64(3 * time.Second))
			c.nodes[0].group.Campaign()
			if term := c.leader().group.Term(); term != 2 {
				t.Errorf("the first leader has term %d, want 2", term)
			}
		})
	}
}

// Two candidates refuse each other at once, which is a quorum of responses. They still wait for the deciding vote.
func TestSlowRivalsWaitForTheThirdVoter(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		slowDown(time.Second, c.nodes...)
		c.nodes[2].keyTime.Store(int64(2100 * time.Millisecond))
		c.nodes[0].campaignNow()
		c.nodes[1].campaignNow()
		if term := c.leader().group.Term(); term != 2 {
			t.Errorf("the first leader has term %d, want 2", term)
		}
	})
}

func TestVoterRefusesPreVotesJustAfterItsVote(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		c.nodes[0].vote(c.nodes[1], 2, 1, 1)
		e := c.nodes[0].group.instance.Load().elector
		early := e.grant(&raft.RequestPreVoteRequest{})
		time.Sleep(e.timeout / 4)
		if late := e.grant(&raft.RequestPreVoteRequest{}); early || !late {
			t.Errorf("granted at once: %t, later: %t", early, late)
		}
	})
}

// With fast disks, the next election begins within two timeouts of a split vote. Neither an earlier slow election
// nor a voter that never responds delays it.
func TestSplitVoteEndsAsUsual(t *testing.T) {
	for _, voters := range []int{3, 5} {
		for _, hung := range []bool{false, true} {
			inCluster(t, voters, 0, Timing{}, func(t *testing.T, c *cluster) {
				slowDown(900*time.Millisecond, c.nodes...)
				old := c.settled()
				slowDown(0, c.nodes...)
				rest, term := c.others(old), old.group.Term()
				silent := old
				if voters == 5 {
					old.stop()
					silent, rest = rest[0], rest[1:]
				}
				gate := make(chan struct{})
				defer close(gate)
				silent.onTerm.Store(new(func(uint64) { <-gate }))
				c.wires.isolate(silent.id, !hung)
				rest[0].campaignNow()
				rest[1].campaignNow()
				time.Sleep(2*time.Second + 50*time.Millisecond)
				if got := rest[0].group.Term(); got < term+2 {
					t.Errorf("%d voters, hung disk %t: no second election has begun", voters, hung)
				}
				c.leader(rest...)
			})
		}
	}
}

func TestLostVoteRequestIsRepeated(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.settled()
		var lost atomic.Bool
		c.wires.set(func() {
			c.wires.before = func(_, to string, request []byte) error {
				if request[0] == kindVote && to != old.id && !lost.Swap(true) {
					return errCut
				}
				return nil
			}
		})
		began := time.Now()
		old.stop()
		c.others(old)[0].campaignNow()
		c.leader()
		if took := time.Since(began); took > 600*time.Millisecond {
			t.Errorf("the election took %v", took)
		}
	})
}

func TestTransferOnSlowDisks(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.settled()
		slowDown(1800*time.Millisecond, c.nodes...)
		c.settled()
		to := c.others(old)[0]
		if err := old.group.TransferLeadership(t.Context(), to.id); err != nil || c.leader() != to {
			t.Errorf("%s leads, want %s: %v", c.leader().id, to.id, err)
		}
	})
}

// The old leader votes for its successor and stops. The only other voter is still storing the term.
func TestLeaderOutlastsAFollowerThatStoresItsTerm(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.settled()
		next, slow := c.others(old)[0], c.others(old)[1]
		slowDown(1800*time.Millisecond, slow)
		next.campaignNow()
		term := c.leader(next).group.Term()
		old.stop()
		time.Sleep(5 * time.Second)
		if s := next.group.Status(); !s.Ready || s.Term != term {
			t.Errorf("the leader of term %d has the status %+v", term, s)
		}
	})
}

func TestNoOpWaitsForTheBarrier(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.settled()
		inst, s := l.group.instance.Load(), l.group.Status()
		req := &raft.AppendEntriesRequest{Term: s.Term, Entries: []*raft.Log{{Index: s.Last, Term: s.Term, Type: raft.LogNoop}}}
		time.AfterFunc(time.Millisecond, func() { _ = inst.barrier() })
		inst.transport.joinBarrier(req)
		if len(req.Entries) != 2 {
			t.Errorf("the request has %d entries, want 2", len(req.Entries))
		}
	})
}
