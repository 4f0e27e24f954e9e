package nodestatus

import (
	"context"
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

// workloadInterval is how often a node measures its utilization, and the meta leader fetches the workloads.
const workloadInterval = 10 * time.Second

// watchWorkloads measures this node's utilization until ctx is done. On the meta leader, it also fetches the workloads
// of all nodes.
func (m *Monitor) watchWorkloads(ctx context.Context) {
	var limits placement.LimitMemory
	for ok := m.cfg.CPU != nil; ok; ok = clock.Pause(ctx, workloadInterval) {
		m.utilization.add(m.takeReading(), m.cfg.Limits.MergeAfter)
		var all map[string]*placement.Workload
		if meta := m.cfg.Replicas.Get(fsm.Meta); meta != nil && meta.Leads() {
			all = m.fetchWorkloads(ctx)
			limits.Filter(all, m.cfg.Clock.Mono(), m.cfg.Limits.MergeAfter)
		} else {
			limits = placement.LimitMemory{}
		}
		m.workloads.Store(&all)
	}
}

func (m *Monitor) takeReading() reading {
	r := reading{at: m.cfg.Clock.Mono(), routing: m.cfg.RoutingClients != nil && m.cfg.RoutingClients()}
	r.used, r.waited, r.cores = m.cfg.CPU()
	r.sending, r.computing = m.cfg.LeaderWork()
	m.local.mu.Lock()
	defer m.local.mu.Unlock()
	r.led = m.local.led
	return r
}

func (m *Monitor) handleWorkload(context.Context, rpc.Empty) (placement.Workload, error) {
	return m.workload(), nil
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
	w := m.utilization.read()
	if m.cfg.Router.Version().Get() < op.V11 {
		w.Pressure.LeaderPct = 0 // Older nodes cannot decode it.
	}
	w.Samples = m.sampler.samples(m.cfg.Clock.Mono())
	m.local.mu.Lock()
	defer m.local.mu.Unlock()
	w.Windows = slices.Clone(m.local.windows)
	return w
}
