package nodestatus

import (
	"testing"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/raftgroup"
)

func TestCaughtUpRequiresProgress(t *testing.T) {
	const s = time.Second
	idle := samples{{0, 62}, {10 * s, 210}}
	busy := samples{{7 * s, 7000}, {8 * s, 8000}, {9 * s, 9000}, {10 * s, 10000}}
	for _, tt := range []struct {
		name            string
		leader          samples
		applied, commit uint64
		polled          time.Duration
		want            bool
	}{
		{"entries in flight", idle, 62, 210, 11 * s, true},
		{"stuck on a few entries", idle, 62, 210, 14 * s, false},
		{"only a no-op and a barrier are missing", idle, 210, 212, 60 * s, true},
		{"keeps up with a busy leader", busy, 9500, 10900, 10 * s, true},
		{"falls behind a busy leader", busy, 8500, 10900, 10 * s, false},
		{"far behind a leader without history", nil, 5, 10900, 10 * s, false},
	} {
		if got := tt.leader.caughtUp(&placement.ReplicaReport{Applied: tt.applied}, tt.polled, tt.commit); got != tt.want {
			t.Errorf("%s: caught up is %v", tt.name, got)
		}
	}
}

func TestMemberThatReceivesASnapshotIsNotCaughtUp(t *testing.T) {
	m := &Monitor{cfg: Config{NodeID: "self", Clock: clock.Real()}}
	m.cache.put("a", &peerStatus{replicas: map[uint32]timedReport{1: {ReplicaReport: placement.ReplicaReport{Applied: 7}}}}, m.cfg.Clock.Mono()+time.Hour)
	for receiver, want := range map[string]bool{"a": false, "b": true} {
		status := raftgroup.Status{Commit: 7, Peers: []raftgroup.Peer{{ID: "a"}}, ReceivingSnapshot: []string{receiver}}
		if got := m.membersOf(1, 7, &status)[0]; got.CaughtUp != want {
			t.Errorf("while %s receives a snapshot, the member is %+v", receiver, got)
		}
	}
}

func TestHistoryIsBounded(t *testing.T) {
	var h history
	var ss samples
	for i := range 6000 {
		ss = h.record(1, time.Duration(i)*10*time.Millisecond, uint64(i))
	}
	if _, ok := ss.before(59*time.Second + 990*time.Millisecond - liveFor - stalledAfter); !ok || len(ss) > 30 {
		t.Errorf("the history is %v", ss)
	}
}
