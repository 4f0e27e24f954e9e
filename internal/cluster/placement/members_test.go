package placement

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
)

func TestJoin(t *testing.T) {
	s := newState(t, 3, 2, 3)
	if err := s.Join(Node{ID: "n015", PeerAddr: "new"}); err != nil || s.Nodes[2].ID != "n015" || s.Nodes[2].Status != Active {
		t.Fatal(s.Nodes, err)
	}
	if err := s.SetStatus("n00", Draining); err != nil {
		t.Fatal(err)
	}
	if err := s.Join(Node{ID: "n00", PeerAddr: "moved"}); err != nil || s.Nodes[0].PeerAddr != "moved" || s.Nodes[0].Status != Draining {
		t.Error("a node that comes back with another address", s.Nodes[0], err)
	}
	if err := s.Join(Node{ID: "n77", PeerAddr: s.Nodes[1].PeerAddr}); err != nil || s.Node("n01").Status != Leaving || s.Node("n01").DrainTotal != 3 || s.Node("n77").Status != Active {
		t.Error("a node that has another's address", s.Nodes, err)
	}
	if err := s.Validate(); err != nil {
		t.Error(err)
	}
	for i := 0; len(s.Nodes) < MaxNodes; i++ {
		s.Nodes = append(s.Nodes, Node{ID: fmt.Sprintf("x%05d", i), Status: Active})
	}
	if err := s.Join(Node{ID: "zz"}); !errors.Is(err, ErrTooMany) {
		t.Error(err)
	}
}

// A known node that returns at another member's address does not displace that member, which has
// moved too.
func TestAddressesAreSwapped(t *testing.T) {
	s := newState(t, 5, 2, 3)
	s.MetaVoters = []string{"n00", "n01", "n02"}
	for i, id := range []string{"n03", "n04"} {
		if err := s.Join(Node{ID: id, PeerAddr: s.Nodes[4-i].PeerAddr}); err != nil {
			t.Fatal(err)
		}
		for _, n := range s.Nodes {
			if n.Status != Active {
				t.Errorf("%s is %s", n.ID, n.Status)
			}
		}
		if g := s.MetaGoal(); len(g.Nonvoters) != 2 {
			t.Errorf("the meta group is followed by %v", g.Nonvoters)
		}
	}
}

// A member whose address a new node has taken counts as lost only until it reports its new address.
func TestDisplacedMemberReturns(t *testing.T) {
	s := newState(t, 3, 2, 3)
	for _, n := range []Node{{ID: "n03", PeerAddr: s.Nodes[1].PeerAddr}, {ID: "n01", PeerAddr: "moved"}} {
		if err := s.Join(n); err != nil {
			t.Fatal(err)
		}
	}
	if n := s.Node("n01"); n.Status != Active || n.DrainTotal != 0 || n.PeerAddr != "moved" {
		t.Errorf("after reporting its new address, the node is %+v", n)
	}
}

func TestSetStatus(t *testing.T) {
	s := newState(t, 3, 2, 3)
	if err := s.SetStatus("missing", Draining); !errors.Is(err, ErrUnknownNode) {
		t.Error(err)
	}
	for _, status := range []NodeStatus{Draining, Leaving, Draining} {
		if err := s.SetStatus("n00", status); err != nil || s.Nodes[0].Status != status || s.Nodes[0].DrainTotal != 3 {
			t.Error(s.Nodes[0], err)
		}
	}
	if err := s.SetStatus("n00", Active); err != nil || s.Nodes[0].Status != Active || s.Nodes[0].DrainTotal != 0 {
		t.Error(s.Nodes[0], err)
	}
	if s.SetStatus("n00", Left) == nil || s.SetStatus("n00", 0) == nil {
		t.Error("SetStatus accepted an invalid status")
	}
}

func TestLeave(t *testing.T) {
	s := newState(t, 7, 2, 3)
	if err := s.Leave("missing"); !errors.Is(err, ErrUnknownNode) {
		t.Error(err)
	}
	before := s.Clone()
	if err := s.Leave("n00"); !errors.Is(err, ErrInUse) || !reflect.DeepEqual(s, before) {
		t.Error("a meta voter left", err)
	}
	s.MetaVoters = []string{"n04"}
	if err := s.Leave("n00"); !errors.Is(err, ErrInUse) {
		t.Error("a node with replicas left", err)
	}
	for range 2 {
		if err := s.Leave("n06"); err != nil || s.Node("n06").Status != Left || s.Node("n06").Departed != 1 {
			t.Error(s.Node("n06"), err)
		}
	}
	if err := errors.Join(s.Join(Node{ID: "n06"}), s.SetStatus("n06", Draining)); !errors.Is(err, ErrRemoved) || s.Node("n06").Status != Left {
		t.Error("it came back", err)
	}
	if err := s.Validate(); err != nil {
		t.Error(err)
	}
}

func TestOldTombstonesAreForgotten(t *testing.T) {
	s := newState(t, 1, 1, 1)
	for i := range MaxTombstones + 10 {
		id := fmt.Sprintf("x%05d", (i*7919)%100003)
		if err := errors.Join(s.Join(Node{ID: id, PeerAddr: id}), s.Leave(id)); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Validate(); err != nil || len(s.Nodes) != 1+MaxTombstones || s.Node("x00000") != nil || s.Node(fmt.Sprintf("x%05d", 10*7919%100003)) == nil {
		t.Error(len(s.Nodes), err)
	}
}

// A node reports a split child before the State lists it. That report must not displace another.
func TestReportOfUnlistedPartition(t *testing.T) {
	s, err := New("cluster", Node{ID: "a", PeerAddr: "a:1"}, 1, 1)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Join(Node{ID: "b", PeerAddr: "b:1"}); err != nil {
		t.Fatal(err)
	}
	var led []ReplicaReport
	for _, id := range []uint32{s.NextID, 0, 1} {
		led = append(led, ReplicaReport{Range: id, Leads: true, Members: []Member{{ID: "a", Voter: true}}})
	}
	if err := CanLeave(s, Reports{"a": {Replicas: led}, "b": {}}, DefaultLimits(), "a"); err != nil {
		t.Error(err)
	}
}
