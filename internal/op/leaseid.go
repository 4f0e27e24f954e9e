package op

// LeaseID identifies a lease to which keys and holds can be attached. It is a timestamp from the
// oracle, so it is never reused. Zero means none.
type LeaseID uint64

// leaseFollows marks a boolean byte that is followed by lease IDs. Without a lease, the encoding is
// that of cluster version 1.
const leaseFollows = 4

// boolAndLease visits a boolean and an optional lease.
func (w *wire) boolAndLease(b *bool, id *LeaseID) {
	if w.markedBool(b, *id != 0) {
		if w.lease(id); *id == 0 {
			w.d.Fail()
		}
	}
}

// markedBool visits a boolean and reports whether it has the leaseFollows mark. leased sets the mark
// when encoding.
func (w *wire) markedBool(b *bool, leased bool) bool {
	var v byte
	if *b {
		v = 1
	}
	if leased {
		v |= leaseFollows
	}
	if w.byte(&v); w.dec {
		if *b = v&1 != 0; v&^(1|leaseFollows) != 0 {
			w.d.Fail()
		}
	}
	return v&leaseFollows != 0
}

func (w *wire) lease(id *LeaseID) { w.uint((*uint64)(id)) }

// usesLease reports whether an operation of cluster version 1 names a lease.
func usesLease(o Op) bool {
	switch o := o.(type) {
	case *Set:
		return o.Lease != 0
	case *LockAcquire:
		return o.Lease != 0
	case *LockRenew:
		return o.Lease != 0
	}
	return false
}
