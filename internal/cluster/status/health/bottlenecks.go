package health

import (
	"fmt"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
)

// Bottleneck describes a leader that has been saturated for a minute.
type Bottleneck struct {
	Node      string `json:"node"`
	Problem   string `json:"problem"`   // continues a sentence that begins with the node's name
	Partition uint32 `json:"partition"` // the busiest one that the node leads
	// NotSplit is why the cluster does not split the partition. It is empty if a split is due.
	NotSplit string `json:"not_split,omitempty"`
}

// bottlenecksShown limits the bottlenecks that get a warning of their own.
const bottlenecksShown = 3

// addBottlenecks adds the saturated leaders that the meta leader has found, and warns of them.
func (v *view) addBottlenecks(r *Report, found []placement.Bottleneck) {
	for _, b := range found {
		r.Bottlenecks = append(r.Bottlenecks, Bottleneck{v.state.DisplayName(b.Node), string(b.Resource), b.Range, b.Why})
	}
	for _, b := range r.Bottlenecks[:min(len(found), bottlenecksShown)] {
		outlook := "will be split"
		if b.NotSplit != "" {
			outlook = "is not split: " + b.NotSplit
		}
		r.Warnings = append(r.Warnings, fmt.Sprintf("%s limits the throughput, because it %s; its partition %d %s (see docs/operations/scale.md)",
			b.Node, b.Problem, b.Partition, outlook))
	}
	if more := len(found) - bottlenecksShown; more > 0 {
		r.Warnings = append(r.Warnings, "the throughput is also limited by "+text.Count(more, "other leader"))
	}
}
