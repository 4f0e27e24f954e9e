package placement

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// leadAt makes one node the leader of all groups.
func (c *cluster) leadAt(id string) {
	for _, g := range c.groups {
		g.leader, g.measuring = id, id
	}
}

// leaders returns the sorted nodes that lead a group.
func (c *cluster) leaders() (ids []string) {
	for _, g := range c.groups {
		ids = append(ids, g.leader)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// gathered returns a default cluster of three nodes and six partitions, all of which n00 leads.
func gathered(t *testing.T, w *world, transactions ...Sample) *cluster {
	c := byDefault(t, 3, 6, w, transactions...)
	c.s.MinRanges = 6
	c.leadAt("n00")
	clear(c.made)
	return c
}

func TestGathering(t *testing.T) {
	const gather = "transfer leader of partition 2: n01 -> n00 (gathering leaders)"
	for name, test := range map[string]struct {
		tune func(*cluster)
		want string
	}{
		"all are fit":           {func(*cluster) {}, gather},
		"a third node is down":  {func(c *cluster) { c.down["n02"] = time.Minute }, gather},
		"paused":                {func(c *cluster) { c.limits.Transfers = 0 }, ""},
		"a new leader":          {func(c *cluster) { c.groups[2].measured = zoneHandoverAfter - 1 }, ""},
		"a member is behind":    {func(c *cluster) { c.groups[2].at("n02").CaughtUp = false }, ""},
		"no meta leader":        {func(c *cluster) { c.groups[fsm.Meta].leader = "" }, ""},
		"meta has a slow disk":  {func(c *cluster) { c.conditions["n00"] = Condition{SlowDisk: true} }, ""},
		"meta syncs slowly":     {func(c *cluster) { c.conditions["n00"] = Condition{SyncTime: 2 * SlowSync} }, ""},
		"meta's disk is slower": {func(c *cluster) { c.conditions["n00"] = Condition{SlowerDisk: true} }, ""},
		"meta was deposed":      {func(c *cluster) { c.conditions["n00"] = Condition{Deposed: true} }, ""},
		"meta is draining":      {func(c *cluster) { c.s.Node("n00").Status = Draining }, ""},
		"meta is in a far zone": {func(c *cluster) { c.s.Node("n01").Zone, c.s.LeaderZones = "a", []string{"a"} }, ""},
	} {
		c := gathered(t, even(0, 0))
		c.groups[2].leader = "n01"
		test.tune(c)
		expect(t, name, c.plans(), test.want)
	}
}

func TestOnlyPartitionsOnEveryNodeAreGathered(t *testing.T) {
	for name, test := range map[string]struct {
		nodes, partitions int
		tune              func(*State)
		want              bool
	}{
		"three nodes":         {3, 6, func(*State) {}, true},
		"one partition":       {3, 1, func(*State) {}, false},
		"four nodes":          {4, 6, func(*State) {}, false},
		"a fourth one drains": {4, 6, func(s *State) { s.Nodes[3].Status = Draining }, false},
		"a fourth one leaves": {4, 6, func(s *State) { s.Nodes[3].Status = Leaving }, true},
		"five replicas":       {5, 6, func(s *State) { s.Replication = 5 }, true},
	} {
		c := newCluster(t, 1, test.nodes, 0, test.partitions, 3)
		test.tune(c.s)
		limits := DefaultLimits()
		if got := c.s.LeadersTogether(&limits); got != test.want {
			t.Errorf("%s: LeadersTogether is %t", name, got)
		}
	}
}

func TestSpreadingNeedsTheReasonsForASplit(t *testing.T) {
	for name, test := range map[string]struct {
		tune         func(*cluster)
		transactions []Sample
		want         bool
	}{
		"saturated":      {want: true},
		"few cross":      {transactions: []Sample{pair(0, 16000, 1)}, want: true},
		"many cross":     {transactions: []Sample{pair(0, 16000, 20)}},
		"plain clients":  {tune: func(c *cluster) { c.machines.pressure.RoutingClients = false }},
		"spare CPU":      {tune: func(c *cluster) { c.machines.capacity *= 2 }},
		"a burst":        {tune: func(c *cluster) { c.machines.pressure.Lasted = c.limits.SplitAfter - 1 }},
		"all are busy":   {tune: func(c *cluster) { c.machines.floorPct = 60 }},
		"no reading yet": {tune: func(c *cluster) { c.machines.pressure.Cores = 0 }},
		"a new leader":   {tune: func(c *cluster) { c.groups[1].measured = freshFor - 1 }},
		"the only node of its zone": {
			tune: func(c *cluster) { c.s.Node("n00").Zone, c.s.LeaderZones = "a", []string{"a"} },
		},
		"an explicit limit": {
			tune: func(c *cluster) { c.limits.LoadAlone, c.machines.capacity = true, 10*busyOps }, want: true,
		},
	} {
		c := gathered(t, even(busyOps, 0), test.transactions...)
		if test.tune != nil {
			test.tune(c)
		}
		if plan := c.plans(); strings.Contains(plan, whyRouted) != test.want {
			t.Errorf("%s: the plan is %q", name, plan)
		}
	}
}

// boundBy returns the reports of a gathered cluster with plain clients and few operations, whose leader has a workload.
func boundBy(c *cluster, w Workload) Reports {
	c.machines.pressure.RoutingClients = false
	reports := c.reports()
	w.Pressure.Cores = 1
	*reports["n00"].Workload = w
	return reports
}

func TestWorkOfLeadersSpreadsThem(t *testing.T) {
	for name, test := range map[string]struct {
		w    Workload
		want bool
	}{
		"sending":         {w: Workload{Pressure: Pressure{BacklogPct: 95, LeaderPct: 95, Lasted: time.Minute}}, want: true},
		"scripts":         {w: Workload{CPUPct: 90, Pressure: Pressure{LeaderPct: 70, Lasted: time.Minute}}, want: true},
		"a burst":         {w: Workload{CPUPct: 90, Pressure: Pressure{LeaderPct: 70, Lasted: time.Minute - 1}}},
		"spare capacity":  {w: Workload{CPUPct: 70, Pressure: Pressure{LeaderPct: 70, Lasted: time.Minute}}},
		"its disk":        {w: Workload{Pressure: Pressure{BacklogPct: 95, Lasted: time.Minute}}},
		"its own clients": {w: Workload{CPUPct: 90, Pressure: Pressure{LeaderPct: 10, Lasted: time.Minute}}},
		"a costly border": {w: Workload{CPUPct: 90, Samples: []Sample{pair(0, 16000, 20)}, Pressure: Pressure{LeaderPct: 70, Lasted: time.Minute}}},
	} {
		c := gathered(t, even(0, 0))
		if plan := texts(Plan(c.s, boundBy(c, test.w), c.now, c.limits)); strings.Contains(plan, whyLeaderBound) != test.want {
			t.Errorf("%s: the plan is %q", name, plan)
		}
	}
}

func TestWorkOfLeadersKeepsThemSpread(t *testing.T) {
	for pct, want := range map[uint64]string{40: whyStillNeeded, 10: whyTogether} {
		c := gathered(t, even(0, 0))
		c.s.Spreading = Spreading{Active: true, Until: c.now, Hold: spreadHoldMin}
		if plan := texts(Plan(c.s, boundBy(c, Workload{Pressure: Pressure{LeaderPct: pct}}), c.now, c.limits)); !strings.Contains(plan, want) {
			t.Errorf("at %d%%, the plan is %q", pct, plan)
		}
	}
}

// No single range is busy, but together they saturate their leader.
func TestBottleneckOfSeveralRanges(t *testing.T) {
	for opsPerRange, want := range map[uint64]int{BusyOpsMin / 4: 1, BusyOpsMin / 10: 0} {
		c := gathered(t, even(0, 0))
		reports := boundBy(c, Workload{Pressure: Pressure{BacklogPct: 95, Lasted: time.Minute}})
		for i := range reports["n00"].Replicas {
			reports["n00"].Replicas[i].OpsPerSec = opsPerRange
		}
		if got := Bottlenecks(c.s, reports, c.now, c.limits); len(got) != want || want > 0 && got[0].Why != wholeFewOps {
			t.Errorf("with %d operations a second in each range, the bottlenecks are %v", opsPerRange, got)
		}
	}
}

func TestBottleneckNamesWhatKeepsLeadersTogether(t *testing.T) {
	plain := gathered(t, even(busyOps, 0))
	plain.machines.pressure.RoutingClients = false
	for want, c := range map[string]*cluster{wholeForwarded: plain, wholeCrossed: gathered(t, even(busyOps, 0), pair(2700, 2800, 20))} {
		c.world = newWorld(1, func(i int) (uint64, uint64) { return 8 * uint64(1+boolToInt(i > 14000)), 0 })
		if got := Bottlenecks(c.s, c.reports(), c.now, c.limits); len(got) != 1 || got[0].Why != want {
			t.Errorf("got %v, want the reason %q", got, want)
		}
	}
}

// The groups of a node that gives up its leaderships choose the same successor, so each moves once.
func TestLeadersStayTogetherThroughFaults(t *testing.T) {
	for seed := range uint64(20) {
		c := gathered(t, even(0, 0))
		c.rnd = rand.New(rand.NewPCG(seed, 2))
		c.conditions["n00"] = Condition{SlowDisk: true}
		c.run(time.Hour)
		if leaders := c.leaders(); !slices.Equal(leaders, []string{"n01"}) || len(c.made) > 0 {
			t.Errorf("seed %d: after a slow disk, %v lead, and the decisions are %v", seed, leaders, c.made)
		}
		delete(c.conditions, "n00")
		c.down["n01"] = 0
		c.run(time.Minute)
		leaders := c.leaders()
		delete(c.down, "n01")
		c.run(time.Hour)
		if len(leaders) != 1 || !slices.Equal(c.leaders(), leaders) {
			t.Errorf("seed %d: %v led after a crash, and %v after the restart", seed, leaders, c.leaders())
		}
	}
}

// underWriters returns a gathered cluster whose load comes from w.
func underWriters(t *testing.T, w *writers) *cluster {
	c := gathered(t, uniform())
	c.machines = nil
	w.history, w.limitOps = map[string][]uint64{}, map[string]uint64{}
	return c
}

func TestLeadersGatherWhenTheReasonHasGone(t *testing.T) {
	for name, end := range map[string]func(*writers){
		"the load falls":       func(w *writers) { w.demand = 0.2 },
		"clients stop routing": func(w *writers) { w.plain = true },
	} {
		w := &writers{demand: 1.2, cores: 1}
		c := underWriters(t, w)
		w.run(c, 3*time.Minute)
		if w.capacity < w.demand {
			t.Errorf("%s: the capacity is %.2f with the leaders %v", name, w.capacity, c.leaders())
		}
		w.run(c, time.Hour)
		end(w)
		w.run(c, spreadHoldMin-tick)
		if len(c.leaders()) == 1 {
			t.Errorf("%s: the leaders were gathered before the hold had passed", name)
		}
		w.run(c, spreadHoldMin+time.Minute)
		if len(c.leaders()) != 1 {
			t.Errorf("%s: the leaders are %v after %v", name, c.leaders(), c.made)
		}
	}
}

// A steady load, drawn around the thresholds, spreads the leaders at most once, also if the meta leader changes.
func TestSteadyLoadSpreadsLeadersOnce(t *testing.T) {
	spread := map[int]int{}
	for seed := range uint64(longtest.Pick(20, 100)) {
		rnd := rand.New(rand.NewPCG(seed, 6))
		w := &writers{demand: 0.4 + rnd.Float64(), cores: []uint64{1, 64}[rnd.IntN(2)]}
		c := underWriters(t, w)
		w.run(c, time.Hour)
		transfers := c.made[whyBalance]
		w.run(c, 2*time.Hour)
		if c.made[whyBalance] > transfers {
			t.Errorf("seed %d: leaders still move after an hour: %v", seed, c.made)
		}
		c.groups[fsm.Meta].leader = "n01"
		w.run(c, time.Hour)
		if c.made[whyRouted] > 1 || c.made[whyTogether] > 0 {
			t.Errorf("seed %d: at the demand %.2f, the decisions are %v", seed, w.demand, c.made)
		}
		spread[c.made[whyRouted]]++
	}
	if spread[0] == 0 || spread[1] == 0 {
		t.Errorf("the runs by their number of spreadings are %v, want both kinds", spread)
	}
}

// A load or a routing client that returns within hours causes at most three gatherings, and none if its pauses are
// shorter than the first hold.
func TestPeriodicLoadSettlesLeaders(t *testing.T) {
	longtest.SkipIfQuick(t)
	for pause, gatherings := range map[time.Duration]int{3 * time.Minute: 0, 20 * time.Minute: 1, 3 * time.Hour: 2, 11 * time.Hour: 3} {
		for name, idle := range map[string]writers{"load": {demand: 0.01}, "routing": {demand: 1.2, plain: true}} {
			w := &writers{cores: 1}
			c := underWriters(t, w)
			for range 6 {
				w.demand, w.plain = 1.2, false
				w.run(c, 10*time.Minute)
				w.demand, w.plain = idle.demand, idle.plain
				w.run(c, pause)
			}
			if c.made[whyTogether] != gatherings || !c.s.Spreading.Active {
				t.Errorf("%s that pauses for %v: the decisions are %v, want %d gatherings", name, pause, c.made, gatherings)
			}
		}
	}
}

func TestHoldStartsAgainAfterARest(t *testing.T) {
	s := Spreading{Until: op.Timestamp(0).Add(1), Hold: spreadHoldMax}
	s.extend(s.Until.Add(limitRecurrence.Milliseconds() + 1))
	if s.Hold != spreadHoldMin {
		t.Errorf("the hold is %v, want %v", s.Hold, spreadHoldMin)
	}
}

// These bytes are stored.
func TestSpreadingIsStored(t *testing.T) {
	s := still(t, 3, 2, 3).s.Clone()
	s.Version, s.Spreading = op.V10, Spreading{Active: true, Until: 7, Hold: spreadHoldMin}
	for suffix, zones := range map[string][]string{"0900010780f092cbdd08": nil, "09010161010780f092cbdd08": {"a"}} {
		s.LeaderZones = zones
		encoded := s.Encode()
		if text := fmt.Sprintf("%x", encoded); !strings.HasPrefix(text, "05") || !strings.HasSuffix(text, suffix) {
			t.Errorf("got %s, want format 5 and the suffix %s", text, suffix)
		}
		got, err := Decode(encoded)
		if err != nil || got.Spreading != s.Spreading || !reflect.DeepEqual(got.LeaderZones, zones) {
			t.Errorf("%x was read as %+v, %v", encoded, got, err)
		}
	}
	s.Version = op.V9
	if s.Validate() == nil {
		t.Error("cluster version 9 accepts a Spreading")
	}
}
