package tso

import (
	"maps"
	"sync"
	"testing"
	"testing/synctest"

	"kahuna/internal/guard"
	"kahuna/internal/op"
)

const cell op.Cell = 5

// announce makes a request for three timestamps through a node, whose second changes cell. It returns that timestamp.
func announce(f *fixture, n *fakeNode) op.Timestamp {
	first, _, err := n.NextForEntry(f.ctx, 3, &guard.Notice{Announcements: []guard.Announcement{{Cell: cell, Offset: 1}}})
	if err != nil {
		f.t.Error(err)
	}
	return first + 1
}

func wantAnswers(f *fixture, n *fakeNode, what string, want guard.Answers) {
	f.t.Helper()
	if _, got, err := n.NextForEntry(f.ctx, 1, &guard.Notice{Asked: []op.Cell{cell}}); err != nil || !maps.Equal(got, want) {
		f.t.Errorf("%s: the answers are %v, want %v: %v", what, got, want, err)
	}
}

func TestNoticeTakesEveryWayToTheOracle(t *testing.T) {
	for name, ids := range map[string]string{"the caller confirms": "abc", "a quorum confirms": "abcde"} {
		onFixture(t, ids, func(f *fixture) {
			a, b := f.lead("a"), f.nodes["b"]
			wantAnswers(f, b, name, guard.Answers{cell: announce(f, a)})
			wantAnswers(f, a, name, guard.Answers{cell: announce(f, b)})
		})
	}
	onDistantFixture(t, 4*ms, func(f *fixture, b *fakeNode) {
		before := f.nodes["c"].received.Load()
		wantAnswers(f, b, "the caller asks the voters", guard.Answers{cell: announce(f, b)})
		if asked := f.nodes["c"].received.Load() - before; asked != 2 {
			t.Errorf("the voter was asked %d times", asked)
		}
	})
}

func TestSharedRequestKeepsThePositionsOfAnnouncements(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		a, b := f.lead("a"), f.nodes["b"]
		f.setDelays("a", ms)
		var callers sync.WaitGroup
		for range 2 { // The second waits for the next request.
			callers.Go(func() { _, _ = b.Next(f.ctx, 10) })
			synctest.Wait()
		}
		changed := announce(f, b)
		callers.Wait()
		wantAnswers(f, a, "behind another caller", guard.Answers{cell: changed})
	})
}

func TestTimestampsWithoutANoticeRaiseTheFloor(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		a, b := f.lead("a"), f.nodes["b"]
		epoch, _ := fakeReplica{a, 1}.LeaderEpoch()
		a.oracle.enable(epoch, a.oracle.revocationCount())
		local, _ := a.NextLocal(epoch, 1)
		wantAnswers(f, a, "the fast path", guard.Answers{cell: local})

		highWater := f.in(ms)
		f.metaLeader.set("b")
		if err := leadAtBound(b.oracle, 1, highWater); err != nil {
			t.Fatal(err)
		}
		wantAnswers(f, b, "a new oracle", guard.Answers{cell: highWater})
	})
}
