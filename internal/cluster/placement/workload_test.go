package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
)

// machines simulates the nodes' CPU use and the transactions of their clients.
type machines struct {
	capacity     uint64   // The operations per second that a node can lead.
	floorPct     uint64   // The CPU use of a node that leads nothing.
	pressure     Pressure // What every node reports.
	transactions []Sample
	used         map[string]map[op.Timestamp]uint64 // The CPU use by node and time.
}

// crossingCost is how many operations' worth of CPU time a key costs if its transaction crosses partitions.
const crossingCost = 3

// report adds the workloads to reports that have their loads.
func (m *machines) report(c *cluster, reports Reports) {
	extra := map[uint32]uint64{}
	for _, s := range m.transactions {
		first, last := c.s.FindAt(op.Position{Slot: s.Slots[0]}), c.s.FindAt(op.Position{Slot: s.Slots[len(s.Slots)-1]})
		if first != last {
			extra[first.ID] += s.KeysPerMinute / 60 * crossingCost / 2
			extra[last.ID] += s.KeysPerMinute / 60 * crossingCost / 2
		}
	}
	samples := m.transactions // The first live node has all clients.
	for i := range c.s.Nodes {
		id := c.s.Nodes[i].ID
		n, w := reports[id], &Workload{Pressure: m.pressure}
		for j := range n.Replicas {
			if r := &n.Replicas[j]; r.Leads && c.s.FindRange(r.Range) != nil {
				r.OpsPerSec += extra[r.Range]
				n.OpsPerSec += r.OpsPerSec
				w.Windows = append(w.Windows, c.world.window(c.s.FindRange(r.Range)))
			}
		}
		w.CPUPct = min(100, m.floorPct+n.OpsPerSec*100/m.capacity)
		if m.used[id] == nil {
			m.used[id] = map[op.Timestamp]uint64{}
		}
		m.used[id][c.now] = w.CPUPct
		for at, pct := range m.used[id] {
			if at.Add(c.limits.MergeAfter.Milliseconds()) >= c.now {
				w.PeakPct = max(w.PeakPct, pct)
			}
		}
		for _, s := range samples {
			w.Samples = append(w.Samples, Sample{s.Slots, c.world.noisy(s.KeysPerMinute, uint32(s.Slots[0]), c.now)})
		}
		if c.live(id) {
			samples = nil
		}
		n.Workload = w
		reports[id] = n
	}
}

func (w *world) window(r *Range) SplitWindow {
	from, to := w.cell(r.From, false), w.cell(r.To, true)
	slotAt := func(quarters uint64) uint16 {
		cells, _ := slices.BinarySearch(w.load[from:to], w.load[from]+(w.load[to]-w.load[from])*quarters/4)
		return w.position(from + max(0, cells-1)).Slot
	}
	return SplitWindow{r.ID, slotAt(1) + 1, slotAt(3)}
}

// busyOps is a load at which simulated nodes are saturated.
const busyOps = 1 << 17

// byDefault returns a cluster with the default limits, whose leaders have measured for a long time. A load of busyOps
// takes all of one node's CPU.
func byDefault(t *testing.T, nodes, partitions int, w *world, transactions ...Sample) *cluster {
	c := loaded(t, nodes, partitions, w)
	c.limits, c.s.MinRanges = DefaultLimits(), 1
	c.machines = &machines{capacity: busyOps, transactions: transactions, used: map[string]map[op.Timestamp]uint64{}}
	c.machines.pressure = Pressure{Cores: 1, Lasted: time.Hour, RoutingClients: true}
	for _, g := range c.groups {
		g.measuring, g.measured = g.leader, time.Hour
	}
	return c
}

// pair returns transactions on two slots whose keys are a percentage of busyOps.
func pair(low, high uint16, pct uint64) Sample {
	return Sample{[]uint16{low, high}, busyOps * 60 * pct / 100}
}

// splitsAndMerges returns the planned splits and merges, followed by the reasons for leaving ranges whole.
func (c *cluster) splitsAndMerges() string {
	text := c.splits()
	for _, w := range LeftWhole(c.s, c.reports(), c.now, c.limits) {
		text += w.Why
	}
	return text
}

func (c *cluster) follower(id uint32) string {
	return c.someNode(func(n *Node) bool { return n.ID != c.groups[id].leader })
}

func (c *cluster) run(d time.Duration) {
	for range d / tick {
		c.tick()
		c.plan()
	}
}

func (c *cluster) expectRanges(when string, want int) {
	c.t.Helper()
	if len(c.s.Ranges) != want {
		c.t.Errorf("%s: %d ranges, want %d, after %v", when, len(c.s.Ranges), want, c.made)
	}
}

func TestOneSizeBoundAppliesOnAnyCluster(t *testing.T) {
	const split = "split partition 1 at slot 8192 (" + whySize + ")"
	for _, nodes := range []int{1, 3, 5} {
		expect(t, "below the bound", byDefault(t, nodes, 1, even(0, 4<<30)).splitsAndMerges(), "")
		expect(t, "at the bound", byDefault(t, nodes, 1, even(0, 5<<30)).splitsAndMerges(), split)
	}
	oneKey := newWorld(1, func(i int) (uint64, uint64) { return 0, uint64(boolToInt(i == 9)) << 33 })
	expect(t, "one large key", byDefault(t, 4, 1, oneKey).splitsAndMerges(), wholeLargeKey)
	c := byDefault(t, 3, 1, even(0, 8<<30))
	c.limits.SplitBytes = 0
	expect(t, "no limit", c.splitsAndMerges(), "")
}

func TestLoadSplitsOnlyWhenItPays(t *testing.T) {
	at := func(slot int) string { return fmt.Sprintf("split partition 1 at slot %d (%s)", slot, whySaturated) }
	const third = 5462 // Three nodes need a third and two thirds.
	w := even(busyOps, 0)
	for name, test := range map[string]struct {
		tune         func(*cluster)
		transactions []Sample
		want         string
	}{
		"no transactions":     {want: at(third)},
		"few cross":           {transactions: []Sample{pair(0, 16000, 1)}, want: at(third)},
		"very few cross":      {transactions: []Sample{{[]uint16{0, 9000}, busyOps / 10}}, want: at(third)},
		"all cross":           {transactions: []Sample{pair(0, 16000, 3)}, want: wholeCrossed},
		"a border beside":     {transactions: []Sample{pair(100, 9000, 50), pair(9500, 16000, 50)}, want: at(9001)},
		"a border below":      {transactions: []Sample{pair(5000, 16000, 50)}, want: at(5000)},
		"from the border":     {transactions: []Sample{pair(third, 16000, 50)}, want: at(third)},
		"a node is down":      {tune: func(c *cluster) { c.machines.floorPct, c.down[c.follower(1)] = 60, time.Minute }, want: wholeAllBusy},
		"an uneven border":    {transactions: []Sample{pair(3000, 13000, 50)}, want: wholeCrossed},
		"one hash tag":        {transactions: []Sample{pair(third, third, 50)}, want: at(third)},
		"spare CPU":           {tune: func(c *cluster) { c.machines.capacity *= 2 }},
		"a burst":             {tune: func(c *cluster) { c.machines.pressure.Lasted = c.limits.SplitAfter - 1 }},
		"plain clients":       {tune: func(c *cluster) { c.machines.pressure.RoutingClients = false }, want: wholeForwarded},
		"no reading yet":      {tune: func(c *cluster) { c.machines.pressure.Cores = 0 }, want: wholeUnmeasured},
		"disabled":            {tune: func(c *cluster) { c.limits.SplitLoad = 0 }},
		"all are busy":        {tune: func(c *cluster) { c.machines.floorPct = 60 }, want: wholeAllBusy},
		"no workload reports": {tune: func(c *cluster) { c.machines = nil }},
		"an explicit limit": {
			tune:         func(c *cluster) { c.limits.LoadAlone, c.machines.capacity = true, 10*busyOps },
			transactions: []Sample{pair(0, 16000, 50)}, want: "split partition 1 at slot 8192 (" + whyLoad + ")",
		},
	} {
		c := byDefault(t, 3, 1, w, test.transactions...)
		if test.tune != nil {
			test.tune(c)
		}
		expect(t, name, c.splitsAndMerges(), test.want)
	}
	inOneSlot := newWorld(4, func(i int) (uint64, uint64) { return uint64(boolToInt(i == 97 || i == 99)) * busyOps / 2, 0 })
	expect(t, "inside a hash tag", byDefault(t, 3, 1, inOneSlot, pair(24, 24, 50)).splitsAndMerges(), wholeCrossed)
}

// Each resource has its own conditions for a split, and a bottleneck names the one that is not met.
func TestBottlenecks(t *testing.T) {
	busy := even(busyOps, 0)
	hotKey := newWorld(1, func(i int) (uint64, uint64) { return uint64(boolToInt(i == 9)) * busyOps, 0 })
	fourKeys := newWorld(1, func(i int) (uint64, uint64) { return uint64(boolToInt(i%(op.Slots/4) == 9)) * busyOps, 0 })
	newLeader := byDefault(t, 3, 1, hotKey)
	newLeader.groups[1].measured = newLeader.limits.SplitAfter - 1
	cpu := Workload{CPUPct: 80, Pressure: Pressure{Cores: 1}}
	apply := Workload{CPUPct: 5, Pressure: Pressure{Cores: 64, ApplyPct: 90}}
	stalled := Workload{CPUPct: 1, Pressure: Pressure{Cores: 64, ApplyPct: 90}}
	backlog := Workload{CPUPct: 20, Pressure: Pressure{Cores: 8, BacklogPct: 90}}
	for name, test := range map[string]struct {
		c        *cluster
		leader   Workload
		resource Resource
		why      string
		limit    uint64 // An explicit split-ops-per-second.
	}{
		"one node":                     {c: byDefault(t, 1, 1, busy), leader: cpu, resource: CPU, why: wholeOneNode},
		"CPU on three nodes":           {c: byDefault(t, 3, 1, busy), leader: cpu, resource: CPU, why: wholeForwarded},
		"CPU on four":                  {c: byDefault(t, 4, 1, busy), leader: cpu, resource: CPU},
		"state machine on three":       {c: byDefault(t, 3, 1, busy), leader: apply, resource: StateMachine},
		"a stalled store on three":     {c: byDefault(t, 3, 1, busy), leader: stalled, resource: Log, why: wholeSameDisks},
		"backlog on three":             {c: byDefault(t, 3, 1, busy), leader: backlog, resource: Log, why: wholeSameDisks},
		"backlog on four":              {c: byDefault(t, 4, 1, busy), leader: backlog, resource: Log},
		"a hot key":                    {c: byDefault(t, 9, 1, hotKey), leader: cpu, resource: CPU, why: wholeHotKey},
		"a hot key on one node":        {c: byDefault(t, 1, 1, hotKey), leader: cpu, resource: CPU, why: wholeHotKey},
		"a hot key on three":           {c: byDefault(t, 3, 1, hotKey), leader: backlog, resource: Log, why: wholeHotKey},
		"a hot key over a limit":       {c: byDefault(t, 1, 1, hotKey), leader: cpu, resource: CPU, why: wholeHotKey, limit: 1000},
		"a hot key at a new leader":    {c: newLeader, leader: cpu},
		"a hot key in each range":      {c: byDefault(t, 1, 4, fourKeys), leader: cpu, resource: CPU, why: wholeOneNode},
		"crossed on three":             {c: byDefault(t, 3, 1, busy, pair(0, 16000, 9)), leader: cpu, resource: CPU, why: wholeCrossed},
		"crossed":                      {c: byDefault(t, 9, 1, busy, pair(0, 16000, 9)), leader: cpu, resource: CPU, why: wholeCrossed},
		"a partition for each node":    {c: byDefault(t, 4, 4, busy), leader: cpu, resource: CPU, why: wholeManyRanges},
		"an explicit limit":            {c: byDefault(t, 4, 1, busy), leader: cpu, resource: CPU, why: wholeBelowLimit, limit: 2 * busyOps},
		"busy with something else":     {c: byDefault(t, 4, 1, even(0, 0)), leader: cpu},
		"not saturated at a high rate": {c: byDefault(t, 4, 1, busy), leader: Workload{CPUPct: 70, Pressure: cpu.Pressure}},
	} {
		c, want := test.c, []Bottleneck(nil)
		c.machines.capacity, c.machines.pressure.RoutingClients = 10*busyOps, false
		if test.limit > 0 {
			c.limits.LoadAlone, c.limits.SplitLoad = true, test.limit
		}
		reports, leader := c.reports(), c.groups[1].leader
		w := reports[leader].Workload
		w.CPUPct, w.Pressure = test.leader.CPUPct, test.leader.Pressure
		w.Pressure.Lasted = time.Hour
		if test.resource != "" {
			want = []Bottleneck{{leader, test.resource, 1, test.why}}
		}
		if got := Bottlenecks(c.s, reports, c.now, c.limits); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
		if plan := texts(Plan(c.s, reports, c.now, c.limits)); strings.Contains(plan, "split") != (want != nil && test.why == "") {
			t.Errorf("%s: the plan is %q", name, plan)
		}
	}
}

// withLoads returns a cluster whose ranges have loads in the given proportions. Only the leader of range 1 is saturated.
// The last moved ranges got their leaders the time measured ago.
func withLoads(t *testing.T, nodes int, loads []uint64, moved int, measured time.Duration) (*cluster, Reports) {
	c := byDefault(t, nodes, len(loads), even(busyOps, 0))
	reports := c.reports()
	for _, n := range reports {
		for i := range n.Replicas {
			r := &n.Replicas[i]
			if !r.Leads || r.Range == 0 {
				continue
			}
			r.OpsPerSec, r.WritesPerSec = 100*loads[r.Range-1], 100*loads[r.Range-1]
			if int(r.Range) > len(loads)-moved {
				r.Measured = measured
			}
		}
	}
	reports[c.groups[1].leader].Workload.CPUPct = 90
	return c, reports
}

func TestSplitNeedsANodeWithRoom(t *testing.T) {
	for name, test := range map[string]struct {
		nodes    int
		loads    []uint64
		moved    int
		measured time.Duration
		want     bool
	}{
		"every node is busy":             {nodes: 5, loads: []uint64{16, 9, 9, 8, 8}},
		"a node leads nothing":           {nodes: 4, loads: []uint64{10, 10, 10}, want: true},
		"a node leads little":            {nodes: 5, loads: []uint64{14, 11, 10, 10, 5}, want: true},
		"half fits beside a light range": {nodes: 5, loads: []uint64{18, 10, 10, 6, 6}, want: true},
		"a busier range needs it":        {nodes: 5, loads: []uint64{14, 18, 9, 9}},
		"two shares":                     {nodes: 7, loads: []uint64{22, 8, 8, 8, 8, 8, 8}, want: true},
		"one range has just moved":       {nodes: 8, loads: []uint64{14, 9, 9, 9, 9, 9, 9, 1}, moved: 1, measured: freshFor},
		"five have just moved":           {nodes: 9, loads: []uint64{10, 10, 10, 5, 5, 5, 5, 5}, moved: 5, measured: 30*time.Second - 1},
		"five have stayed that idle":     {nodes: 9, loads: []uint64{10, 10, 10, 5, 5, 5, 5, 5}, moved: 5, measured: 30 * time.Second, want: true},
	} {
		c, reports := withLoads(t, test.nodes, test.loads, test.moved, test.measured)
		if plan := texts(Plan(c.s, reports, c.now, c.limits)); strings.Contains(plan, "split partition 1 ") != test.want {
			t.Errorf("%s: the plan is %q", name, plan)
		}
	}
}

func TestNewLeadersMoveNoReplicas(t *testing.T) {
	for measured, want := range map[time.Duration]bool{0: false, freshFor: true} {
		c, reports := withLoads(t, 9, []uint64{10, 10, 10, 10, 0, 0, 0, 0, 0}, 5, measured)
		if plan := texts(Plan(c.s, reports, c.now, c.limits)); strings.Contains(plan, "balancing replicas") != want {
			t.Errorf("after %v without load, the plan is %q", measured, plan)
		}
	}
}

func TestMergeOfBordersThatDoNotPay(t *testing.T) {
	twoHotKeys := newWorld(1, func(i int) (uint64, uint64) { return uint64(boolToInt(i == 10 || i == 16000)) * busyOps / 2, 0 })
	busy, large := even(busyOps, 0), even(0, 3<<30)
	noSplits := func(c *cluster) { c.limits.SplitLoad, c.machines.floorPct = 0, 20 }
	for name, test := range map[string]struct {
		c    *cluster
		tune func(*cluster)
		want int
	}{
		"split by size alone":      {c: byDefault(t, 3, 8, large), want: 1},
		"partitions is 3":          {c: byDefault(t, 3, 8, large), tune: func(c *cluster) { c.s.MinRanges = 3 }, want: 3},
		"near the bound":           {c: byDefault(t, 3, 2, even(0, 4<<30)), want: 2},
		"an explicit size":         {c: byDefault(t, 3, 8, large), tune: func(c *cluster) { c.limits.SplitBytes = 512 << 20 }, want: 8},
		"a fourth node is down":    {c: byDefault(t, 4, 8, large), tune: func(c *cluster) { c.down["n03"] = 0 }, want: 1},
		"no workload reports":      {c: byDefault(t, 3, 2, even(0, 0)), tune: func(c *cluster) { c.machines = nil }, want: 2},
		"the CPU is needed":        {c: byDefault(t, 3, 2, busy), want: 2},
		"one node":                 {c: byDefault(t, 1, 2, busy), want: 1},
		"crossed":                  {c: byDefault(t, 3, 2, busy, pair(0, 16000, 20)), want: 1},
		"crossed on five nodes":    {c: byDefault(t, 5, 2, busy, pair(0, 16000, 20)), want: 1},
		"an explicit load":         {c: byDefault(t, 3, 4, busy, pair(0, 8000, 20)), tune: func(c *cluster) { c.limits.LoadAlone, c.limits.SplitLoad = true, busyOps }, want: 4},
		"too large to become one":  {c: byDefault(t, 3, 4, even(busyOps, 6<<30), pair(0, 16000, 10)), tune: noSplits, want: 4},
		"large on five nodes":      {c: byDefault(t, 5, 2, even(0, 4<<30), pair(0, 16000, 1)), want: 2},
		"idle on five nodes":       {c: byDefault(t, 5, 4, even(0, 0)), want: 1},
		"idle, with a load limit":  {c: byDefault(t, 5, 4, even(0, 0)), tune: func(c *cluster) { c.limits.LoadAlone = true }, want: 4},
		"idle, with no load limit": {c: byDefault(t, 3, 2, large), tune: func(c *cluster) { c.limits.LoadAlone, c.limits.SplitLoad = true, 0 }, want: 1},
		"distant hot keys":         {c: byDefault(t, 3, 6, twoHotKeys, pair(10, 16000, 100)), want: 1},
	} {
		if test.tune != nil {
			test.tune(test.c)
		}
		test.c.run(2 * time.Hour)
		test.c.expectRanges(name, test.want)
		if n := test.c.made[whySize] + test.c.made[whyLoad] + test.c.made[whySaturated]; n > 0 {
			t.Errorf("%s: %d splits", name, n)
		}
	}
	c := byDefault(t, 3, 2, large)
	c.groups[2].measured = c.limits.MergeAfter - 1
	expect(t, "too early", c.splits(), "")
	c.groups[2].measured, c.groups[2].leader = time.Hour, ""
	expect(t, "no leader", c.splitsAndMerges(), "")
	c = byDefault(t, 3, 6, even(0, 9<<30))
	c.limits.AlwaysSpread = true
	for _, g := range c.groups {
		g.leader, g.measured = "n00", time.Minute
	}
	if !strings.Contains(c.plans(), "balancing leaders") {
		t.Error("leaders are not balanced while a merge is not due")
	}
}

// The last move before a merge has changed the leader of the right range. The balancers must not separate the two.
func TestPreparedMergeOutlastsANewLeader(t *testing.T) {
	c := byDefault(t, 5, 2, even(0, 0))
	left, right := c.groups[1], c.groups[2]
	c.s.Ranges[1].Replicas = c.s.Ranges[0].Replicas
	right.conf, right.leader, right.measured = left.conf, left.leader, 0
	left.measured = c.limits.MergeAfter
	expect(t, "while the new leader measures", c.plans(), "")
	left.measured--
	if plan := c.plans(); !strings.Contains(plan, "balancing") {
		t.Errorf("while no merge is due, the plan is %q", plan)
	}
}

// Pauses that are shorter than MergeAfter do not undo a split.
func TestBurstsKeepTheirSplit(t *testing.T) {
	busy, idle := even(busyOps, 0), even(0, 0)
	c := byDefault(t, 3, 1, busy)
	for range 10 {
		c.world = busy
		c.run(10 * time.Minute)
		c.world = idle
		c.run(10 * time.Minute)
	}
	if n := c.made[whyNoGain]; n > 0 || len(c.s.Ranges) == 1 {
		t.Errorf("%d ranges after %d merges", len(c.s.Ranges), n)
	}
	c.run(2 * time.Hour)
	c.expectRanges("after the bursts", 1)
}

// Under a steady workload with measurement errors, the borders stop changing. The workloads are drawn around the
// thresholds.
func TestBordersDoNotOscillate(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	made := map[string]int{}
	for seed := range uint64(*seeds) {
		rnd := rand.New(rand.NewPCG(seed, 5))
		from, width := rnd.IntN(op.Slots), op.Slots/(1+rnd.IntN(4))
		ops, bytes := uint64(1+rnd.IntN(12)), uint64(1)<<(13+rnd.IntN(10))
		w := newWorld(1, func(i int) (uint64, uint64) {
			return ops * uint64(boolToInt((i-from+op.Slots)%op.Slots < width)*op.Slots/width), bytes
		})
		w.noisePct = 15
		var transactions []Sample
		for range rnd.IntN(6) {
			a, b := uint16((from+rnd.IntN(width))%op.Slots), uint16((from+rnd.IntN(width))%op.Slots)
			transactions = append(transactions, pair(min(a, b), max(a, b), uint64(1+rnd.IntN(12))))
		}
		c := byDefault(t, []int{1, 3, 3, 3, 5, 7}[rnd.IntN(6)], 1+rnd.IntN(8), w, transactions...)
		c.machines.capacity, c.machines.floorPct = uint64(busyOps/2+rnd.IntN(busyOps)), uint64(rnd.IntN(30))
		c.limits.MergeAfter = 3 * time.Minute
		// Errors can delay a change, so the test counts reversals instead of waiting for the last change.
		reversals, removed, had := 0, map[uint16]bool{}, map[uint16]bool{}
		for range 3 * time.Hour / tick {
			c.run(tick)
			has := map[uint16]bool{}
			for _, r := range c.s.Ranges {
				has[r.From.Slot] = true
				reversals += boolToInt(removed[r.From.Slot] && !had[r.From.Slot])
			}
			for slot := range had {
				removed[slot] = removed[slot] || !has[slot]
			}
			had = has
		}
		if merges := c.made[whyIdle] + c.made[whyCrossed] + c.made[whyNoGain]; reversals > 1 || merges > 8 {
			t.Errorf("seed %d: %d merges, and %d removed borders have returned: %v", seed, merges, reversals, c.made)
		}
		for why, n := range c.made {
			made[why] += n
		}
	}
	for _, why := range []string{whySize, whySaturated, whyIdle, whyCrossed, whyNoGain} {
		if made[why] == 0 {
			t.Errorf("in no run a decision was made because %s: %v", why, made)
		}
	}
}
