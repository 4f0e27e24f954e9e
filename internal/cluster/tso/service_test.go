package tso

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/state/fsm"
)

func TestNear(t *testing.T) {
	for _, tc := range []struct {
		distant string
		want    bool
	}{{"c", true}, {"a", false}, {"cd", false}} {
		onFixture(t, "abcd", func(f *fixture) {
			b := f.nodes["b"]
			f.metaLeader.set("a")
			f.setDelays(tc.distant, 10*ms)
			for id := range f.nodes {
				b.readWallClock(f.ctx, id)
			}
			if got := b.Near(); got != tc.want {
				t.Errorf("%+v: got %t", tc, got)
			}
		})
	}
}

// Advance waits instead of jumping if it can, and later timestamps continue from its argument.
func TestAdvance(t *testing.T) {
	for by, wait := range map[time.Duration]time.Duration{-time.Hour: 0, time.Second: time.Second, time.Minute: 15 * time.Second, 150 * time.Second: 0} {
		onFixture(t, "ab", func(f *fixture) {
			time.Sleep(time.Minute)
			a, to := f.lead("a"), f.in(by)+7
			var err error
			took := timed(func() { err = a.Advance(f.ctx, to) })
			if first := next(f.t, a.oracle, 1); err != nil || took != wait || first <= to {
				t.Errorf("by %v: timestamp %d follows %d after %v: %v", by, first, to, took, err)
			}
			time.Sleep(time.Second)
			if got, want := a.Approximate(), f.in(max(by-wait, 0)); got != want {
				t.Errorf("by %v: a second later, the time is %d, want %d", by, got, want)
			}
			ctx, cancel := context.WithTimeout(f.ctx, ms)
			defer cancel()
			if later := a.Approximate().Add(1000); a.Advance(ctx, later) == nil || a.Approximate() >= later {
				t.Error("an interrupted wait has ended with a jump")
			}
			if b := f.nodes["b"]; b.Advance(f.ctx, to) == nil || b.oracle.advance(to) == nil {
				t.Error("a follower has advanced")
			}
		})
	}
}

// An idle leader keeps the bound between a quarter of its distance and all of it ahead.
func TestBoundStaysAhead(t *testing.T) {
	for _, tc := range []struct {
		voters        string
		setting, want time.Duration
	}{
		{"ab", 6 * time.Second, 6 * time.Second}, {"a", 6 * time.Second, 2 * time.Second}, {"a", 2 * time.Second, time.Second}, {"a", 400 * ms, 400 * ms},
	} {
		onFixture(t, tc.voters, func(f *fixture) {
			a := f.nodes["a"]
			a.cfg.BoundAhead = tc.setting
			f.takeOver()
			least, most := time.Hour, time.Duration(0)
			for range 200 {
				synctest.Wait()
				bound, _, _ := a.readMeta()
				least, most = min(least, timeOf(bound)-timeOf(f.in(0))), max(most, timeOf(bound)-timeOf(f.in(0)))
				time.Sleep(tc.want / 40)
			}
			if least < tc.want/4 || least > tc.want/2 || most != tc.want {
				t.Errorf("%+v: the bound was %v to %v ahead", tc, least, most)
			}
		})
	}
}

// Slow proposals move the bound further ahead, but only as far as the next leader waits for it.
func TestSlowProposalsDoNotStopTheOracle(t *testing.T) {
	onFixture(t, "ab", func(f *fixture) {
		a := f.nodes["a"]
		a.cfg.BoundAhead = DefaultBoundAhead
		f.takeOver()
		observe := func(proposal time.Duration) (slowest, most time.Duration) {
			f.bound.takes.Store(int64(proposal))
			for range 400 {
				slowest = max(slowest, timed(func() { next(f.t, a.oracle, 1) }))
				synctest.Wait()
				bound, _, _ := a.readMeta()
				most = max(most, timeOf(bound)-timeOf(f.in(0)))
				time.Sleep(50 * ms)
			}
			return slowest, most
		}
		const twoEntries = 4 * 900 * ms
		observe(twoEntries)
		if slowest, _ := observe(twoEntries); slowest != 0 {
			t.Errorf("an allocation has waited for %v", slowest)
		}
		if _, most := observe(0); most != slowBoundAhead {
			t.Errorf("the bound was %v ahead when the disks recovered, want %v", most, slowBoundAhead)
		}
		if _, most := observe(0); most != DefaultBoundAhead {
			t.Errorf("the bound stays %v ahead", most)
		}
	})
}

// A bound counts only if the log has it.
func TestNoTimestampsWithoutBound(t *testing.T) {
	for name, spoil := range map[string]func(*fakeNode){
		"refused":    func(n *fakeNode) { n.boundRefused = true },
		"failed":     func(n *fakeNode) { n.f.bound.err = errNoQuorum },
		"no replica": func(n *fakeNode) { n.lacks = []uint32{fsm.Meta} },
	} {
		onFixture(t, "a", func(f *fixture) {
			a := f.lead("a")
			spoil(a)
			if g, err := a.oracle.nextUnconfirmed(f.ctx, &request{count: 1}); err == nil {
				t.Errorf("%s: got %+v", name, g)
			}
		})
	}
}

func TestNodeWithoutMetaReplicaAsksTheLeader(t *testing.T) {
	onFixture(t, "abc", func(f *fixture) {
		f.lead("a")
		f.voters.set([]string{"a", "c"})
		f.nodes["b"].lacks = []uint32{fsm.Meta}
		if ts, err := f.nodes["b"].Next(f.ctx, 1); err != nil || ts != f.in(0) || f.nodes["b"].metaVoters() != nil {
			t.Errorf("got %d, %v", ts, err)
		}
	})
}

// The fast path needs one whole partition that this node leads, and a confirmation that it leads the meta group.
func TestMaintainFastPath(t *testing.T) {
	two := &placement.State{Ranges: []placement.Range{{ID: 1}, {ID: 2}}}
	for name, spoil := range map[string]func(*fakeNode){
		"":                           func(*fakeNode) {},
		"no replica":                 func(n *fakeNode) { n.lacks = []uint32{1} },
		"another leader":             func(n *fakeNode) { n.f.partitionLeader.set("b") },
		"split":                      func(n *fakeNode) { n.partial = true },
		"split in the meta store":    func(n *fakeNode) { n.storedState = two },
		"unreadable meta store":      func(n *fakeNode) { n.readErr = errors.New("damaged") },
		"not confirmed":              func(n *fakeNode) { n.noQuorum.Store(true) },
		"revoked while it confirmed": func(n *fakeNode) { n.onGroupCall = n.RevokeFastPath },
	} {
		onFixture(t, "abc", func(f *fixture) {
			f.onePartition()
			f.partitionLeader.set("a")
			a := f.lead("a")
			next(f.t, a.oracle, 1)
			spoil(a)
			epoch, _ := fakeReplica{a, 1}.LeaderEpoch()
			a.MaintainFastPath(f.ctx, f.state)
			if _, ok := a.NextLocal(epoch, 1); ok != (name == "") {
				t.Errorf("%q: the fast path is enabled: %t", name, ok)
			}
			if name != "" {
				return
			}
			confirmations := a.readIndexes.Load()
			a.MaintainFastPath(f.ctx, f.state)
			if a.readIndexes.Load() != confirmations {
				t.Error("an enabled fast path was confirmed again")
			}
			a.MaintainFastPath(f.ctx, two)
			if _, ok := a.NextLocal(epoch, 1); ok {
				t.Error("the fast path is enabled with two partitions")
			}
		})
	}
}

// The callers compare a replica with nil, which a wrapped nil pointer does not equal.
func TestMissingReplicaIsNil(t *testing.T) {
	if r := (nodeState{get: func(uint32) *partition.Replica { return nil }}).replica(fsm.Meta); r != nil {
		t.Errorf("got %#v", r)
	}
}
