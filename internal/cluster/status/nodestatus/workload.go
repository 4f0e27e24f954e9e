package nodestatus

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/cluster/placement"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

// Late copy: it only reads.
var workloadRPC = rpc.NewMethod[rpc.Empty, placement.Workload](rpc.NodeWorkload)

const (
	// workloadInterval is how often a node measures its CPU use, and the meta leader fetches the workloads.
	workloadInterval = 10 * time.Second
	cpuHalfLife      = 20 * time.Second
)

// watchWorkloads measures this node's CPU use until ctx is done. On the meta leader, it also fetches the workloads
// of all nodes.
func (m *Monitor) watchWorkloads(ctx context.Context) {
	for ok := m.cfg.CPU != nil; ok; ok = clock.Pause(ctx, workloadInterval) {
		used, cores := m.cfg.CPU()
		m.cpu.add(used, cores, m.cfg.Clock.Mono(), m.cfg.Limits.MergeAfter)
		var all map[string]*placement.Workload
		if meta := m.cfg.Replicas.Get(fsm.Meta); meta != nil && meta.Leads() {
			all = m.fetchWorkloads(ctx)
		}
		m.workloads.Store(&all)
	}
}

// fetchWorkloads returns the workloads of the members that respond, by node ID.
func (m *Monitor) fetchWorkloads(ctx context.Context) map[string]*placement.Workload {
	var mu sync.Mutex
	own := m.workload()
	all := map[string]*placement.Workload{m.cfg.NodeID: &own}
	CallEach(ctx, m.Peers(), func(ctx context.Context, node string) bool {
		w, err := workloadRPC.Call(ctx, m.cfg.Endpoint, node, rpc.Empty{})
		if err != nil || slices.ContainsFunc(w.Samples, malformed) {
			return false
		}
		mu.Lock()
		defer mu.Unlock()
		all[node] = &w
		return true
	})
	return all
}

func malformed(s placement.Sample) bool {
	return len(s.Slots) == 0 || !slices.IsSorted(s.Slots) || s.Slots[len(s.Slots)-1] >= op.Slots
}

// workloadOf returns the workload that the last round has fetched from a node, or nil.
func (m *Monitor) workloadOf(node string) *placement.Workload {
	if all := m.workloads.Load(); all != nil {
		return (*all)[node]
	}
	return nil
}

// workload returns this node's workload.
func (m *Monitor) workload() placement.Workload {
	w := placement.Workload{Samples: m.sampler.samples(m.cfg.Clock.Mono())}
	w.CPUPct, w.PeakCPUPct = m.cpu.read()
	m.local.mu.Lock()
	defer m.local.mu.Unlock()
	w.Windows = slices.Clone(m.local.windows)
	return w
}

// cpuMeter measures the share of its cores that the process uses. It is safe for concurrent use.
type cpuMeter struct {
	mu       sync.Mutex
	started  bool
	used, at time.Duration // the CPU time and the monotonic time of the last reading
	average  float64       // in percent, with a half-life of cpuHalfLife
	// peaks holds the recent averages that no later one has reached, so it is in descending order.
	peaks []cpuPeak
}

type cpuPeak struct {
	pct uint64
	at  time.Duration
}

// add takes a reading of the process's total CPU time, and forgets the peaks that are older than keep.
func (c *cpuMeter) add(used time.Duration, cores int, now, keep time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if passed := (now - c.at).Seconds(); c.started && passed > 0 {
		pct := 100 * (used - c.used).Seconds() / passed / float64(cores)
		old := math.Exp2(-passed / cpuHalfLife.Seconds())
		c.average = old*c.average + (1-old)*min(pct, 100)
	}
	c.started, c.used, c.at = true, used, now
	latest := cpuPeak{uint64(math.Round(c.average)), now}
	c.peaks = slices.DeleteFunc(c.peaks, func(p cpuPeak) bool { return p.pct <= latest.pct || now-p.at > keep })
	c.peaks = append(c.peaks, latest)
}

// read returns the current average and the highest recent one, in percent.
func (c *cpuMeter) read() (current, peak uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.peaks) == 0 {
		return 0, 0
	}
	return c.peaks[len(c.peaks)-1].pct, c.peaks[0].pct
}
