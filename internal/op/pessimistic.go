package op

import "iter"

const (
	KindPessimisticLock Kind = 57
	KindWriterTurn      Kind = 145
)

func init() {
	register[PessimisticLock](Info{Flags: Unsampled})
	register[WriterTurn](Info{Flags: Unsampled})
}

// PessimisticAction selects what a PessimisticLock does.
type PessimisticAction byte

const (
	// PessimisticAcquire locks the keys and ranges, waiting if necessary.
	PessimisticAcquire PessimisticAction = 0
	// PessimisticConfirm protects the transaction's locks from being taken away. It returns
	// Conflict if that has already happened.
	PessimisticConfirm PessimisticAction = 1
	// PessimisticRelease releases all of the transaction's locks.
	PessimisticRelease PessimisticAction = 2
	// PessimisticRenew extends the transaction's locks.
	PessimisticRenew PessimisticAction = 3
)

// PessimisticLock acts on a pessimistic transaction's locks in one partition. The locks exist only
// in the leader's memory. They make transactions wait instead of conflict, and safety does not
// depend on them. Names or Scans must have an element, by which the operation is routed.
//
// Result: Done, unless WaitMilli passed without the locks. The status is Conflict if an older
// transaction has taken a lock away; this transaction must then abort. The Contention view has a name whose lock
// was taken away, by such a transaction or by a writer.
type PessimisticLock struct {
	read
	Act       PessimisticAction
	Txn       TxnID
	Names     []Name
	Scans     []ScannedRange
	TTLMilli  int64 // the locks expire after this time
	WaitMilli int64
	// GraceMilli is how much longer than usual a writer waits before it takes the locks away. Each request replaces it,
	// and it lapses after half of TTLMilli.
	GraceMilli int64 `codec:"-" since:"8"`
}

func (*PessimisticLock) Kind() Kind     { return KindPessimisticLock }
func (o *PessimisticLock) Target() Name { return first(o.Names) }
func (o *PessimisticLock) size() int    { return headBytes + namesSize(o.Names) + scansSize(o.Scans) }

// TurnAction selects what a WriterTurn does.
type TurnAction byte

const (
	// TurnAwait reserves the names, and waits until no transaction has locked one.
	TurnAwait TurnAction = 0
	// TurnPreempt is TurnAwait, but first takes the locks away from the holders that are not younger than After.
	TurnPreempt TurnAction = 1
	// TurnEnd ends the reservation after TTLMilli, or at the next write of the name that it has waited for.
	TurnEnd TurnAction = 2
)

// WriterTurn reserves names in one partition for a writer that is not a pessimistic transaction. Like a
// PessimisticLock, it acts only on the leader's memory. Names must have an element.
//
// Result: Done if none of the names is locked. Otherwise TS is the youngest transaction that has locked one, and
// GraceMilli is the longest grace of those transactions. The operation does not wait if TS is younger than After.
type WriterTurn struct {
	read
	Act   TurnAction
	ID    uint64 // of the reservation
	Names []Name
	// After is the youngest transaction that precedes the writer. Only younger ones wait for the reservation.
	After     TxnID
	TTLMilli  int64
	WaitMilli int64
}

func (*WriterTurn) Kind() Kind     { return KindWriterTurn }
func (o *WriterTurn) Target() Name { return first(o.Names) }
func (o *WriterTurn) size() int    { return headBytes + namesSize(o.Names) }

// HoldsUpWriters reports whether a pessimistic lock on a name in the space makes all writers of the name wait.
func (s Space) HoldsUpWriters() bool { return s == SpaceKey || s == SpaceSeq }

// Claims returns the keys and sequences that an operation changes or puts an intent on, and that a pessimistic lock
// protects from it. Expiry, the end of a lease and the clean-up after a transaction claim nothing.
func Claims(o Op) iter.Seq[Name] {
	return func(yield func(Name) bool) {
		more := true
		visitClaims(o, false, func(n Name) {
			if more && n.Space.HoldsUpWriters() && len(n.Key) > 0 {
				more = yield(n)
			}
		})
	}
}

func visitClaims(o Op, readIntents bool, visit func(Name)) {
	if m := MultiOf(o); m != nil {
		readIntents = o.Kind() == KindPrepare
		for _, sub := range m.Ops {
			visitClaims(sub, readIntents, visit)
		}
		for i := 0; readIntents && i < len(m.Watches); i++ {
			visit(m.Watches[i].Name)
		}
		return
	}
	if writes, ok := WritesOf(o); ok {
		for i := range writes {
			visit(writes[i].Name)
		}
		return
	}
	internal := Is(o, Urgent|WhenDiskFull|Unsampled) || o.Kind() == KindDeleteExpired || o.Kind() == KindLeaseUnattached
	if !internal && (readIntents || !o.ReadOnly()) {
		visit(o.Target())
	}
}
