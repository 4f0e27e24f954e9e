package op

// A Result has room for three numbers, whose meaning depends on the operation. The views in this file
// give them names and types. Each operation documents which view its result has. An operation
// whose number only becomes the integer reply of a command uses Int directly.

// KeyResult describes a key.
type KeyResult struct {
	Type  Type
	Lease LeaseID
	// OmittedBytes is the size of a value that the read has left out because it is too large, or 0.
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

// Count returns the view for operations that count or remove records, such as Count, Collect and Resolve: the
// number of those records.
func (r *Result) Count() int64 { return r.Int }

// SetCount stores what Count returns.
func (r *Result) SetCount(n int64) { r.Int = n }

// AddCount adds n to what Count returns.
func (r *Result) AddCount(n int64) { r.Int += n }

// CountOf returns a result whose Count is n.
func CountOf(n int64) Result { return Result{Int: n} }

// Token returns the view for operations that grant or extend a hold: its fencing token.
func (r *Result) Token() Timestamp { return Timestamp(r.Int) }

// GrantOf returns a result that is Done and has a Token.
func GrantOf(token Timestamp) Result { return Result{Done: true, Int: int64(token)} }

// Waiters returns the view for LockInfo: the number of the lock's waiters.
func (r *Result) Waiters() int64 { return r.Int }

// SetWaiters stores what Waiters returns.
func (r *Result) SetWaiters(n int64) { r.Int = n }

// PendingGrants returns the view for LockQueue: the number of waiters whose grant is proposed but not applied.
func (r *Result) PendingGrants() int64 { return r.Int }

// SetPendingGrants stores what PendingGrants returns.
func (r *Result) SetPendingGrants(n int64) { r.Int = n }

// WaitedMilli returns the view for an element of the result of LockQueue: how long that waiter has waited.
func (r *Result) WaitedMilli() int64 { return r.Int }

// SetWaitedMilli stores what WaitedMilli returns.
func (r *Result) SetWaitedMilli(ms int64) { r.Int = ms }

// TTLMilli returns the view for a LeaseRenew or LeaseGet that is Done: the lease's length. For a LeaseGet, the
// leader replaces it with the remaining time.
func (r *Result) TTLMilli() int64 { return r.Int }

// SetTTLMilli stores what TTLMilli returns.
func (r *Result) SetTTLMilli(ms int64) { r.Int = ms }

// EndCause returns the cause in an element of the result of LockHistory, or in the result of a
// LeaseGet that is not Done.
func (r *Result) EndCause() EndCause { return EndCause(r.Int) }

// SetEndCause stores what EndCause returns.
func (r *Result) SetEndCause(c EndCause) { r.Int = int64(c) }

// Undelivered returns the view for GroupRead and GroupProbe: the number of entries that the group has still to
// deliver.
func (r *Result) Undelivered() int64 { return r.Int }

// SetUndelivered stores what Undelivered returns.
func (r *Result) SetUndelivered(n int64) { r.Int = n }

// GraceMilli returns the view for WriterTurn: the longest grace of the transactions that have locked the names.
func (r *Result) GraceMilli() int64 { return r.Int }

// SetGraceMilli stores what GraceMilli returns.
func (r *Result) SetGraceMilli(ms int64) { r.Int = ms }

// WroteNothing reports whether a transaction that ran at a leader has succeeded without a write.
func (r *Result) WroteNothing() bool { return r.Status == OK && r.Int == 1 }

// SetWroteNothing makes WroteNothing true if the status is OK.
func (r *Result) SetWroteNothing() { r.Int = 1 }

// PagesUsed returns the view for a transaction that a leader has declined with the status Unsupported: the number
// of pages that it has read and written.
func (r *Result) PagesUsed() int64 { return r.Int }

// SetPagesUsed stores what PagesUsed returns.
func (r *Result) SetPagesUsed(n int64) { r.Int = n }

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
