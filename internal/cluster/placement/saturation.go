package placement

import (
	"time"

	"kahuna/internal/op"
)

// A node is saturated from a utilization of saturatedPct, and has capacity to spare up to SparePct. The two are
// far apart, so that neither a measurement error nor the effect of a split causes a merge.
const (
	saturatedPct = 75
	SparePct     = 50
)

// BusyOpsMin is the least rate at which a range can be the cause of its leader's saturation. It also gives the
// leader enough samples to find a split point within a minute.
const BusyOpsMin = 200

// BusyRange returns the rate from which a leader looks for a point that divides the load of a range, and for how
// long that rate must have lasted.
func (l *Limits) BusyRange() (opsPerSec uint64, lasting time.Duration) {
	if l.LoadAlone {
		return l.SplitLoad, l.SplitAfter
	}
	// The planner waits for SplitAfter itself, and must know the point by then.
	return min(l.SplitLoad, BusyOpsMin), l.SplitAfter / 2
}

// Resource is what limits a saturated leader. Its value continues a sentence that begins with the node's name.
type Resource string

const (
	CPU          Resource = "is short of CPU"
	StateMachine Resource = "applies writes as fast as one core can"
	Log          Resource = "has a backlog of writes that wait for disks or the network"
)

// UtilizationPct returns the highest of the node's three measures.
func (w *Workload) UtilizationPct() uint64 {
	return max(w.CPUPct, w.Pressure.ApplyPct, w.Pressure.BacklogPct)
}

// Saturated returns the resource that limits the node, or "" if none does. w may be nil.
func (w *Workload) Saturated() Resource {
	switch {
	case w == nil || w.UtilizationPct() < saturatedPct:
		return ""
	case w.CPUPct >= saturatedPct:
		return CPU
	// A state machine that keeps less than a core busy waits for the store.
	case w.Pressure.ApplyPct >= saturatedPct && w.CPUPct*w.Pressure.Cores >= 100:
		return StateMachine
	}
	return Log
}

// leaderBound reports whether the node is saturated mostly by work that moves with its leaderships. w may be nil.
func (w *Workload) leaderBound() bool { return w.Saturated() != "" && w.Pressure.LeaderPct > SparePct }

// Bottleneck is a leader that has been saturated for Limits.SplitAfter.
type Bottleneck struct {
	Node     string
	Resource Resource
	Range    uint32 // The busiest range that the node leads.
	// Why is the reason for which Plan does not split that range. It is empty if a split is due.
	Why string
}

// Bottlenecks returns the saturated leaders in the order of s.Nodes.
func Bottlenecks(s *State, r Reports, now op.Timestamp, limits Limits) (all []Bottleneck) {
	p := planner{view: newView(s, r, now, limits), now: now}
	busiest := map[int]int{} // Range indexes by node index.
	ledOps := map[int]uint64{}
	for i, g := range p.ranges() {
		if !g.measured() {
			continue
		}
		ledOps[g.leader] += g.load.OpsPerSec
		if other, found := busiest[g.leader]; !found || g.load.OpsPerSec > p.groups[other].load.OpsPerSec {
			busiest[g.leader] = i
		}
	}
	for n, node := range p.nodes {
		i, leads := busiest[n]
		if !leads || node.workload.Saturated() == "" || node.workload.Pressure.Lasted < limits.SplitAfter {
			continue
		}
		if ledOps[n] < BusyOpsMin && !node.workload.leaderBound() {
			continue // Something other than its ranges saturates the node.
		}
		if p.groups[i].load.Measured < limits.SplitAfter && !s.Ranges[i].SplitsAt(p.groups[i].load.HalfLoad) {
			continue // The leader does not know yet whether the range has a hot key.
		}
		b := Bottleneck{Node: node.id, Resource: node.workload.Saturated(), Range: p.groups[i].id}
		switch e := p.explainLoad(i); {
		case limits.SplitLoad == 0:
			b.Why = wholeDisabled
		case limits.LoadAlone && p.groups[i].load.OpsPerSec < limits.SplitLoad:
			b.Why = wholeBelowLimit
		case !limits.LoadAlone && p.groups[i].load.OpsPerSec < BusyOpsMin:
			b.Why = wholeFewOps
		case !e.splits():
			b.Why = e.why
		}
		all = append(all, b)
	}
	return all
}
