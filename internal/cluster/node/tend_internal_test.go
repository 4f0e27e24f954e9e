package node

import (
	"testing"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/raftgroup"
)

// A member that has lost its state has still applied what it had, but is to get no vote before it has the snapshot.
func TestWhoWaitsForASnapshotIsNotCaughtUp(t *testing.T) {
	n := &Node{identity: &Identity{node: "self"}, cfg: Config{Clock: clock.Real()}}
	for _, empty := range []bool{false, true} {
		what := newSight()
		what.replicas[0] = seenReplica{ReplicaReport: placement.ReplicaReport{Applied: 9, Empty: empty}}
		n.sights.put("other", what, n.cfg.Clock.Mono())
		members := n.membersOf(&partition.Replica{}, &raftgroup.Status{Commit: 9, Peers: []raftgroup.Peer{{ID: "other"}}})
		if members[0].CaughtUp == empty {
			t.Errorf("empty %v, caught up %v", empty, members[0].CaughtUp)
		}
	}
}
