package op

import (
	"slices"

	"kahuna/internal/base/codec"
)

const (
	KindLock       Kind = 10
	KindUnlock     Kind = 11
	KindLockExtend Kind = 12
	KindLockBreak  Kind = 13
	KindLockExpire Kind = 14
	KindLockInfo   Kind = 15
	KindLockRenew  Kind = 45
	KindLockInfoAt Kind = 90
	KindLockImport Kind = 91
)

func init() {
	register[LockAcquire](Info{})
	register[LockRenew](Info{Flags: Urgent})
	register[LockRelease](Info{Flags: Urgent})
	register[LockExtend](Info{Flags: Urgent})
	register[LockBreak](Info{Flags: Deletes})
	register[LockExpire](Info{Flags: Deletes})
	register[LockInfo](Info{Flags: PointRead})
	register[LockInfoAt](Info{})
	register[LockImport](Info{})
}

// LockAcquire tries to acquire a lock. Result: Done and Token. Done is false if
// other owners hold the lock. Found reports that the owner was already a holder. The status is
// Mismatch if the holders use a different number of permits, and Exists if the owner's hold does not
// have the required Token.
type LockAcquire struct {
	write
	Name     []byte
	Owner    []byte
	TTLMilli int64
	Shared   bool
	Permits  uint32 // 0 and 1 both mean one holder
	// Lease with a TTLMilli of 0 attaches the hold to a lease. The transaction must include a
	// LeaseAttach. With a positive TTLMilli it is an interim hold: it ends with the lease or after
	// that time, and a hold that the owner already has keeps its attachment.
	Lease LeaseID
	// Token is the token that the owner's hold must have, if there is such a hold. 0 accepts any hold,
	// unless Replace is set.
	Token Timestamp `codec:"-" since:"4"`
	// Replace exchanges the hold with Token for a new grant. If Token is 0, the owner must have no hold.
	Replace bool `codec:"-" since:"4"`
	// Since, if set, is a timestamp from before the command arrived at its node. In the log, the status
	// is Barred if the owner may have given up the command since then; see locks.CheckBarrier.
	Since Timestamp `codec:"-" since:"6"`
}

func (*LockAcquire) Kind() Kind     { return KindLock }
func (o *LockAcquire) Target() Name { return Lock(o.Name) }
func (o *LockAcquire) size() int    { return headBytes + len(o.Name) + len(o.Owner) }

func visitLockAcquire(w *codec.Wire, o *LockAcquire) {
	w.Bytes(&o.Name)
	w.Bytes(&o.Owner)
	w.Int(&o.TTLMilli)
	visitBoolAndLease(w, &o.Shared, &o.Lease)
	codec.Uint(w, &o.Permits)
}

// LockRenew is a LockAcquire that succeeds only if the owner already holds the lock. The leader
// substitutes it for a LockAcquire that would overtake waiters. Result: as for LockAcquire.
type LockRenew LockAcquire

func (*LockRenew) Kind() Kind     { return KindLockRenew }
func (o *LockRenew) Target() Name { return Lock(o.Name) }
func (o *LockRenew) size() int    { return (*LockAcquire)(o).size() }

func visitLockRenew(w *codec.Wire, o *LockRenew) { visitLockAcquire(w, (*LockAcquire)(o)) }

// AcquireOf returns the request of a LockAcquire or a LockRenew, and nil for any other operation.
func AcquireOf(o Op) *LockAcquire {
	switch o := o.(type) {
	case *LockAcquire:
		return o
	case *LockRenew:
		return (*LockAcquire)(o)
	}
	return nil
}

// RewriteAcquires replaces each LockAcquire, also inside a transaction, with the result of f. It copies
// what it changes, and reports whether there was anything.
func RewriteAcquires(ops []Op, f func(*LockAcquire) Op) (result []Op, changed bool) {
	for i, o := range ops {
		rewritten := rewriteAcquires(o, f)
		if rewritten == o {
			continue
		}
		if !changed {
			ops, changed = slices.Clone(ops), true
		}
		ops[i] = rewritten
	}
	return ops, changed
}

func rewriteAcquires(o Op, f func(*LockAcquire) Op) Op {
	if acquire, ok := o.(*LockAcquire); ok {
		return f(acquire)
	}
	m := MultiOf(o)
	if m == nil {
		return o
	}
	ops, changed := RewriteAcquires(m.Ops, f)
	if !changed {
		return o
	}
	var copied Op
	switch o := o.(type) {
	case *Multi:
		copied = new(*o)
	case *Prepare:
		copied = new(*o)
	case *CommitMulti:
		copied = new(*o)
	case *LeaseEnd:
		copied = new(*o)
	}
	MultiOf(copied).Ops = ops
	return copied
}

// LockRelease releases an owner's hold on a lock. Result: Done. If it releases nothing in
// the log, it raises the owner's barrier, whose timestamp is then TS.
type LockRelease struct {
	write
	Name  []byte
	Owner []byte
	// Token, if set, restricts the operation to the hold with this token.
	Token Timestamp `codec:"-" since:"4"`
}

func (*LockRelease) Kind() Kind     { return KindUnlock }
func (o *LockRelease) Target() Name { return Lock(o.Name) }
func (o *LockRelease) size() int    { return headBytes + len(o.Name) + len(o.Owner) }

// LockExtend restarts an owner's lease with a length of TTLMilli. Result: Done and Token.
type LockExtend struct {
	write
	Name     []byte
	Owner    []byte
	TTLMilli int64
	// Token, if set, restricts the operation to the hold with this token.
	Token Timestamp `codec:"-" since:"4"`
}

func (*LockExtend) Kind() Kind     { return KindLockExtend }
func (o *LockExtend) Target() Name { return Lock(o.Name) }
func (o *LockExtend) size() int    { return headBytes + len(o.Name) + len(o.Owner) }

// LockBreak removes one holder of a lock, or all holders with AnyOwner. Result: Count is the number
// of holders removed.
type LockBreak struct {
	write
	Name     []byte
	Owner    []byte
	AnyOwner bool
	// Token, if set, restricts the operation to Owner's hold with this token.
	Token Timestamp `codec:"-" since:"4"`
}

func (*LockBreak) Kind() Kind     { return KindLockBreak }
func (o *LockBreak) Target() Name { return Lock(o.Name) }
func (o *LockBreak) size() int    { return headBytes + len(o.Name) + len(o.Owner) }

// LockExpire ends a lease. The leader proposes it when the lease has run out on its monotonic
// clock. It is a no-op unless Granted is still the timestamp of the owner's latest grant or
// extension. Result: Done.
type LockExpire struct {
	write
	Name    []byte
	Owner   []byte
	Granted Timestamp
	// Cause, if set, replaces EndExpiry in the lock's history.
	Cause EndCause `codec:"-" since:"3"`
}

// ReleaseGrant returns the operation that ends a new hold of which its client will not learn. It
// names the grant, so it cannot end a later hold of the same owner.
func ReleaseGrant(request *LockAcquire, grant *Result) *LockExpire {
	return &LockExpire{Name: request.Name, Owner: request.Owner, Granted: grant.Token(), Cause: EndUnlock}
}

func (*LockExpire) Kind() Kind     { return KindLockExpire }
func (o *LockExpire) Target() Name { return Lock(o.Name) }
func (o *LockExpire) size() int    { return headBytes + len(o.Name) + len(o.Owner) }

// LockInfo reads a lock. Result: Found, Lock and Waiters. The status is
// TooLarge if the holders do not fit into a result.
type LockInfo struct {
	read
	Name []byte
	// Owner, if set, restricts the result to this owner's hold. Without that hold, Found is false.
	Owner []byte `codec:"-" since:"6"`
}

func (*LockInfo) Kind() Kind     { return KindLockInfo }
func (o *LockInfo) Target() Name { return Lock(o.Name) }
func (o *LockInfo) size() int    { return headBytes + nameSize(o.Target()) + len(o.Owner) }

// LockInfoAt is LockInfo for historical reads. The leader adds neither the waiters nor the
// remaining times, so each hold has its full TTL.
type LockInfoAt struct {
	read
	Name []byte
}

func (*LockInfoAt) Kind() Kind     { return KindLockInfoAt }
func (o *LockInfoAt) Target() Name { return Lock(o.Name) }
func (o *LockInfoAt) size() int    { return headBytes + nameSize(o.Target()) }

// LockImport adds a hold from a backup to a lock. The holds of a lock must be imported in token
// order. Result: Done.
type LockImport struct {
	write
	Name     []byte
	Owner    []byte
	Token    Timestamp
	TTLMilli int64
	Shared   bool
	Permits  uint32 // 0 if Shared
	Lease    LeaseID
}

func (*LockImport) Kind() Kind     { return KindLockImport }
func (o *LockImport) Target() Name { return Lock(o.Name) }
func (o *LockImport) size() int    { return headBytes + len(o.Name) + len(o.Owner) }

func visitLockImport(w *codec.Wire, o *LockImport) {
	w.Bytes(&o.Name)
	w.Bytes(&o.Owner)
	codec.Uint(w, &o.Token)
	w.Int(&o.TTLMilli)
	visitBoolAndLease(w, &o.Shared, &o.Lease)
	codec.Uint(w, &o.Permits)
}
