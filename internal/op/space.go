package op

import "slices"

// AddsNoData reports whether an operation only reads, deletes or renews. A node accepts such
// operations while its disk is too full for other writes, so that it can be emptied.
func AddsNoData(o Op) bool {
	if m := MultiOf(o); m != nil {
		return !slices.ContainsFunc(m.Ops, func(sub Op) bool { return !AddsNoData(sub) })
	}
	if writes, ok := WritesOf(o); ok {
		return !slices.ContainsFunc(writes, func(w Write) bool { return !w.Deleted })
	}
	return o.ReadOnly() || Is(o, Deletes|WhenDiskFull|Urgent)
}
