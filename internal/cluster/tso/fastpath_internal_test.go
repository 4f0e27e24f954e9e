package tso

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup/simnet"
)

var twoNodes = &placement.State{Nodes: []placement.Node{{ID: "self"}, {ID: "other"}}}

// withOlderMember runs test on a service whose only peer does not know rpc.FastPathSupported.
func withOlderMember(t *testing.T, test func(t *testing.T, s *Service, net *simnet.Net)) {
	synctest.Test(t, func(t *testing.T) {
		net := simnet.New(1)
		defer net.Close()
		other := rpc.New(net.Node("other"), "other")
		other.Serve()
		defer other.Close()
		self := rpc.New(net.Node("self"), "self")
		self.AddAddress("other", "other")
		incarnation := func(string) (uint64, bool) { return 1, true }
		test(t, New(t.Context(), Config{NodeID: "self"}, Deps{Endpoint: self, Incarnation: incarnation}), net)
	})
}

func TestNoFastPathWithOlderMember(t *testing.T) {
	withOlderMember(t, func(t *testing.T, s *Service, _ *simnet.Net) {
		if s.allSupportFastPath(t.Context(), twoNodes) {
			t.Error("a member that refused the probe counts as supporting the fast path")
		}
		// A node's status is reset when it gets a replica, and its incarnation is then unknown.
		s.deps.Incarnation = func(string) (uint64, bool) { return 0, true }
		if s.allSupportFastPath(t.Context(), twoNodes) {
			t.Error("a member with an unknown incarnation counts as supporting the fast path")
		}
	})
}

// The controller probes and plans within one deadline.
func TestUnreachableMemberLeavesTimeToPlan(t *testing.T) {
	const round = 5 * time.Second
	withOlderMember(t, func(t *testing.T, s *Service, net *simnet.Net) {
		net.CutBoth("self", "other")
		ctx, cancel := context.WithTimeout(t.Context(), round)
		defer cancel()
		began := time.Now()
		if s.allSupportFastPath(ctx, twoNodes) || time.Since(began) > round/2 {
			t.Errorf("probing an unreachable member took %v of a round of %v", time.Since(began), round)
		}
	})
}
