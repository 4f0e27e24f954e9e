package op

import "slices"

// IsUrgent reports whether an operation only renews or releases locks and leases. That holds for an Urgent
// operation, for a transaction of such operations, and for the recovery and clean-up of intents that would
// block them.
func IsUrgent(o Op) bool {
	switch o := o.(type) {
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

func isLockOrLease(n Name) bool {
	return n.Space == SpaceLock || n.Space == SpaceHold || n.Space == SpaceLease || n.Space == SpaceAttach
}
