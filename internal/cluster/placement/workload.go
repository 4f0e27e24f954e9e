package placement

import "time"

// Workload is what a node measures to show whether a border between two ranges pays. Nodes send it
// to the meta leader, so the declarations in this file are a wire format.
type Workload struct {
	// CPUPct is the share of the node's cores that its process has used, or has waited for, during about the
	// last minute.
	CPUPct uint64
	// PeakPct is the highest utilization during the last Limits.MergeAfter. It counts the ranges that the node
	// leads as if they were one, and omits the waits for a core while the node has capacity to spare.
	PeakPct uint64
	// Samples describe the node's recent writing transactions and pipelines that had several keys.
	Samples []Sample
	// Windows has an entry for each busy range that the node leads.
	Windows []SplitWindow
	// Pressure is zero until the node has taken its first reading.
	Pressure Pressure `codec:"omitempty"`
}

// Pressure holds the measures that show whether a node is saturated although it has idle cores.
type Pressure struct {
	// Cores is the number of cores that the process may use.
	Cores uint64
	// ApplyPct is the highest partition.Load.Applying of the ranges that the node leads.
	ApplyPct uint64
	// BacklogPct is the sum of their partition.Load.Backlog, because they share the node's disk and link. It is at least the
	// share of the time in which entries wait for that link (partition.Metrics.Sending).
	BacklogPct uint64
	// Lasted is for how long the node has had no capacity to spare.
	Lasted time.Duration `codec:"ms"`
	// LimitOpsPerSec is the highest rate that the node led when a backlog or waits for a core last saturated it, or 0
	// if that was long ago.
	LimitOpsPerSec uint64
	// RoutingClients is set if the node has recently served a client that sends requests to their leaders.
	RoutingClients bool
	// LeaderPct is the utilization by work that only a leader does: the higher of the share of the cores that runs long scripts
	// and reads, and the share of the time in which entries wait for the link. It is 0 below cluster version 11.
	LeaderPct uint64 `codec:"omitempty"`
}

// Sample stands for the transactions and pipelines that resemble a sampled one.
type Sample struct {
	// Slots are the slots of the keys, in ascending order. A slot with several keys appears twice.
	Slots []uint16
	// KeysPerMinute is the rate of the transactions times the number of keys in each.
	KeysPerMinute uint64
}

// SplitWindow holds the slots at whose start a split leaves each side of a range at least a quarter
// of its load.
type SplitWindow struct {
	Range       uint32
	First, Last uint16
}

// window returns the SplitWindow of a range, or the zero value, which allows no split.
func (w *Workload) window(id uint32) SplitWindow {
	for _, window := range w.Windows {
		if window.Range == id {
			return window
		}
	}
	return SplitWindow{}
}

// slotAt estimates the slot before which a range has a share of its load. half is the slot for one half.
func (w SplitWindow) slotAt(share float64, half uint16) uint16 {
	switch {
	case half < w.First || half > w.Last:
		return half
	case share < 0.5:
		return half - uint16(float64(half-w.First)*min(1, 4*(0.5-share)))
	}
	return half + uint16(float64(w.Last-half)*min(1, 4*(share-0.5)))
}
