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
		if got := tt.leader.caughtUp(tt.applied, tt.polled, tt.commit); got != tt.want {
			t.Errorf("%s: caught up is %v", tt.name, got)
		}
	}
}

func TestMemberWithoutTheLogIsNotCaughtUp(t *testing.T) {
	const commit = 1000
	m := &Monitor{cfg: Config{NodeID: "self", Clock: clock.Real()}}
	current := &peerStatus{replicas: map[uint32]timedReport{1: {ReplicaReport: placement.ReplicaReport{Applied: commit}}}}
	m.cache.put("a", current, m.cfg.Clock.Mono()+time.Hour)
	for stored, want := range map[uint64]bool{0: false, 500: false, commit: true} {
		status := raftgroup.Status{Leader: true, Commit: commit, Peers: []raftgroup.Peer{{ID: "a"}}, Stored: map[string]uint64{"a": stored}}
		if got := m.membersOf(1, commit, &status)[0]; got.CaughtUp != want {
			t.Errorf("with a log up to %d, the member is %+v", stored, got)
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

func TestBacklog(t *testing.T) {
	const second = time.Second
	var b backlog
	for i, step := range []struct {
		at            time.Duration
		applied, last uint64
		write         time.Duration
		sending       int
		stuck         bool
	}{
		{0, 5, 5, 0, 0, false},
		{100 * second, 5, 6, 0, 0, false}, // Idle time does not count.
		{110 * second, 5, 9, 0, 0, false},
		{115 * second, 5, 9, 5 * second, 0, false},
		{117 * second, 5, 9, 0, 1 << 20, false},
		{119 * second, 5, 9, 0, 1 << 20, true},
		{120 * second, 5, 9, 0, 8 << 20, true},
		{121 * second, 6, 9, 0, 0, false},
		{132 * second, 6, 9, 0, 0, true},
	} {
		status := raftgroup.Status{Applied: step.applied, Last: step.last, SendingBytes: step.sending}
		if got := b.observe(step.at, &status, step.write); got != step.stuck {
			t.Errorf("step %d: stuck is %v", i, got)
		}
	}
}
