package op

// A Result has room for three numbers, whose meaning depends on the operation. The views in this file
// give them names and types. Each operation documents which view its result has.

// KeyResult describes a key.
type KeyResult struct {
	Type  Type
	Lease LeaseID
	// OmittedBytes is the size of a collection that is too large to return as one value, or 0.
	OmittedBytes int64
}

// Key returns the view for reads of a key of any type.
func (r *Result) Key() KeyResult { return KeyResult{Type(r.Int), LeaseID(r.second), r.third} }

// SetKey stores what Key returns.
func (r *Result) SetKey(k KeyResult) {
	r.Int, r.second, r.third = int64(k.Type), int64(k.Lease), k.OmittedBytes
}

// CollectionResult describes a collection after an operation.
type CollectionResult struct {
	Len int64 // the number of elements
	// Updated is the number of existing elements that the operation has changed. Only SortedAdd
	// counts them.
	Updated int64
}

// Collection returns the view for operations on collections.
func (r *Result) Collection() CollectionResult { return CollectionResult{r.second, r.third} }

// SetCollection stores what Collection returns.
func (r *Result) SetCollection(c CollectionResult) { r.second, r.third = c.Len, c.Updated }

// SeqRange is a run of a sequence's values.
type SeqRange struct{ First, Last, Step int64 }

// Range returns the view for SeqNext.
func (r *Result) Range() SeqRange { return SeqRange{r.Int, r.second, r.third} }

// SetRange stores what Range returns.
func (r *Result) SetRange(s SeqRange) { r.Int, r.second, r.third = s.First, s.Last, s.Step }

// DeletedType returns the view for Delete and Expire: the type of the deleted key if it has
// TypeInfo.OwnEvents, and otherwise 0.
func (r *Result) DeletedType() Type { return Type(r.second) }

// SetDeletedType stores what DeletedType returns.
func (r *Result) SetDeletedType(t Type) { r.second = int64(t) }

// Contention describes what an operation has met when it conflicted or was refused.
type Contention struct {
	Names []Name // empty if they are unknown
	// Locked is set if pessimistic transactions have locked the names, so that the writer needs a WriterTurn.
	Locked bool
}

// Contention returns the view for the statuses Conflict and Again, and for a PessimisticLock.
func (r *Result) Contention() Contention {
	if r.Txn == nil {
		return Contention{}
	}
	return Contention{r.Txn.Names, r.Found}
}

// SetContention stores what Contention returns.
func (r *Result) SetContention(c Contention) {
	r.Txn, r.Found = nil, c.Locked
	if len(c.Names) > 0 {
		r.Txn = &TxnState{Names: c.Names}
	}
}

// ConflictOn returns the result of a conflict on names.
func ConflictOn(names ...Name) Result {
	res := Result{Status: Conflict}
	res.SetContention(Contention{Names: names})
	return res
}
