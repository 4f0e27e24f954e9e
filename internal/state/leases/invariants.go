package leases

import (
	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// The numbers refer to the package comment. Invariants 1 and 3 span partitions, so no operation can assert them.

// assertUnsealed asserts invariant 2 for a lease that is about to change or to get an attachment.
func (l *lease) assertUnsealed() {
	if l.loaded.Sealed {
		invariants.Failf("sealed lease %q must not change or get attachments: %+v becomes %+v", l.name.Key, l.loaded, l.LeaseState)
	}
}

// assertTransition asserts invariant 2, and that a lease never returns to an earlier binding, on which invariant 5 relies.
func (l *lease) assertTransition() {
	l.assertUnsealed()
	// A restore that resets the clock leaves a binding in the future. Bindings are compared only for equality.
	precedesReset := l.loaded.Binding > l.v.Now()
	if l.Binding < l.loaded.Binding && !precedesReset {
		invariants.Failf("the binding of lease %q must not decrease: %d follows %d", l.name.Key, l.Binding, l.loaded.Binding)
	}
}

// assertAmendable asserts the limit of invariant 4: transactions and incremental backups notice only new versions.
func (l *lease) assertAmendable() {
	if l.TTLMilli != l.loaded.TTLMilli || l.Binding != l.loaded.Binding || l.Sealed {
		invariants.Failf("a new length, binding or seal of lease %q must make a version: %+v becomes %+v", l.name.Key, l.loaded, l.LeaseState)
	}
}

// Disturbs reports whether a rewrite of a lease's record or of an attachment can make a precondition false.
func Disturbs(r *mvcc.Rewrite) bool {
	if r.Old.Deleted || r.New.Deleted || r.Name.Space == op.SpaceAttach {
		return !r.Old.Deleted && r.New.Deleted
	}
	was, _ := op.DecodeLease(r.Old.Value) // The operation reports damage.
	is, _ := op.DecodeLease(r.New.Value)
	rebound := was.Binding != is.Binding || string(was.User) != string(is.User)
	lostWaiters := was.Waited && !is.Waited
	return was.Sealed != is.Sealed || rebound || lostWaiters
}
