package op

import "slices"

// AddsNoData reports whether an operation only reads or deletes. A node accepts such operations
// while its disk is too full for other writes, so that it can be emptied.
func AddsNoData(o Op) bool {
	if m := MultiOf(o); m != nil {
		return !slices.ContainsFunc(m.Ops, func(sub Op) bool { return !AddsNoData(sub) })
	}
	switch o := o.(type) {
	case *Prewrite:
		return !slices.ContainsFunc(o.Writes, func(w Write) bool { return !w.Deleted })
	case *Effects:
		return !slices.ContainsFunc(o.Writes, func(w Write) bool { return !w.Deleted })
	case *PrewriteSince:
		return AddsNoData(&o.Prewrite)
	}
	return o.ReadOnly() || Is(o, Deletes|WhenDiskFull)
}
