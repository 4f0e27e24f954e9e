package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// The cost of a write at a follower and at the meta leader, relative to that at its leader.
const followerCost, metaCost = 0.3, 1.0 / metaCostRatio

// writers simulates clients that route by key and write to all slots alike.
type writers struct {
	// demand is the rate that the clients ask for, as a multiple of what one node can lead. They get less if a
	// node reaches its limit.
	demand float64
	// cores is the size of each node. On one core the CPU is the limit, and on more the state machine.
	cores uint64
	// onDisk makes the log the limit. Every replica then costs as much as the leader.
	onDisk bool
	// slowdown is the extra cost of a write, as a multiple of its usual cost.
	slowdown float64
	// plain makes the nodes report that no client routes.
	plain bool

	history  map[string][]uint64 // The utilization of each node in each tick.
	limitOps map[string]uint64
	memory   LimitMemory
	capacity float64 // The highest rate that the current layout allows, in the unit of demand.
}

// nodeOps is the rate that one node can lead.
const nodeOps = 10_000

// report adds the loads and workloads to the reports.
func (w *writers) report(c *cluster, reports Reports) {
	costs, shares := map[string]float64{}, map[uint32]float64{}
	for i := range c.s.Ranges {
		r := &c.s.Ranges[i]
		shares[r.ID] = float64(r.LastSlot()+1-int(r.From.Slot)) / op.Slots
		for _, id := range r.Replicas {
			if w.onDisk || id == c.groups[r.ID].leader {
				costs[id] += shares[r.ID]
			} else {
				costs[id] += shares[r.ID] * followerCost
			}
		}
	}
	if len(c.s.Ranges) > 1 && !w.onDisk {
		costs[c.groups[fsm.Meta].leader] += metaCost
	}
	for id := range costs {
		costs[id] *= 1 + w.slowdown
	}
	w.capacity = 1 / slices.Max(slices.Collect(maps.Values(costs)))
	rate := min(w.demand, w.capacity)
	workloads := map[string]*Workload{}
	for id, n := range reports {
		n.Workload = &Workload{}
		workloads[id] = n.Workload
		for j := range n.Replicas {
			if r := &n.Replicas[j]; r.Leads && c.s.FindRange(r.Range) != nil {
				r.Measured, r.OpsPerSec = c.groups[r.Range].measured, c.world.noisy(uint64(shares[r.Range]*rate*nodeOps), r.Range, c.now)
				if r.Measured <= tick { // A new leader reports no load at first, and then too little.
					r.OpsPerSec = r.OpsPerSec * uint64(r.Measured/tick) / 2
				}
				r.WritesPerSec, n.OpsPerSec = r.OpsPerSec, n.OpsPerSec+r.OpsPerSec
				window := c.world.window(c.s.FindRange(r.Range))
				n.Workload.Windows = append(n.Workload.Windows, window)
				// The samples of a leader locate the middle only approximately.
				width := float64(window.Last - window.First)
				r.HalfLoad = op.Position{Slot: window.First + uint16(width*(0.42+0.16*rand.New(rand.NewPCG(uint64(r.Range), uint64(c.now))).Float64()))}
			}
		}
		w.measure(c, id, &n, uint64(90*rate*costs[id]))
		reports[id] = n
	}
	w.memory.Filter(workloads, time.Duration(c.now.UnixMilli())*time.Millisecond, c.limits.MergeAfter)
}

// measure fills the workload of a node that has a utilization.
func (w *writers) measure(c *cluster, id string, n *NodeReport, pct uint64) {
	p := &n.Workload.Pressure
	p.Cores, p.RoutingClients = w.cores, !w.plain
	switch {
	case w.onDisk:
		// A disk that keeps up has no backlog.
		n.Workload.CPUPct, p.BacklogPct = pct/4, uint64(90*boolToInt(pct >= 85 && n.OpsPerSec > 0))
	case w.cores > 1:
		n.Workload.CPUPct, p.ApplyPct = 4*pct/w.cores, pct*uint64(boolToInt(n.OpsPerSec > 0))
	default:
		n.Workload.CPUPct = pct
	}
	if p.BacklogPct > 0 {
		w.limitOps[id] = n.OpsPerSec
	}
	p.LimitOpsPerSec = w.limitOps[id]
	past := append(w.history[id], n.Workload.UtilizationPct())
	w.history[id] = past
	n.Workload.PeakPct = slices.Max(past[max(0, len(past)-1-int(c.limits.MergeAfter/tick)):])
	for i := len(past) - 2; i >= 0 && min(past[i], past[i+1]) > SparePct; i-- {
		p.Lasted += tick
	}
}

// grown returns a default cluster of three nodes, to which more have just been added.
func grown(t *testing.T, seed uint64, nodes int, w *writers) *cluster {
	c := newCluster(t, seed, 3, 0, 1, 3)
	c.settle()
	c.limits, c.world = DefaultLimits(), uniform()
	w.history, w.limitOps = map[string][]uint64{}, map[string]uint64{}
	for i := 3; i < nodes; i++ {
		c.edit(func(s *State) error { return s.Join(Node{ID: fmt.Sprint("m", i), PeerAddr: fmt.Sprint("m", i)}) })
	}
	return c
}

// uniform returns an even workload that is measured with errors.
var uniform = sync.OnceValue(func() *world {
	w := newWorld(1, func(int) (uint64, uint64) { return 1, 0 })
	w.noisePct = 5
	return w
})

// run plans for a time, and returns the number of decisions, except those that only extend a Spreading.
func (w *writers) run(c *cluster, d time.Duration) (decisions int) {
	for range d / tick {
		c.tick()
		for range 10 { // Without faults, a split or merge takes less than a tick.
			c.endChanges()
		}
		reports := c.reports()
		w.report(c, reports)
		planned := Plan(c.s, reports, c.now, c.limits)
		c.do(planned)
		decisions += len(slices.DeleteFunc(planned, func(d Decision) bool { return d.Why == whyStillNeeded }))
	}
	return decisions
}

// A saturated cluster spreads its load over new nodes within 15 minutes, then rests, and merges when the load has gone.
func TestGrowth(t *testing.T) {
	for _, test := range []struct {
		nodes  int
		cores  uint64
		within time.Duration
		want   float64 // The share of the ideal capacity.
	}{
		{3, 1, 15 * time.Minute, 0.8},
		{5, 1, 15 * time.Minute, 0.8},
		{9, 1, 15 * time.Minute, 0.8},
		{9, 64, 15 * time.Minute, 0.8},
		{27, 1, 40 * time.Minute, 0.7},
	} {
		var reached []float64
		for seed := range uint64(longtest.Pick(1, 5)) {
			name := fmt.Sprintf("%d nodes of %d cores, seed %d", test.nodes, test.cores, seed)
			w := &writers{demand: 100, cores: test.cores}
			c := grown(t, seed, test.nodes, w)
			w.run(c, test.within)
			share := w.capacity * (1 + 2*followerCost + metaCost) / float64(test.nodes)
			if reached = append(reached, share); share < test.want || len(c.s.Ranges) > test.nodes {
				t.Errorf("%s: %d ranges have %.2f of the ideal capacity, want %.2f", name, len(c.s.Ranges), share, test.want)
			}
			w.run(c, 15*time.Minute)
			if n := w.run(c, 30*time.Minute); n > 0 || c.made[whyNoGain]+c.made[whyIdle] > 0 {
				t.Errorf("%s: %d decisions under a steady load: %v", name, n, c.made)
			}
			w.demand = 0.1
			for hours := 0; hours < 6 && len(c.s.Ranges) > 1; hours++ {
				w.run(c, time.Hour)
			}
			c.expectRanges(name+", after the load", 1)
		}
		t.Logf("%d nodes of %d cores: %.2f to %.2f of the ideal capacity", test.nodes, test.cores, slices.Min(reached), slices.Max(reached))
	}
}

// A load that two leaders can serve is not spread over nine.
func TestGrowthStopsWithTheSaturation(t *testing.T) {
	w := &writers{demand: 1.1, cores: 1}
	c := grown(t, 1, 9, w)
	w.run(c, 3*time.Hour)
	if c.expectRanges("under a moderate load", 2); c.made[whySaturated] != 1 {
		t.Errorf("the decisions are %v", c.made)
	}
}

// Disks that are the limit cause splits only if some node has no replica. The backlog then vanishes, so the
// cluster tries merges twice. After that, it rests for a day.
func TestGrowthOfDisks(t *testing.T) {
	w := &writers{demand: 1.2, cores: 64, onDisk: true}
	c := grown(t, 1, 3, w)
	w.run(c, time.Hour)
	c.expectRanges("on three nodes", 1)
	c = grown(t, 1, 9, w)
	w.run(c, 15*time.Minute)
	if w.capacity < w.demand {
		t.Errorf("nine nodes have the capacity %.2f with %d ranges", w.capacity, len(c.s.Ranges))
	}
	trials, rested := 0, time.Duration(0)
	for range 24 * time.Hour / tick {
		w.run(c, tick)
		rested += tick
		if w.capacity < w.demand {
			trials += boolToInt(rested > c.limits.MergeAfter)
			rested = 0
		}
	}
	if trials > 2 || rested < 12*time.Hour {
		t.Errorf("the capacity fell short %d times, last %v ago: %v", trials, rested, c.made)
	}
	w.demand = 0.1
	w.run(c, 3*time.Hour)
	c.expectRanges("after the load", 1)
}

// Slow disks cause a split, which is undone although the load stays.
func TestSplitEndsWithItsCause(t *testing.T) {
	w := &writers{demand: 0.2, cores: 64, onDisk: true, slowdown: 5}
	c := grown(t, 1, 5, w)
	w.run(c, 2*time.Minute)
	c.expectRanges("with slow disks", 2)
	w.slowdown = 0
	w.run(c, time.Hour)
	c.expectRanges("after their recovery", 1)
}

// With as many ranges as nodes, each node ends up leading one, wherever the leaders were at first.
func TestLeadersEndUpEven(t *testing.T) {
	for seed := range uint64(40) {
		nodes := 4 + int(seed%12)
		c := newCluster(t, seed, nodes, 0, nodes, 3)
		c.settle()
		if _, leads := c.counts(); slices.Max(slices.Collect(maps.Values(leads))) != 1 {
			t.Errorf("seed %d: the leaderships are %v", seed, leads)
		}
	}
}

// The meta leader is one of three nodes that share three ranges, and three other nodes share two. No transfer relieves
// it, so a replica moves if the load needs that.
func TestReplicaMovesForALeadership(t *testing.T) {
	for demand, want := range map[float64]int{0.3: 1, 100: 0} {
		w := &writers{demand: demand, cores: 1, history: map[string][]uint64{}}
		c := newCluster(t, 1, 6, 0, 5, 3)
		c.limits, c.world = DefaultLimits(), uniform()
		for i, nodes := range []string{"012", "012", "012", "345", "345"} {
			r := &c.s.Ranges[i]
			r.Replicas, r.BootstrapPeers = nil, nil
			for _, n := range nodes {
				r.Replicas = append(r.Replicas, "n0"+string(n))
			}
			c.found(r.ID, c.s.RangeGoal(r))
		}
		c.ids = c.ids[:1+len(c.s.Ranges)]
		c.groups[fsm.Meta].leader = "n00"
		w.run(c, time.Hour)
		if _, leads := c.counts(); leads["n00"] != want || c.made["preparing a leadership transfer"] != 1-want {
			t.Errorf("at the demand %v, the leaderships are %v after %v", demand, leads, c.made)
		}
	}
}

// Under many writes, the meta leader passes its partition to a node that leads none, also along a chain.
func TestMetaLeaderCountsAsLoad(t *testing.T) {
	for ops, want := range map[uint64]int{0: 1, 1 << 17: 0} {
		for seed := range uint64(10) {
			c := newCluster(t, seed, 9, 0, 8, 3)
			c.limits.SplitLoad, c.world = 0, even(0, 0)
			c.calm()
			meta := c.groups[fsm.Meta]
			meta.leader = c.someNode(func(n *Node) bool {
				_, leads := c.counts()
				return leads[n.ID] == 1 && slices.Contains(c.s.MetaVoters, n.ID)
			})
			c.world = even(ops, 0)
			c.calm()
			if _, leads := c.counts(); leads[meta.leader] != want || slices.Max(slices.Collect(maps.Values(leads))) != 1 {
				t.Errorf("seed %d: at %d operations a second, %s leads the meta group, and the leaderships are %v", seed, ops, meta.leader, leads)
			}
		}
	}
}
