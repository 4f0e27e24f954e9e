package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"kahuna/internal/base/async/notify"
)

// A heartbeat bypasses Raft's main loop only on a follower whose term is settled.
func TestHoldTerm(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("x")
		c.caughtUp(l, c.nodes...)
		g, term := c.others(l)[0].group, l.group.Term()
		expect := func(what string, g *Group, term uint64, want bool) {
			t.Helper()
			release, ok := groupState{g}.HoldTerm(term)
			if ok {
				release()
			}
			if ok != want {
				t.Errorf("%s: the term is held: %t", what, ok)
			}
		}
		expect("follower", g, term, true)
		expect("heartbeat of a newer term", g, term+1, false)
		expect("leader", l.group, term, false)
		g.store.votes.termMu.Lock()
		expect("while a term is stored", g, term, false)
		g.store.votes.termMu.Unlock()
		if err := g.store.votes.raiseTerm(term + 1); err != nil {
			t.Fatal(err)
		}
		expect("before Raft has adopted the stored term", g, term, false)
		_ = g.Close()
		expect("closed", g, term, false)
	})
}

// A voter that has kept its log but lost its state does not campaign, not even when asked to.
func TestReplicaWithoutStateDoesNotCampaign(t *testing.T) {
	inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
		n := c.leader()
		n.propose("x")
		n.stop()
		var initialized atomic.Bool
		n.tune = func(cfg *GroupConfig) { cfg.Initialized = initialized.Load }
		n.start()
		term := n.group.Term()
		n.group.Campaign()
		time.Sleep(time.Minute)
		if s := n.group.Status(); s.Leader || s.Term != term {
			t.Errorf("the replica was in term %d, and now has the status %+v", term, s)
		}
		initialized.Store(true)
		c.leader()
	})
}

// A follower acknowledges entries when it returns, so it must not append asynchronously.
func TestOnlyALeaderAppendsAsynchronously(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		for _, n := range c.nodes {
			if async := n.group.asyncAppender(entries(9, 9)) != nil; async != (n == l) {
				t.Errorf("%s leads, and %s appends asynchronously: %t", l.id, n.id, async)
			}
		}
	})
}

// A replica that has stopped proposes nothing and resolves no proposal in doubt.
func TestStoppedReplicaRefuses(t *testing.T) {
	for want, stop := range map[error]func(*Group){
		errTest:   func(g *Group) { g.fatal.Store(&errTest) }, // Raft still runs, as just after a failure.
		ErrClosed: func(g *Group) { _ = g.Close() },
	} {
		inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
			g := c.leader().group
			stop(g)
			g.Campaign()
			if _, _, err := g.Propose([]byte("x")).Wait(t.Context()); !errors.Is(err, ErrNotProposed) {
				t.Errorf("%v: a proposal ends with %v", want, err)
			}
			if _, err := g.CommittedTerm(t.Context()); !errors.Is(err, want) {
				t.Errorf("%v: CommittedTerm returns %v", want, err)
			}
			if id, _ := g.Leader(); want == ErrClosed && (id != "" || g.Status().Leader) {
				t.Errorf("a closed replica knows the leader %q", id)
			}
		})
	}
}

// CommittedTerm returns only when the state machine has every committed command.
func TestCommittedTermWaitsForTheStateMachine(t *testing.T) {
	inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
		n, gate := c.leader(), make(chan struct{})
		n.machine.set(func() { n.machine.gate = gate })
		n.group.Propose([]byte("x"))
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := n.group.CommittedTerm(ctx); err == nil {
			t.Error("CommittedTerm has returned before the command was applied")
		}
		close(gate)
		if term, err := n.group.CommittedTerm(t.Context()); err != nil || term != n.group.Term() {
			t.Errorf("got term %d, %v", term, err)
		}
	})
}

func TestLeadershipGoesOnlyToVoters(t *testing.T) {
	inCluster(t, 2, 1, Timing{}, func(t *testing.T, c *cluster) {
		l, learner := c.leader(), c.nodes[2]
		if err := l.group.AddNonvoter(t.Context(), Peer{ID: learner.id, Addr: learner.id}); err != nil {
			t.Fatal(err)
		}
		l.propose("x")
		c.caughtUp(l, learner)
		term := l.group.Term()
		if err := l.group.TransferLeadership(t.Context(), learner.id); err == nil || learner.group.Term() != term {
			t.Errorf("the learner has gone from term %d to %d: %v", term, learner.group.Term(), err)
		}
		if err := learner.group.TransferLeadership(t.Context(), l.id); !errors.Is(err, ErrNotLeader) {
			t.Errorf("on a follower: %v", err)
		}
	})
}

// Status.Replicated stays at the log of the slowest member.
func TestReplicatedIndex(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l := c.leader()
		l.propose("x")
		time.Sleep(time.Second)
		all := l.group.Status().Last
		c.others(l)[0].stop()
		l.propose("y")
		if s := l.group.Status(); s.Replicated != all {
			t.Errorf("a member has stopped at index %d, and the status is %+v", all, s)
		}
	})
}

// A member lags if it is behind the trailing entries or the snapshot.
func TestLaggingMember(t *testing.T) {
	for name, c := range map[string]struct {
		trailing      uint64
		compact, lags bool
	}{
		"within the trailing entries": {100, false, false},
		"behind the trailing entries": {2, false, true},
		"behind the snapshot":         {100, true, true},
	} {
		inCluster(t, 3, 0, Timing{TrailingLogs: c.trailing}, func(t *testing.T, cluster *cluster) {
			l := cluster.leader()
			cluster.others(l)[0].stop()
			for range 5 {
				l.propose("x")
			}
			if c.compact {
				if err := l.group.Compact(); err != nil {
					t.Fatal(err)
				}
			}
			if s := l.group.Status(); s.Lagging != c.lags {
				t.Errorf("%s: the status is %+v", name, s)
			}
		})
	}
}

// A member stops lagging when the log no longer reaches it, whether or not it has responded in this term.
func TestMemberBeyondTheLogDoesNotLag(t *testing.T) {
	for _, newTerm := range []bool{false, true} {
		inCluster(t, 3, 0, Timing{TrailingLogs: 2}, func(t *testing.T, c *cluster) {
			l := c.leader()
			l.propose("x")
			c.caughtUp(l, c.nodes...)
			stopped, other := c.others(l)[0], c.others(l)[1]
			stopped.stop()
			if newTerm {
				if err := l.group.TransferLeadership(t.Context(), other.id); err != nil {
					t.Fatal(err)
				}
				l = c.leader(other)
			}
			for range 10 {
				l.propose("x")
			}
			if s := l.group.Status(); !s.Lagging || s.CatchingUp == newTerm {
				t.Errorf("just after the stop, the status is %+v", s)
			}
			time.Sleep(catchUpPause)
			if s := l.group.Status(); !s.Lagging || s.CatchingUp {
				t.Errorf("before the compaction, the status is %+v", s)
			}
			if err := l.group.Compact(); err != nil {
				t.Fatal(err)
			}
			if s := l.group.Status(); s.Lagging {
				t.Errorf("after the compaction, the status is %+v", s)
			}
		})
	}
}

// A leader that steps down is replaced, and can lead again in a later term.
func TestStepDown(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		old := c.leader()
		old.propose("before")
		c.caughtUp(old, c.nodes...)
		old.group.StepDown()
		if s := old.group.Status(); s.Leader || s.LeaderID != "" {
			t.Errorf("the status is %+v", s)
		}
		next := c.leader(c.others(old)...)
		next.propose("after")
		old.group.StepDown() // It is a follower now.
		if err := next.group.TransferLeadership(t.Context(), old.id); err != nil {
			t.Fatal(err)
		}
		c.leader(old).propose("again")
	})
}

// CompactPast removes only entries that a snapshot covers.
func TestCompactPastNeedsASnapshot(t *testing.T) {
	inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
		n := c.leader()
		for i := range 5 {
			n.propose(fmt.Sprint(i))
		}
		g, last := n.group, n.group.Status().Last
		for _, step := range []struct {
			index, first uint64
			want         error
		}{{last + 1, 1, ErrNothingToCompact}, {last + 1, 1, ErrNothingToCompact}, {last - 1, last, nil}, {last - 2, last, nil}, {last, 0, nil}, {last + 1, 0, nil}} {
			if err := g.CompactPast(step.index); !errors.Is(err, step.want) || g.Status().First != step.first {
				t.Errorf("%+v: the status is %+v: %v", step, g.Status(), err)
			}
		}
	})
}

// Raft never gets a failed append that was sent ahead as the response to its request, unless the follower
// knows a newer term.
func TestFailedFlightIsSentAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		err       error
		newerTerm uint64
		success   bool
	}{"lost": {errCut, 0, true}, "rejected": {nil, 0, true}, "deposed": {nil, 1, false}} {
		inCluster(t, 2, 0, Timing{}, func(t *testing.T, c *cluster) {
			l := c.leader()
			l.propose("x")
			var last raft.Log
			end := l.group.store.lastPosition()
			if err := l.group.store.log.GetLog(end.index, &last); err != nil {
				t.Fatal(err)
			}
			req := raft.AppendEntriesRequest{RPCHeader: timeoutNow(l).RPCHeader, Term: end.term, PrevLogTerm: end.term, PrevLogEntry: end.index - 1, Entries: []*raft.Log{&last}}
			failed := &flight{req: req, err: tc.err, done: make(chan struct{})}
			failed.resp = raft.AppendEntriesResponse{Term: end.term + tc.newerTerm, Success: tc.err != nil}
			close(failed.done)
			var resp raft.AppendEntriesResponse
			before := c.wires.sent(kindAppend)
			err := l.group.instance.Load().transport.sendAhead(raft.ServerAddress(c.others(l)[0].id), []*flight{failed}, &req, &resp)
			if err != nil || resp.Success != tc.success || resp.Term != failed.resp.Term || tc.success && c.wires.sent(kindAppend) == before {
				t.Errorf("%s: the response is %+v: %v", name, resp, err)
			}
		})
	}
}

// After a fatal error the state machine skips entries, so a barrier proves nothing.
func TestBarrierAfterFailureDoesNotCount(t *testing.T) {
	inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
		g := c.leader().group
		before := g.Status().Applied
		g.fatal.Store(&errTest)
		if (&leaderWatcher{group: g}).becomeReady(g.instance.Load(), g.Term()) || g.Status().Applied != before {
			t.Errorf("the replica failed at index %d, and now has the status %+v", before, g.Status())
		}
	})
}

func TestOnLeaderIsCalledOncePerTerm(t *testing.T) {
	inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
		n := c.leader()
		notify.Send(n.group.changed)
		time.Sleep(time.Second)
		n.mu.Lock()
		defer n.mu.Unlock()
		if len(n.events) != 1 {
			t.Errorf("the callbacks were %v", n.events)
		}
	})
}

// The members that a leader has read before it was deposed may be out of date.
func TestCommittedMembersNeedsOneLeadership(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		l, gate, result := c.leader(), make(chan struct{}), make(chan error, 1)
		l.machine.set(func() { l.machine.gate = gate })
		l.group.Propose([]byte("x"))
		time.Sleep(time.Second)
		go func() {
			_, err := l.group.CommittedMembers(t.Context()) // It waits for the state machine.
			result <- err
		}()
		time.Sleep(time.Second)
		err := l.group.TransferLeadership(t.Context(), c.others(l)[0].id)
		close(gate)
		if got := <-result; err != nil || !errors.Is(got, ErrNotLeader) {
			t.Errorf("the transfer returned %v, and CommittedMembers %v", err, got)
		}
	})
}

// A running replica reports all that Raft has delivered as applied, not only its snapshot.
func TestAppliedIncludesTheLog(t *testing.T) {
	inCluster(t, 1, 0, Timing{}, func(t *testing.T, c *cluster) {
		n := c.leader()
		n.propose("x")
		time.Sleep(time.Second)
		if got := (groupState{n.group}).Applied(); got != n.machine.Applied() {
			t.Errorf("got index %d, want %d", got, n.machine.Applied())
		}
	})
}
