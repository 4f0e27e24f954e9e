package op

import "slices"

// IsUrgent reports whether an operation only renews or releases locks and leases. That holds for an Urgent
// operation, for a transaction of such operations, and for the recovery and clean-up of intents that would
// block them, and for an ExtendTxn, which renews a transaction. It also holds for LockInfo, because clients check the holds on a lease among their renewals.
func IsUrgent(o Op) bool {
	switch o := o.(type) {
	case *LockInfo:
		return true
	case *Resolve:
		return !slices.ContainsFunc(o.Names, func(n Name) bool { return !isLockOrLease(n) })
	case *DecideTxn:
		return isLockOrLease(o.Primary)
	case *PushTxn:
		return isLockOrLease(o.Primary)
	case *DeleteRecord:
		return isLockOrLease(o.Primary)
	}
	m := MultiOf(o)
	switch {
	case m == nil:
		return Is(o, Urgent)
	case m.Behind() != nil:
		return AllUrgent(m.Ops[:len(m.Ops)-1])
	}
	return AllUrgent(m.Ops)
}

// AllUrgent reports whether there are operations, and IsUrgent holds for all of them.
func AllUrgent(ops []Op) bool {
	return len(ops) > 0 && !slices.ContainsFunc(ops, func(o Op) bool { return !IsUrgent(o) })
}

// WithoutTrailingReads returns ops up to its last write if all of these operations are urgent, and otherwise
// ops. The reads then need no log entry, and cannot take the priority from the renewals before them.
func WithoutTrailingReads(ops []Op) []Op {
	n := len(ops)
	for n > 0 && ops[n-1].ReadOnly() {
		n--
	}
	if n < len(ops) && AllUrgent(ops[:n]) {
		return ops[:n]
	}
	return ops
}

func isLockOrLease(n Name) bool {
	return n.Space == SpaceLock || n.Space == SpaceHold || n.Space == SpaceLease || n.Space == SpaceAttach || n.IsBarrier()
}

// Renews reports whether an operation renews a lock or a lease, by itself or in a transaction.
func Renews(o Op) bool {
	if m := MultiOf(o); m != nil {
		return slices.ContainsFunc(m.Ops, Renews)
	}
	return o.Kind() == KindLeaseRenew || o.Kind() == KindLockRenew || o.Kind() == KindLockExtend
}
