package placement

// Workload is what a node measures to show whether a border between two ranges pays. Nodes send it
// to the meta leader, so the declarations in this file are a wire format.
type Workload struct {
	// CPUPct is the share of the node's cores that its process has used during about the last minute.
	CPUPct uint64
	// PeakCPUPct is the highest CPUPct during the last Limits.MergeAfter.
	PeakCPUPct uint64
	// Samples describe the node's recent writing transactions and pipelines that had several keys.
	Samples []Sample
	// Windows has an entry for each busy range that the node leads.
	Windows []SplitWindow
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

// A node is short of CPU from busyCPUPct, and has CPU to spare up to spareCPUPct. The two are far apart,
// so that neither a measurement error nor the effect of a split causes a merge.
const (
	busyCPUPct  = 75
	spareCPUPct = 50
)

// window returns the SplitWindow of a range, or the zero value, which allows no split.
func (w *Workload) window(id uint32) SplitWindow {
	for _, window := range w.Windows {
		if window.Range == id {
			return window
		}
	}
	return SplitWindow{}
}
