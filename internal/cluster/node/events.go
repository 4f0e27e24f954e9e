package node

import (
	"slices"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/op"
)

// MayReportBefore reports whether Config.OnChanges may still receive changes of an origin that precedes o.
func (n *Node) MayReportBefore(o *op.Origin) bool {
	return slices.ContainsFunc(n.set.All(), func(r *partition.Replica) bool { return r.MayReportBefore(o) })
}
