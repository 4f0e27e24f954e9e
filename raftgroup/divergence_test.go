package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

func TestContradiction(t *testing.T) {
	// The replica is in term 6. Its snapshot ends with entry 5 of term 3, and its log holds entries 6 to 10.
	own := []uint64{0, 1, 2, 2, 3, 3, 3, 4, 4, 5, 5}
	rewritten := func(from int, term uint64) []uint64 { return append(own[:from:from], repeat(term, 12)[1:]...) }
	appended := func(term uint64, log []uint64, prev, last uint64) leaderClaim {
		return leaderClaim{term: term, first: logPosition{log[prev], prev}, rest: entriesOf(log, prev+1, last)}
	}
	snapshot := func(term uint64, last logPosition) leaderClaim { return leaderClaim{term: term, first: last} }
	for name, tc := range map[string]struct {
		claim   leaderClaim
		applied uint64
		want    bool
	}{
		"heartbeat":                            {appended(7, own, 0, 0), 8, false},
		"the same entries":                     {appended(6, own, 0, 10), 8, false},
		"late copy of compacted entries":       {appended(6, own, 1, 3), 8, false},
		"late copy that ends below applied":    {appended(6, own, 5, 6), 8, false},
		"replaced entries above applied":       {appended(7, rewritten(9, 7), 6, 11), 8, false},
		"previous entry above applied":         {appended(7, rewritten(9, 6), 10, 11), 8, false},
		"nothing applied":                      {appended(7, rewritten(1, 7), 0, 3), 0, false},
		"deposed leader":                       {appended(5, rewritten(7, 5), 6, 9), 8, false},
		"old snapshot":                         {snapshot(6, logPosition{2, 3}), 8, false},
		"snapshot above applied":               {snapshot(7, logPosition{4, 20}), 8, false},
		"replaced entry":                       {appended(7, rewritten(8, 7), 6, 11), 8, true},
		"replaced entry in the current term":   {appended(6, rewritten(8, 6), 7, 8), 8, true},
		"replaced previous entry":              {appended(7, rewritten(8, 7), 8, 8), 8, true},
		"shorter log":                          {appended(7, rewritten(7, 7), 6, 7), 10, true},
		"shorter log that ends compacted":      {appended(7, rewritten(3, 7), 2, 3), 8, true},
		"older term at the snapshot's index":   {appended(7, rewritten(4, 2), 3, 5), 8, true},
		"older term above applied":             {appended(7, rewritten(7, 3), 11, 11), 8, true},
		"snapshot with a replaced entry":       {snapshot(7, logPosition{3, 7}), 8, true},
		"snapshot of a newer, compacted entry": {snapshot(7, logPosition{7, 4}), 8, true},
		"snapshot of an older term":            {snapshot(7, logPosition{3, 20}), 8, true},
	} {
		s := openStore(t, 5, entriesOf(own, 6, 10)...)
		if err := s.votes.raiseTerm(6); err != nil {
			t.Fatal(err)
		}
		if got := s.contradiction(tc.claim, tc.applied); (got != "") != tc.want {
			t.Errorf("%s: got %q, want a contradiction: %t", name, got, tc.want)
		}
	}
}

// A deposed leader of term 2 has sent a snapshot that ends in term 3, and then a late append arrives.
func TestSnapshotOfALaterTermContradictsNoEarlierLeader(t *testing.T) {
	s := openStore(t, 0)
	if err := errors.Join(s.votes.raiseTerm(2), s.snapshots.set(&snapshotMeta{index: 5, term: 3})); err != nil {
		t.Fatal(err)
	}
	if got := s.contradiction(leaderClaim{term: 2, first: logPosition{2, 5}}, 5); got != "" {
		t.Error(got)
	}
}

func TestLastAppliedExcludesWhatOnlyASnapshotHas(t *testing.T) {
	s := openStore(t, 0)
	if err := s.snapshots.set(&snapshotMeta{index: 5, term: 3, durable: 8}); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct{ machine, dispatched, want uint64 }{{8, 5, 5}, {8, 7, 7}, {9, 5, 9}, {9, 11, 11}} {
		s.cfg.Machine = &memoryMachine{state: machineState{Index: tc.machine}}
		if got := s.lastApplied(tc.dispatched); got != tc.want {
			t.Errorf("%+v: got %d", tc, got)
		}
	}
}

// loseWrites commits writes on two of three nodes and rewinds the follower. It stops the leader, which keeps the writes,
// and returns it with the leader that the other two elect.
func (c *cluster) loseWrites(beforeStop func(old *node)) (old, next *node) {
	c.leader().propose("kept")
	c.caughtUp(c.leader(), c.nodes...)
	old = c.leader()
	rewound, absent := c.others(old)[0], c.others(old)[1]
	rewind := rewound.backUp()
	absent.stop()
	for i := range 20 {
		old.propose(fmt.Sprint("lost ", i))
	}
	beforeStop(old)
	old.stop()
	rewind()
	rewound.start()
	absent.start()
	return old, c.leader(rewound, absent)
}

func TestContradictedReplicaStops(t *testing.T) {
	compact := func(n *node) {
		if err := n.group.Compact(); err != nil {
			n.c.t.Fatal(err)
		}
	}
	write := func(n *node, count int) {
		for range count {
			n.propose("new")
		}
	}
	nothing := func(*node) {}
	for name, tc := range map[string]struct{ old, next func(*node) }{
		"shorter log":       {nothing, nothing},
		"longer log":        {nothing, func(n *node) { write(n, 40) }},
		"compacted entries": {compact, nothing},
		"snapshot":          {nothing, func(n *node) { write(n, 10); compact(n) }},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 3, 0, Timing{TrailingLogs: 1}, func(t *testing.T, c *cluster) {
				var end logPosition
				old, next := c.loseWrites(func(old *node) {
					tc.old(old)
					end = old.group.store.lastPosition()
				})
				tc.next(next)
				commands := old.machine.commands()
				old.start()
				c.until("the former leader has stopped", func() bool { return old.faults.Load() > 0 })
				if err := old.group.failure(); !errors.Is(err, ErrDiverged) || !strings.Contains(err.Error(), "runbook.md") {
					t.Fatal(err)
				}
				if got := old.group.store.lastPosition(); got != end || !slices.Equal(old.machine.commands(), commands) {
					t.Errorf("the log ends at %v instead of %v, and the state is %v", got, end, old.machine.commands())
				}
				next.propose("the others continue")

				cfg := old.group.cfg
				_ = old.group.Close()
				if _, err := old.host.Open(cfg); !errors.Is(err, ErrDiverged) || !strings.Contains(err.Error(), "node "+next.id) {
					t.Errorf("opening the replica again returned %v", err)
				}
			})
		})
	}
}

func TestContradictingSnapshotStopsTheReplica(t *testing.T) {
	a := newAlone(t).open().lead()
	index, _ := a.propose("x")
	transport := a.group.instance.Load().transport
	req := &raft.InstallSnapshotRequest{RPCHeader: someHeader, SnapshotVersion: 1, Term: 9, LastLogTerm: 9, LastLogIndex: index}
	if r := transport.handleInstall(t.Context(), req, newFrameWriter(bytes.NewReader([]byte("state")))); r.Error == nil {
		t.Fatalf("the response is %+v", r.Response)
	}
	if err := a.group.failure(); !errors.Is(err, ErrDiverged) {
		t.Fatal(err)
	}
	later := leaderClaim{term: 9, first: logPosition{9, index + 100}}
	if err := (groupState{a.group}).CheckLeader(later); !errors.Is(err, ErrDiverged) {
		t.Errorf("a later snapshot, which shows no contradiction, got %v", err)
	}
}

func TestReplicaStopsIfItCannotRecordTheDivergence(t *testing.T) {
	a := newAlone(t).open().lead()
	index, _ := a.propose("x")
	if err := os.RemoveAll(a.group.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	err := groupState{a.group}.CheckLeader(leaderClaim{term: 9, first: logPosition{9, index}})
	if !errors.Is(err, ErrDiverged) || !strings.Contains(err.Error(), "do not restart") {
		t.Fatal(err)
	}
}

func TestReplicaWithoutStateIsNotContradicted(t *testing.T) {
	inCluster(t, 3, 0, Timing{}, func(t *testing.T, c *cluster) {
		follower, lost := c.losing()
		c.leader().propose("x")
		c.caughtUp(c.leader(), follower)
		lost.Store(true)
		if err := (groupState{follower.group}).CheckLeader(leaderClaim{term: 9, first: logPosition{9, 2}}); err != nil {
			t.Error(err)
		}
	})
}

// checkedState records how many requests Raft had received at each check.
type checkedState struct {
	*fakeState
	received int
	checks   []int
}

func (s *checkedState) CheckLeader(leaderClaim) error {
	s.checks = append(s.checks, s.received)
	return errTest
}

func TestLeaderStepsDownBeforeItIsChecked(t *testing.T) {
	withTransport(t, func(t *testing.T, r *transportFixture) {
		r.replica.leads = true
		state := &checkedState{fakeState: r.replica}
		leader := &transportFixture{transport: r.mux.open(2, state), t: t}
		leader.serve(func(rpc raft.RPC) {
			if m := rpc.Command.(*raft.AppendEntriesRequest); !isHeartbeat(m) || m.Term != 7 {
				t.Errorf("Raft got %+v", m)
			}
			state.received++
			rpc.Respond(&raft.AppendEntriesResponse{Term: 7, Success: true}, nil)
		})
		response := leader.handle(t.Context(), &raft.AppendEntriesRequest{Term: 7, PrevLogEntry: 12, PrevLogTerm: 7})
		synctest.Wait()
		if !errors.Is(response.Error, errTest) || !slices.Equal(state.checks, []int{1}) {
			t.Errorf("the response is %+v, and the checks followed %v requests", response, state.checks)
		}
	})
}
