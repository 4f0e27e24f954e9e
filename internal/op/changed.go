package op

// MayHaveChanged reports whether o, with the result r, may have changed its target. It returns false
// only if the result shows that nothing has changed.
func MayHaveChanged(o Op, r *Result) bool {
	if o.ReadOnly() || r.Status != OK || Is(o, Precondition) {
		return false
	}
	switch o.(type) {
	case *Set, *Delete, *Expire, *PutRaw, *BitField, *HashSet, *HashDelete,
		*ListPush, *ListPop, *ListInsert, *ListRemove, *ListTrim, *SetAdd, *SetRemove, *SetPop,
		*SortedAdd, *SortedRemove, *SortedRemoveRange, *SortedPop:
		return r.Done
	}
	return true
}
