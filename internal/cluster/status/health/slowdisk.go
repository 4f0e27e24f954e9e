package health

import (
	"fmt"

	"kahuna/internal/base/text"
	"kahuna/internal/cluster/placement"
)

// slowDisks returns the names of the running nodes whose disks count as slow.
func (r *Report) slowDisks() []string {
	return nodesWhere(r, func(n *Node) bool { return n.Up && n.SlowDisk })
}

// describeSlowDisks returns a sentence about the slowDisks.
func (r *Report) describeSlowDisks() string {
	var slow []string
	for i := range r.Nodes {
		switch n := &r.Nodes[i]; {
		case !n.Up || !n.SlowDisk:
		case n.syncsSlowly():
			slow = append(slow, fmt.Sprintf("%s (a sync takes %s)", n.DisplayName(), text.Millis(n.SyncMilli)))
		default:
			slow = append(slow, n.DisplayName()+" (within the last minute)")
		}
	}
	return "the disk is slow on " + text.List(slow)
}

func (n *Node) syncsSlowly() bool { return n.SyncMilli > placement.SlowSync.Milliseconds() }

// diskWarnings names the slowDisks unless the reason does. It also warns if at least half of the disks are slow,
// because no leader moves then, and of the other nodes that have stalled as leaders.
func (r *Report) diskWarnings() (warnings []string) {
	if len(r.slowDisks()) > 0 && r.Reason != r.describeSlowDisks() {
		warnings = append(warnings, r.describeSlowDisks())
	}
	if stalled := nodesWhere(r, func(n *Node) bool { return n.Up && n.Stalled && !n.SlowDisk }); len(stalled) > 0 {
		warnings = append(warnings, "writes have recently stalled under the leadership of "+text.List(stalled)+
			", so other nodes lead; check the disk and the network there, including the MTU (runbook: KahunaSlowNode)")
	}
	up := nodesWhere(r, func(n *Node) bool { return n.Up })
	slow := nodesWhere(r, func(n *Node) bool { return n.Up && !n.SlowDisk && n.syncsSlowly() })
	if len(slow) > 0 && 2*len(slow) >= len(up) {
		warnings = append(warnings, fmt.Sprintf("the disks of %d of %d nodes are slow, and writes wait for syncs of over %v; "+
			"moving leaders would not help, so check the storage (runbook: KahunaSlowDisk)", len(slow), len(up), placement.SlowSync))
	}
	return warnings
}
