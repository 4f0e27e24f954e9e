package placement

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/state/fsm"
)

// still returns a converged cluster with nodes n00, n01, and so on.
func still(t testing.TB, nodes, partitions, replication int) *cluster {
	c := newCluster(t, 7, nodes, 0, partitions, replication)
	c.settle()
	return c
}

func (c *cluster) plans() string { return texts(Plan(c.s, c.reports(), c.now, c.limits)) }

func texts(decisions []Decision) string {
	var all []string
	for _, decision := range decisions {
		all = append(all, decision.String())
	}
	return strings.Join(all, "; ")
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func TestConvergedClusterIsLeftAlone(t *testing.T) {
	for nodes := 1; nodes < 8; nodes++ {
		expect(t, fmt.Sprint(nodes), still(t, nodes, 2*nodes, 3).plans(), "")
	}
}

func TestDeadNodeIsReplaced(t *testing.T) {
	c := still(t, 4, 1, 3)
	const want = "move replica of partition 1: n02 -> n03 (node is dead)"
	const vote = "move meta group voter: n02 -> n03 (node is dead); "
	c.down["n02"] = 0
	c.tick()
	c.down["n02"] = c.limits.DeadAfter - 1
	expect(t, "before the time", c.plans(), "")
	c.down["n02"]++
	expect(t, "after it", c.plans(), vote+want)
	r := c.reports()
	delete(r, "n02")
	expect(t, "never heard of", texts(Plan(c.s, r, c.now, c.limits)), "")
	c.down["n03"] = time.Minute
	expect(t, "the other is silent", c.plans(), "")
	delete(c.down, "n03")
	c.edit(func(s *State) error { return s.SetStatus("n03", Draining) })
	expect(t, "the other drains, and is the last resort", c.plans(), vote+want)
	c.edit(func(s *State) error { return s.SetStatus("n03", Leaving) })
	expect(t, "the other leaves", c.plans(), "remove node n03 (node is leaving and has no replicas left)")
	c.edit(func(s *State) error { return s.SetStatus("n03", Active) })
	c.groups[1].leader = ""
	expect(t, "no leader", c.plans(), strings.TrimSuffix(vote, "; "))
	c.groups[1].leader, c.down["n01"] = "n00", time.Minute
	c.groups[1].at("n01").Live, c.groups[fsm.Meta].at("n01").Live = false, false
	expect(t, "no quorum", c.plans(), "")
}

// Reports of old leaders and of unreachable nodes are ignored, and a leader's report takes
// precedence.
func TestStaleReportsAreIgnored(t *testing.T) {
	s, limits := newState(t, 5, 1, 3), DefaultLimits()
	say := func(leads bool, term, applied uint64) NodeReport {
		return NodeReport{Replicas: []ReplicaReport{{Range: 1, Leads: leads, Term: term, Applied: applied}}}
	}
	silent, unheard := say(true, 9, 9), say(true, 9, 9)
	silent.Age, unheard.Unheard = limits.LiveWithin+1, true
	r := Reports{"n00": say(true, 5, 7), "n01": say(true, 6, 6), "n02": say(false, 7, 9), "n03": silent, "n04": unheard, "missing": say(true, 9, 9)}
	if got := newView(s, r, 0, limits).bestReports(r)[0].node; got != 1 {
		t.Errorf("the report of n%02d is taken", got)
	}
	r["n00"], r["n01"] = say(false, 7, 8), say(false, 6, 20)
	if got := newView(s, r, 0, limits).bestReports(r)[0].node; got != 2 {
		t.Errorf("the report of n%02d is taken", got)
	}
	v := newView(s, r, 0, limits)
	if v.nodes[3].live || v.nodes[4].live || !v.nodes[2].live {
		t.Errorf("%+v", v.nodes)
	}
}

// A move to a node that dies or drains is undone, or dropped if the other replicas suffice.
func TestReplicaGoesBack(t *testing.T) {
	c := still(t, 6, 1, 3)
	c.s = c.s.Clone()
	c.s.Ranges[0].Replicas = []string{"n00", "n01", "n05"}
	expect(t, "on its way", c.plans(), "")
	c.edit(func(s *State) error { return s.SetStatus("n05", Draining) })
	expect(t, "it drains", c.plans(), "move replica of partition 1: n05 -> n02 ("+whyRedirect+")")
	c = still(t, 4, 1, 3)
	c.s = c.s.Clone()
	c.s.MetaVoters, c.s.Ranges[0].Replicas = []string{"n00"}, []string{"n00", "n01", "n03"}
	c.setStatus(Draining, "n02", "n03")
	if got := c.plans(); strings.Contains(got, "partition 1") {
		t.Errorf("the group needs one of the two draining nodes: %s", got)
	}
	c.setStatus(Leaving, "n02", "n03")
	if got := c.plans(); !strings.Contains(got, "remove replica of partition 1 on n03 ("+whyRedirect) {
		t.Error(got)
	}
}

// Two nodes with one address are never in one group, because Raft rejects that.
func TestNoDuplicateAddressInGroup(t *testing.T) {
	c := still(t, 5, 1, 5)
	c.down["n03"], c.down["n04"] = time.Hour, time.Hour
	c.edit(func(s *State) error { return s.Join(Node{ID: "new", PeerAddr: s.Node("n04").PeerAddr}) })
	c.tick()
	if got := c.plans(); !strings.Contains(got, "voter: n04 -> new") || !strings.Contains(got, "partition 1: n04 -> new") {
		t.Error(got)
	}
}

// A leaving node keeps its replicas and its vote while the others would have no live quorum.
func TestRemovalKeepsTheQuorum(t *testing.T) {
	c := still(t, 3, 1, 3)
	c.groups[1].leader, c.groups[fsm.Meta].leader = "n00", "n00"
	c.down["n01"] = c.limits.LiveWithin + 1
	c.edit(func(s *State) error { return s.SetStatus("n02", Leaving) })
	c.groups[1].at("n01").Live, c.groups[fsm.Meta].at("n01").Live = false, false
	expect(t, "while another is silent", c.plans(), "")
	delete(c.down, "n01")
	c.groups[1].at("n01").Live, c.groups[fsm.Meta].at("n01").Live = true, true
	if got := c.plans(); !strings.Contains(got, "remove meta group voter on n02") || !strings.Contains(got, "remove replica of partition 1 on n02") {
		t.Error(got)
	}
}

func TestRemovalWaitsForASlowDisk(t *testing.T) {
	c := still(t, 3, 1, 3)
	c.groups[1].leader, c.groups[fsm.Meta].leader = "n00", "n00"
	c.conditions["n01"] = Condition{SlowDisk: true}
	c.edit(func(s *State) error { return s.SetStatus("n02", Leaving) })
	expect(t, "while another disk is slow", c.plans(), "")
	delete(c.conditions, "n01")
	if got := c.plans(); !strings.Contains(got, "remove meta group voter on n02") || !strings.Contains(got, "remove replica of partition 1 on n02") {
		t.Error(got)
	}
}

// Replicas stay in different zones while joining nodes are balanced.
func TestZonesStayApart(t *testing.T) {
	c := newCluster(t, 3, 6, 3, 30, 3)
	for range 4 {
		c.edit(func(s *State) error {
			id := fmt.Sprintf("m%d", len(s.Nodes))
			return s.Join(Node{ID: id, PeerAddr: id, Zone: "z1"})
		})
		c.settle()
	}
	for _, r := range c.s.Ranges {
		zones := map[string]bool{}
		for _, id := range r.Replicas {
			zones[c.s.Node(id).Zone] = true
		}
		if len(zones) != 3 {
			t.Errorf("range %d: %v", r.ID, r.Replicas)
		}
	}
	if replicas, _ := c.counts(); replicas["m6"] == 0 {
		t.Error("those that joined have nothing", replicas)
	}
	if n := c.made[whySpread]; n > 0 {
		t.Errorf("%d times two replicas came into one zone", n)
	}
}

// A leaving node is not removed while a group without a leader might still contain it.
func TestNodeRemovalWaitsForEveryLeader(t *testing.T) {
	c := still(t, 5, 2, 1)
	c.s = c.s.Clone()
	c.s.MetaVoters = []string{"n00", "n01", "n02"}
	for range 10 {
		c.tick()
	}
	c.edit(func(s *State) error { return s.SetStatus("n04", Leaving) })
	c.down["n04"] = time.Hour
	c.tick()
	leader := c.groups[1].leader
	c.groups[1].leader = ""
	expect(t, "partition 1 has no leader", c.plans(), "")
	c.groups[1].leader = leader
	expect(t, "it has one", c.plans(), "remove node n04 (node is leaving and has no replicas left)")
}

func TestChangesAtOnce(t *testing.T) {
	c := still(t, 6, 40, 3)
	c.limits.ChangesAtOnce, c.limits.CopiesAtOnce = 3, 100
	c.down["n00"] = time.Hour
	c.tick()
	decisions := func() int { return strings.Count(c.plans(), "replica of partition") }
	if n := decisions(); n != 3 {
		t.Errorf("%d decisions", n)
	}
	c.do(Plan(c.s, c.reports(), c.now, c.limits))
	if n := decisions(); n != 0 {
		t.Errorf("%d decisions with three in flight: %s", n, c.plans())
	}
	c.tick()
	c.limits.ChangesAtOnce, c.limits.CopiesAtOnce = 100, 1
	if n := decisions(); n > 5 {
		t.Errorf("%d decisions to five nodes that may receive one each", n)
	}
}

// The range that is closest to losing its quorum is repaired first.
func TestMostUrgentFirst(t *testing.T) {
	c := still(t, 7, 7, 5)
	c.limits.ChangesAtOnce = 1
	c.down["n00"], c.down["n01"] = time.Hour, time.Minute
	c.tick()
	first := Plan(c.s, c.reports(), c.now, c.limits)
	for _, decision := range first {
		if r := c.s.FindRange(decision.Range); decision.Kind == SetReplicas && !slices.Contains(r.Replicas, "n01") {
			t.Errorf("%v: %v can lose more", decision, r.Replicas)
		}
	}
	if len(first) == 0 {
		t.Error("nothing was planned")
	}
}

// One node leads all nine partitions. The planner gives them only to nodes of its rank.
func TestLeadersAreBalancedWithinARank(t *testing.T) {
	for name, tc := range map[string]struct {
		n01   Condition
		zones []string
		lags  bool
		want  [2]int // The transfers to n01 and n02.
	}{
		"all are fit":         {want: [2]int{3, 3}},
		"a slow disk":         {n01: Condition{SlowDisk: true}, want: [2]int{0, 4}},
		"slow syncs":          {n01: Condition{SyncTime: time.Second}, want: [2]int{0, 4}},
		"a full disk":         {n01: Condition{DiskFull: true}, want: [2]int{0, 4}},
		"just returned":       {n01: Condition{Returned: true}, want: [2]int{0, 4}},
		"in the best zone":    {zones: []string{"n00"}},
		"not in the best one": {zones: []string{"n01"}},
		"a member is behind":  {lags: true},
	} {
		c := still(t, 3, 9, 3)
		c.s.LeaderZones, c.limits.AlwaysSpread = tc.zones, true
		for i := range c.s.Nodes {
			c.s.Nodes[i].Zone = c.s.Nodes[i].ID
		}
		for _, g := range c.groups {
			g.leader, g.at("n01").CaughtUp = "n00", !tc.lags
		}
		c.conditions["n01"] = tc.n01
		if got := c.plans(); [2]int{strings.Count(got, "-> n01"), strings.Count(got, "-> n02")} != tc.want {
			t.Errorf("%s: %s", name, got)
		}
	}
}

// Unknown leaders delay balancing, because they may be on the nodes that seem underloaded.
func TestUnknownLeadersDelayBalance(t *testing.T) {
	c := still(t, 3, 9, 3)
	c.limits.AlwaysSpread = true
	for _, id := range c.ids[1:] {
		c.groups[id].leader = "n00"
	}
	if got := c.plans(); strings.Count(got, "balancing leaders") != 6 {
		t.Error(got)
	}
	for _, id := range c.ids[1:7] {
		c.groups[id].leader = ""
	}
	expect(t, "six may be anywhere", c.plans(), "")
}

// A meta vote that was moving to a node that dies goes back.
func TestVoteGoesBack(t *testing.T) {
	c := still(t, 4, 1, 1)
	c.s = c.s.Clone()
	c.s.MetaVoters = []string{"n00", "n01", "n03"}
	expect(t, "on its way", c.plans(), "")
	c.down["n03"] = time.Hour
	if got := c.plans(); !strings.HasPrefix(got, "move meta group voter: n03 -> n02 ("+whyRedirect) {
		t.Error(got)
	}
}

// A joining node gets its share, and no other replicas move.
func TestJoinMovesItsShare(t *testing.T) {
	for _, nodes := range []int{3, 5, 20} {
		c := newCluster(t, 3, nodes, 0, 30, 3)
		c.settle()
		before := c.made["balancing replicas"]
		c.edit(func(s *State) error { return s.Join(Node{ID: "m", PeerAddr: "m"}) })
		c.settle()
		c.checkEnd()
		moved, share := c.made["balancing replicas"]-before, 90/(nodes+1)
		if moved > share || moved < share-2 {
			t.Errorf("%d nodes: %d moves for a share of %d", nodes, moved, share)
		}
	}
}

func TestCanLeave(t *testing.T) {
	for _, test := range []struct {
		name        string
		nodes       int
		replication int
		change      func(c *cluster)
		node        string
		want        string
	}{
		{"one of three", 3, 3, nil, "n00", ""},
		{"one of one", 1, 3, nil, "n00", "no other live, active node can take partition 1"},
		{"the only copy", 3, 1, nil, "n00", ""},
		{"unknown node", 3, 3, nil, "missing", "no such node"},
		{"a second is down", 3, 3, func(c *cluster) { c.down["n01"] = 0 }, "n00", "partition 1 would have 1 of 2 voters live"},
		{"a spare helps", 4, 3, func(c *cluster) { c.down["n01"] = 0 }, "n00", ""},
		{"a dead one", 3, 3, func(c *cluster) { c.down["n01"] = 0 }, "n01", ""},
		{"without a quorum", 3, 3, func(c *cluster) { c.down["n01"], c.down["n02"] = 0, 0 }, "n00", "partition 1 has no known leader"},
		{"all others drain", 3, 3, func(c *cluster) {
			c.edit(func(s *State) error { return errors.Join(s.SetStatus("n01", Draining), s.SetStatus("n02", Draining)) })
		}, "n00", "no other live, active node can take"},
		{"it has left", 5, 1, func(c *cluster) {
			c.s.MetaVoters, c.groups[fsm.Meta] = []string{"n00"}, &fakeGroup{}
			c.edit(func(s *State) error { return s.Leave("n04") })
		}, "n04", ""},
	} {
		c := still(t, test.nodes, 1, test.replication)
		if test.change != nil {
			test.change(c)
		}
		c.tick()
		err := CanLeave(c.s, c.reports(), c.limits, test.node)
		if test.want == "" && err != nil || test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
			t.Errorf("%s: %v, want %q", test.name, err, test.want)
		}
	}
}

func TestDrainProgress(t *testing.T) {
	c := still(t, 4, 12, 3)
	if p := c.drained("n00"); p.Done != 0 || p.Total != 10 {
		t.Errorf("before: %+v", p)
	}
	c.edit(func(s *State) error { return s.SetStatus("n00", Leaving) })
	for last := -1; c.s.Node("n00").Status == Leaving; {
		p := c.drained("n00")
		if p.Done < last || p.Total != 10 {
			t.Fatalf("%+v after %d", p, last)
		}
		last = p.Done
		c.tick()
		c.plan()
	}
	if p := c.drained("missing"); p != (DrainProgress{}) {
		t.Error(p)
	}
}

// Decisions that were planned for another State are rejected as a whole.
func TestApplyRefusesWhatDoesNotFit(t *testing.T) {
	s := newState(t, 4, 2, 3)
	for _, decision := range []Decision{{Kind: SetReplicas, Range: 9, To: "n03"}, {Kind: SetReplicas, Range: 1, From: "n03", To: "n00"},
		{Kind: SetReplicas, Range: 1, To: "n00"}, {Kind: SetReplicas, Range: 1, To: "missing"}, {Kind: SetMetaVoters, From: "n03"},
		{Kind: RemoveNode, From: "n00"}, {}} {
		if next, err := Apply(s, []Decision{{Kind: SetReplicas, Range: 2, From: "n01", To: "n00"}, decision}, 1); err == nil {
			t.Errorf("%v: %+v", decision, next)
		}
	}
	next, err := Apply(s, []Decision{{Kind: TransferLeader, Range: 1, To: "n00"}}, 1)
	if err != nil || next != s {
		t.Error("an order is no edit", err)
	}
	next, err = Apply(s, []Decision{{Kind: SetReplicas, Range: 1, From: "n01", To: "n03"}}, 1)
	if err != nil || fmt.Sprint(next.Ranges[0].Replicas) != "[n00 n02 n03]" || next.Ranges[0].BootstrapPeers != nil || s.Ranges[0].BootstrapPeers == nil {
		t.Errorf("%+v, %v", next, err)
	}
}
