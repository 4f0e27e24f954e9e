package placement

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

func (c *cluster) setStatus(status NodeStatus, ids ...string) {
	for _, id := range ids {
		c.edit(func(s *State) error { return s.SetStatus(id, status) })
	}
}

func (c *cluster) drained(id string) DrainProgress { return Drained(c.s, c.reports(), c.limits, id) }

// sizes returns the numbers of target voters of the meta group and of partition 1.
func (c *cluster) sizes() string { return fmt.Sprint(len(c.s.MetaVoters), len(c.s.Ranges[0].Replicas)) }

func TestVotersAfterADrain(t *testing.T) {
	for _, tc := range []struct {
		name               string
		nodes, replication int
		drain, leave       []string
		want               string
	}{
		{"one of three", 3, 3, []string{"n00"}, nil, "3 3"},
		{"one of four", 4, 3, []string{"n00"}, nil, "3 3"},
		{"two of four", 4, 3, []string{"n00", "n01"}, nil, "3 3"},
		{"three of five", 5, 3, []string{"n00", "n01", "n02"}, nil, "3 3"},
		{"one of five replicas", 5, 5, []string{"n00"}, nil, "3 5"},
		{"two of five replicas", 5, 5, []string{"n00", "n01"}, nil, "3 3"},
		{"one of four replicas", 4, 4, []string{"n00"}, nil, "3 3"},
		{"a lower factor", 3, 2, []string{"n00"}, nil, "1 2"},
		{"one of two", 2, 3, []string{"n00"}, nil, "1 1"},
		{"all but one", 3, 1, []string{"n00", "n01"}, nil, "1 1"},
		{"a removal", 3, 3, nil, []string{"n00"}, "1 2"},
		{"the leaving node gets the spare one", 4, 3, []string{"n01"}, []string{"n02"}, "3 3"},
		{"the leaving node is dropped", 4, 4, []string{"n01"}, []string{"n02"}, "3 3"},
	} {
		c := still(t, tc.nodes, 1, tc.replication)
		c.setStatus(Draining, tc.drain...)
		c.setStatus(Leaving, tc.leave...)
		c.settle()
		expect(t, tc.name, c.sizes(), tc.want)
		for _, id := range tc.drain {
			if p := c.drained(id); p.Done != p.Total || p.WaitsFor != "" {
				t.Errorf("%s: the drain of %s is at %+v", tc.name, id, p)
			}
		}
		for _, id := range tc.leave {
			expect(t, tc.name, c.s.Node(id).Status.String(), "left")
		}
	}
}

func TestRetainedReplicaMovesToANewNode(t *testing.T) {
	c := still(t, 3, 1, 3)
	c.setStatus(Draining, "n00")
	c.settle()
	c.join("")
	expect(t, "with a spare node", c.drained("n00").WaitsFor, "its replicas are being moved")
	c.settle()
	if groups := c.s.groupsOf("n00"); groups > 0 || c.sizes() != "3 3" {
		t.Errorf("the drained node is in %d groups, which have %s voters", groups, c.sizes())
	}
}

func TestDrainedNodeIsTheLastResortForAThirdVoter(t *testing.T) {
	leave := func(c *cluster) { c.setStatus(Leaving, "n01") }
	for _, tc := range []struct {
		name               string
		nodes, replication int
		change             func(c *cluster)
		groups             int
	}{
		{"another node leaves", 4, 3, leave, 2},
		{"another node dies", 4, 3, func(c *cluster) { c.down["n01"] = time.Hour }, 2},
		{"another node drains", 4, 3, func(c *cluster) { c.setStatus(Draining, "n01") }, 0},
		{"it returns after a removal", 4, 3, func(c *cluster) {
			c.down["n00"] = time.Minute
			leave(c)
			c.settle()
			clear(c.down)
		}, 2},
		{"its disk is slow", 4, 3, func(c *cluster) { c.conditions["n00"] = Condition{SlowDisk: true}; leave(c) }, 0},
		{"three others remain", 5, 3, leave, 0},
		{"a lower factor", 4, 2, leave, 0},
	} {
		c := still(t, tc.nodes, 1, tc.replication)
		c.setStatus(Draining, "n00")
		c.settle()
		tc.change(c)
		c.settle()
		if p := c.drained("n00"); c.s.groupsOf("n00") != tc.groups || p.Done != p.Total || c.s.Node("n01").Status == Leaving {
			t.Errorf("%s: the drained node is at %+v, and the state is %+v", tc.name, p, c.s)
		}
	}
}

// A new meta leader has not heard from the drained node yet.
func TestRemovalWaitsForTheFirstPollOfADrainedNode(t *testing.T) {
	c := still(t, 4, 1, 3)
	c.setStatus(Draining, "n00")
	c.settle()
	c.setStatus(Leaving, "n01")
	reports := c.reports()
	reports["n00"] = NodeReport{Unheard: true, Age: time.Second}
	expect(t, "before the poll", texts(Plan(c.s, reports, c.now, c.limits)), "")
}

// A spare node that is unreachable may return, so the drain waits for it until it is dead.
func TestDrainWaitsForAnUnreachableSpareNode(t *testing.T) {
	c := still(t, 4, 1, 3)
	c.down["n03"] = time.Minute
	c.setStatus(Draining, "n00")
	c.tick()
	if p := c.drained("n00"); p.Done > 0 {
		t.Errorf("beside an unreachable node: %+v", p)
	}
	c.down["n03"] = time.Hour
	c.settle()
	if p := c.drained("n00"); p.Done != p.Total || c.sizes() != "3 3" {
		t.Errorf("beside a dead node: %+v with %s voters", p, c.sizes())
	}
}

func TestTwoDrainsKeepThreeVotersWhenTheSpareNodeDies(t *testing.T) {
	c := still(t, 4, 1, 3)
	c.down["n03"] = time.Hour
	c.setStatus(Draining, "n00", "n01")
	c.settle()
	expect(t, "voters", c.sizes(), "3 3")
	if p := c.drained("n00"); p.Done > 0 {
		t.Errorf("although the groups need one of the two nodes, the drain is at %+v", p)
	}
}

func TestRetainedNodeIsDrainedOnlyIfItMayStop(t *testing.T) {
	for want, change := range map[string]func(c *cluster, g *fakeGroup){
		"":                             func(c *cluster, _ *fakeGroup) { c.down["n00"] = time.Hour },
		"it still leads partition 1":   func(_ *cluster, g *fakeGroup) { g.leader = "n00" },
		"has no known leader":          func(_ *cluster, g *fakeGroup) { g.leader = "" },
		"are being changed":            func(_ *cluster, g *fakeGroup) { g.conf = append(g.conf, Member{ID: "gone", Voter: true}) },
		"has no majority of caught-up": func(_ *cluster, g *fakeGroup) { g.leader, g.at("n02").CaughtUp = "n01", false },
	} {
		c := still(t, 3, 1, 3)
		c.setStatus(Draining, "n00")
		c.settle()
		change(c, c.groups[1])
		p := c.drained("n00")
		if !strings.Contains(p.WaitsFor, want) || p.Total != 2 || p.Total-p.Done != boolToInt(want != "") {
			t.Errorf("got %+v, want it to wait for %q", p, want)
		}
	}
}

func TestRetainedReplicaBlocksNoSplit(t *testing.T) {
	c := still(t, 3, 1, 3)
	c.setStatus(Draining, "n00")
	c.settle()
	next, err := Apply(c.s, []Decision{{Kind: Split, Range: 1, At: op.Position{Slot: 100}}}, c.now)
	if err != nil {
		t.Fatal(err)
	}
	c.s = next
	expect(t, "during the split", c.plans(), "")
}

// The group needs one of the two voters as its third, and a leaving node could never be removed if it were that one.
func TestMetaGroupDropsALeavingVoterFirst(t *testing.T) {
	c := still(t, 5, 1, 3)
	c.setStatus(Draining, "n01", "n02")
	c.setStatus(Leaving, "n03")
	c.groups[fsm.Meta].leader = "n03"
	c.settle()
	expect(t, "the leaving node and the voters", c.s.Node("n03").Status.String()+" "+c.sizes(), "left 3 3")
}

func TestDeadMemberLosesItsMetaVote(t *testing.T) {
	for _, tc := range []struct {
		zones       string
		replication int
		dead        []string
		want        int
	}{
		{"aaaaa", 3, []string{"n00"}, 4},
		{"aaaaa", 3, []string{"n00", "n01"}, 3},
		{"aaaaa", 4, []string{"n00", "n01"}, 4},
		{"aaaaa", 5, []string{"n00", "n01"}, 5},
		{"aaa", 1, []string{"n02"}, 3},
		{"aabb", 2, []string{"n00"}, 4},
	} {
		c := inZones(t, 1, tc.zones, 1, tc.replication)
		before := len(c.s.MetaVoters)
		c.outage(func(n *Node) bool { return slices.Contains(tc.dead, n.ID) })
		if len(c.s.MetaVoters) != tc.want {
			t.Errorf("%+v: the voters are %v", tc, c.s.MetaVoters)
		}
		clear(c.down)
		c.settle()
		if len(c.s.MetaVoters) != before || !c.groups[fsm.Meta].reached(c.s.MetaGoal()) {
			t.Errorf("%+v: after the return, the voters are %v", tc, c.s.MetaVoters)
		}
	}
}

func TestDepartureBesideAFullDisk(t *testing.T) {
	c := still(t, 3, 1, 3)
	for _, g := range c.groups {
		g.leader = "n00"
	}
	canLeave := func(id string) bool { return CanLeave(c.s, c.reports(), c.limits, id) == nil }
	c.conditions = map[string]Condition{"n01": {DiskFull: true}}
	if canLeave("n02") || !canLeave("n01") {
		t.Error("only the node with the full disk may leave")
	}
	c.conditions["n02"] = Condition{DiskFull: true}
	if !canLeave("n02") {
		t.Error("a node with a full disk cannot be replaced beside another one")
	}
	delete(c.conditions, "n02")
	c.down["n02"] = time.Hour
	if !canLeave("n02") {
		t.Error("a dead node cannot be removed beside a full disk")
	}
}
