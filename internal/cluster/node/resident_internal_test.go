package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/raftgroup/simnet"
)

// besideAnother runs a test on a node, of which there is no more than it takes, that has another one to ask whether it has the clock's resident
// vacate. That one is of an older build: it does not know the question.
func besideAnother(t *testing.T, test func(t *testing.T, n *Node, s *placement.State, what *sight, net *simnet.Net)) {
	synctest.Test(t, func(t *testing.T) {
		net := simnet.New(1)
		defer net.Close()
		other := rpc.New(net.Node("other"), "other")
		other.Serve()
		defer other.Close()
		n := &Node{identity: &Identity{node: "self"}, hub: rpc.New(net.Node("self"), "self"), vacating: map[string]uint64{}}
		n.hub.AddAddress("other", "other")
		what := newSight()
		what.at = version{life: 1, seq: 1}
		n.sights.put("other", what, 1)
		test(t, n, &placement.State{Nodes: []placement.Node{{ID: "self"}, {ID: "other"}}}, what, net)
	})
}

// What a node says is asked for anew when it gets a replica. Until it has answered, it is not known which start of it this is.
func TestNoResidentBesideAnOlderBuild(t *testing.T) {
	besideAnother(t, func(t *testing.T, n *Node, s *placement.State, what *sight, _ *simnet.Net) {
		if n.allVacate(t.Context(), s) {
			t.Error("it has refused, and is taken for one that has the resident vacate")
		}
		if what.renew(1); n.allVacate(t.Context(), s) {
			t.Error("the same, when it gets a replica")
		}
	})
}

// The controller asks before it plans, in the same time.
func TestASilentMemberLeavesTimeToPlan(t *testing.T) {
	besideAnother(t, func(t *testing.T, n *Node, s *placement.State, _ *sight, net *simnet.Net) {
		net.CutBoth("self", "other")
		ctx, cancel := context.WithTimeout(t.Context(), tendTimeout)
		defer cancel()
		began := time.Now()
		if n.allVacate(ctx, s) || time.Since(began) > tendTimeout/2 {
			t.Errorf("a silent member was asked for %v, of %v in all", time.Since(began), tendTimeout)
		}
	})
}
