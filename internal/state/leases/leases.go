// Package leases implements the rules of leases, to which keys and holds of any partition can be
// attached, as deterministic functions over an mvcc.View. Package lessor combines them into
// transactions.
//
// A lease has a record (op.LeaseState) and, in the same partition, one attachment record for each
// name. The key or the hold itself stores the lease's ID. That ID decides whether the name is
// attached, so a write that detaches a name touches only that name and leaves a stale attachment.
//
// Invariants:
//
//  1. Every key or hold that has a lease's ID has an attachment. That is written in the same transaction,
//     or before a write with a guard (package guard).
//  2. A sealed lease is never renewed, and no name becomes attached to it.
//  3. The transaction that deletes a lease's record also deletes its attachments and releases the
//     names that have its ID.
//  4. A renewal that keeps the length and the binding amends the record, so it leaves no history and
//     does not conflict with a transaction that attaches a name.
//  5. A renewal on behalf of a connection changes nothing once the lease is bound to another.
//
// Logs up to cluster version 5 can contain interim holds (see op.LockAcquire). Such a hold is exempt
// from invariant 1, because its own time limit ends it.
package leases

import (
	"fmt"

	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// Run applies a lease operation. handled is false for any other operation, and for LeaseNames.
func Run(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	switch o := o.(type) {
	case *op.LeaseGrant:
		res, err = grant(v, o)
	case *op.LeaseRenew:
		res, err = renew(v, o)
	case *op.LeaseSeal:
		res, err = seal(v, o)
	case *op.LeaseGet:
		res, err = get(v, o)
	case *op.LeaseHeld:
		res, err = held(v, o)
	case *op.LeaseDelete:
		res.Done, err = deleteLive(v, o.Target())
	case *op.LeaseAttach:
		res, err = attach(v, o)
	case *op.LeaseDetach:
		res.Done, err = deleteLive(v, o.Target())
	case *op.LeaseAttached:
		res.Found, err = attached(v, &o.Member)
	case *op.LeaseUnattached:
		res.Done, err = unattached(v, &o.Member)
	case *op.LeaseRelease:
		res.Done, err = release(v, &o.Member, o.Cause)
	default:
		return op.Result{}, false, nil
	}
	if err != nil {
		return op.Result{}, true, err
	}
	return res, true, nil
}

// lease is a lease that one operation reads and changes.
type lease struct {
	op.LeaseState
	v    mvcc.View
	name op.Name
	// loaded is the state that load has read. It is zero for a new lease, and if assertions are off.
	loaded op.LeaseState
}

// load reads a lease. The result has Found if the record exists, and Done if the caller may use the
// lease and it is not sealed.
func load(v mvcc.View, id op.LeaseID, caller *op.Caller) (l lease, res op.Result, err error) {
	l = lease{v: v, name: id.Name()}
	rec, found, err := v.Get(l.name)
	if err != nil || !found {
		return l, res, err
	}
	if l.LeaseState, err = op.DecodeLease(rec.Value); err != nil {
		return l, res, fmt.Errorf("%w: lease %d", mvcc.ErrDamaged, id)
	}
	if invariants.Enabled {
		l.loaded = l.LeaseState
	}
	if !caller.MayUse(&l.LeaseState) {
		return l, op.Result{Status: op.LeaseDenied}, nil
	}
	return l, op.Result{Found: true, Done: !l.Sealed}, nil
}

func (l *lease) encode() []byte {
	return op.AppendLease(make([]byte, 0, 40+len(l.User)), &l.LeaseState)
}

// put writes a new version of the record.
func (l *lease) put() error {
	if invariants.Enabled {
		l.assertTransition()
	}
	_, err := l.v.Put(l.name, mvcc.Record{Type: op.TypeString, Value: l.encode()})
	return err
}

// amend changes the record without a new version. A transaction's working set cannot do that.
func (l *lease) amend() error {
	if invariants.Enabled {
		l.assertTransition()
		l.assertAmendable()
	}
	if v, ok := l.v.(interface{ Amend(op.Name, []byte) error }); ok {
		return v.Amend(l.name, l.encode())
	}
	return l.put()
}

func grant(v mvcc.View, o *op.LeaseGrant) (op.Result, error) {
	if o.ID == 0 || o.TTLMilli <= 0 {
		return op.Result{Status: op.BadSettings}, nil
	}
	l := lease{v: v, name: o.ID.Name(),
		LeaseState: op.LeaseState{User: o.User, TTLMilli: o.TTLMilli, SlackMilli: o.SlackMilli, Renewed: v.Now()}}
	return op.Result{Done: true, Int: int64(o.ID)}, l.put()
}

func renew(v mvcc.View, o *op.LeaseRenew) (op.Result, error) {
	l, res, err := load(v, o.ID, &o.Caller)
	if !res.Done {
		return res, err
	}
	if o.SetSlack && o.Binding != l.Binding {
		return op.Result{Status: op.Mismatch}, nil
	}
	if o.SetSlack && !o.KeepSlack {
		l.SlackMilli = o.SlackMilli
	}
	l.Renewed, l.Started = v.Now(), 0
	save := l.amend
	if o.TTLMilli > 0 && o.TTLMilli != l.TTLMilli {
		// An incremental backup contains only new versions, and must have the new length.
		l.TTLMilli = o.TTLMilli
		save = l.put
	}
	if o.Rebind {
		// A transaction that has read the old binding must conflict, or it could write it back.
		l.Binding = v.Now()
		res.TS = l.Binding
		save = l.put
	}
	res.SetTTLMilli(l.TTLMilli)
	return res, save()
}

func seal(v mvcc.View, o *op.LeaseSeal) (op.Result, error) {
	l, res, err := load(v, o.ID, &o.Caller)
	if res.Done && o.Binding != nil && *o.Binding != l.Binding {
		return op.Result{Status: op.Mismatch}, nil
	}
	res.Done = res.Done && (o.Renewed == 0 || o.Renewed == l.Renewed)
	if !res.Done {
		return res, err
	}
	l.Sealed, l.Cause = true, o.Cause().At(v.Version())
	return res, l.put()
}

func get(v mvcc.View, o *op.LeaseGet) (op.Result, error) {
	l, res, err := load(v, o.ID, &o.Caller)
	if res.Done {
		res.TS = l.Renewed
		res.SetTTLMilli(l.TTLMilli)
	} else if res.Found {
		res.SetEndCause(l.Cause)
	}
	return res, err
}

// held accepts a sealed lease, which nobody can adopt. Its last holder can thus release a lock while the
// release of the whole lease waits for another partition.
func held(v mvcc.View, o *op.LeaseHeld) (op.Result, error) {
	l, res, err := load(v, o.ID, &o.Caller)
	if res.Found && l.Binding != o.Binding {
		return op.Result{Status: op.Mismatch}, nil
	}
	res.Done = res.Found
	return res, err
}

// deleteLive deletes a record if it exists, and reports whether it did.
func deleteLive(v mvcc.View, n op.Name) (bool, error) {
	_, found, err := v.Get(n)
	if found {
		_, err = v.Delete(n)
	}
	return found, err
}

// Start returns the value of a lease's record with the lease clock reading now as its start, unless
// it has a start and restart is false.
func Start(value []byte, now int64, restart bool) ([]byte, error) {
	s, err := op.DecodeLease(value)
	if err != nil {
		return nil, fmt.Errorf("%w: the value of a lease", mvcc.ErrDamaged)
	}
	if s.Started != 0 && !restart {
		return value, nil
	}
	s.Started = now
	return op.AppendLease(make([]byte, 0, len(value)+8), &s), nil
}
