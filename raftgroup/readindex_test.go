package raftgroup

import (
	"context"
	"errors"
	"sync/atomic"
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

// A leader serves no read until it has applied the barrier of its current term.
func TestLeaderIsReadyOnlyInItsTerm(t *testing.T) {
	inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
		g := c.leader().group
		inst, term := g.instance.Load(), g.Term()
		for _, ready := range []uint64{0, term - 1} {
			g.ready.Store(ready)
			if err := g.ReadIndex(t.Context()); !errors.Is(err, ErrNotReady) || g.Status().Ready {
				t.Errorf("ready in term %d and leading in term %d: %v, %+v", ready, term, err, g.Status())
			}
		}
		if (&leaderWatcher{group: g}).becomeReady(inst, term-1) {
			t.Error("a barrier of the current term has made the replica ready in an earlier one")
		}
	})
}

// A replica counts its own vote only if it still leads in the term after it has read the commit index.
func TestLeaderConfirmsItsOwnTerm(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		follower, term := c.others(l)[0], l.group.Term()
		l.propose("x")
		c.caughtUp(l, follower)
		if err := l.group.confirm(t.Context(), l.group.instance.Load(), term-1, follower.id); !errors.Is(err, ErrNotLeader) {
			t.Errorf("in an earlier term: %v", err)
		}
		if err := follower.group.confirm(t.Context(), follower.group.instance.Load(), term, l.id); !errors.Is(err, ErrNotLeader) {
			t.Errorf("as a follower: %v", err)
		}
		follower.group.ready.Store(term)
		if s := follower.group.Status(); s.Ready || s.Replicated != 0 {
			t.Errorf("a follower has the status %+v", s)
		}
	})
}

// A replica whose state is in doubt confirms no term.
func TestReplicaInDoubtConfirmsNothing(t *testing.T) {
	for name, spoil := range map[string]func(*Group){
		"replacing its state": func(g *Group) { g.abstaining.Store(true) },
		"failed":              func(g *Group) { g.fatal.Store(&errTest) },
		"closed":              func(g *Group) { _ = g.Close() },
	} {
		inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
			g := c.leader().group
			term := g.Term()
			if !g.ConfirmsTerm(term) {
				t.Fatal("a healthy replica does not confirm its term")
			}
			spoil(g)
			if g.ConfirmsTerm(term) || name == "replacing its state" && !(groupState{g}).Abstains() {
				t.Errorf("%s: the replica confirms its term or votes", name)
			}
		})
	}
}

// After a read, a voter has the numbers that the leader loaded during the read. It stores them before it
// reads its term.
func TestPiggybackReachesAQuorum(t *testing.T) {
	inCluster(t, 2, 0, Timing{}, func(t *testing.T, c *cluster) {
		var loaded, stored atomic.Uint64
		var onStore atomic.Pointer[Group]
		for _, n := range c.nodes {
			n.stop()
			n.piggyback = Piggyback{Group: 7, Load: func() [2]uint64 { return [2]uint64{1, loaded.Load()} }, Store: func(numbers [2]uint64) {
				stored.Store(numbers[0] * numbers[1])
				if g := onStore.Load(); g != nil {
					g.abstaining.Store(true)
				}
			}}
			n.start()
		}
		l := c.leader()
		loaded.Store(42)
		if err := l.group.ReadIndex(t.Context()); err != nil || stored.Load() != 42 {
			t.Errorf("the voter has stored %d: %v", stored.Load(), err)
		}
		onStore.Store(c.others(l)[0].group)
		if err := l.group.ReadIndex(t.Context()); err == nil {
			t.Error("the voter has read its term before it stored the numbers")
		}
	})
}

// Only a message with a query for the chosen group has the numbers, and no other query is taken for one.
func TestPiggybackIgnoresOtherMessages(t *testing.T) {
	p := Piggyback{Group: 7, Load: func() [2]uint64 { return [2]uint64{1, 2} }, Store: func(numbers [2]uint64) { t.Errorf("stored %v", numbers) }}
	if got := p.appendTo([]termQuery{{8, 1}}); len(got) != 1 {
		t.Errorf("the message is %v", got)
	}
	for _, queries := range [][]termQuery{{{secondNumberID, 1}}, {{7, 1}, {secondNumberID, 1}}, {{firstNumberID, 1}, {7, 1}}} {
		p.storeFrom(queries)
	}
	var none Piggyback
	none.storeFrom(p.appendTo([]termQuery{{7, 1}}))
	if got := none.appendTo([]termQuery{{0, 1}}); len(got) != 1 {
		t.Errorf("without a piggyback, the message is %v", got)
	}
}

// A leader that has lost its own vote needs a whole quorum of the others.
func TestLeaderWithoutVoteIsNoPartOfAQuorum(t *testing.T) {
	var v voters
	v.self = "a"
	v.entry(configurationEntry(1, 1, "b", "c", "d"))
	if view := v.load(); view.quorumWith("b") || view.othersNeeded() != 2 {
		t.Errorf("the view %+v counts the leader", view)
	}
}
