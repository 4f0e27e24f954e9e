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

// addSlowDisks degrades the report if some disks are much slower than the rest. It warns if at least half of them are
// slow, because no leader moves then.
func (r *Report) addSlowDisks() {
	var slow []string
	var up, aboveLimit int
	var longest int64
	for i := range r.Nodes {
		n := &r.Nodes[i]
		if !n.Up {
			continue
		}
		up++
		isAbove := n.SyncMilli > placement.SlowSync.Milliseconds()
		switch {
		case n.SlowDisk && isAbove:
			slow = append(slow, fmt.Sprintf("%s (a sync takes %s)", n.Name, text.Millis(n.SyncMilli)))
		case n.SlowDisk:
			slow = append(slow, n.Name+" (within the last minute)")
		case isAbove:
			aboveLimit++
			longest = max(longest, n.SyncMilli)
		}
	}
	if len(slow) > 0 {
		r.Degrade("the disk is slow on " + text.List(slow))
	}
	if aboveLimit > 0 && 2*aboveLimit >= up {
		r.Warnings = append(r.Warnings, fmt.Sprintf("the disks of %d of %d nodes are slow, and writes wait for syncs of up to %s; "+
			"moving leaders would not help, so check the storage (runbook: KahunaSlowDisk)", aboveLimit, up, text.Millis(longest)))
	}
}
