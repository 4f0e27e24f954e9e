package node

import (
	"testing"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/cluster/placement"
	"kahuna/raftgroup"
)

// A member that lost its state still reports its applied index, but must not be promoted before it
// has a snapshot.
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
