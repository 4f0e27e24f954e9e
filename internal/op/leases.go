package op

import (
	"bytes"
	"cmp"
	"slices"
)

const (
	KindLeaseGrant      Kind = 150
	KindLeaseRenew      Kind = 151
	KindLeaseSeal       Kind = 152
	KindLeaseDelete     Kind = 153
	KindLeaseGet        Kind = 154
	KindLeaseAttach     Kind = 155
	KindLeaseDetach     Kind = 156
	KindLeaseNames      Kind = 157
	KindLeaseRelease    Kind = 158
	KindLeaseAttached   Kind = 159
	KindLeaseUnattached Kind = 160
	KindLockHeld        Kind = 161
	KindLeaseHeld       Kind = 162
	KindLeaseEnd        Kind = 164
)

func init() {
	register[LeaseGrant](Info{})
	register[LeaseRenew](Info{Flags: Urgent})
	register[LeaseSeal](Info{Flags: Urgent})
	register[LeaseEnd](Info{Flags: Urgent, MinVersion: V11})
	register[LeaseDelete](Info{Flags: Urgent | Precondition})
	register[LeaseGet](Info{Flags: PointRead})
	register[LeaseAttach](Info{Flags: Precondition})
	register[LeaseDetach](Info{Flags: Urgent})
	register[LeaseNames](Info{Flags: Standalone})
	register[LeaseRelease](Info{Flags: Urgent})
	register[LeaseAttached](Info{Flags: PointRead})
	register[LeaseUnattached](Info{Flags: Deletes | Precondition})
	register[LockHeld](Info{Flags: Deletes | Precondition})
	register[LeaseHeld](Info{Flags: Urgent | Precondition})
}

// Caller is the user on whose behalf a lease operation runs. Unless Admin is set, the status is
// LeaseDenied for the lease of another user.
type Caller struct {
	User  []byte
	Admin bool
}

// MayUse reports whether the caller may use a lease.
func (c *Caller) MayUse(l *LeaseState) bool { return c.Admin || string(c.User) == string(l.User) }

// Member is a Key or a Holder together with a lease to which it may be attached.
type Member struct {
	ID   LeaseID
	Name Name
}

// record returns the key's or the lock's own name.
func (m *Member) record() Name {
	if m.Name.Space == SpaceHold {
		return Lock(m.Name.Key)
	}
	return m.Name
}

func (m *Member) size() int { return headBytes + nameSize(m.Name) }

// LeaseGrant creates a lease. Result: Done, and Int is the ID.
type LeaseGrant struct {
	write
	ID         LeaseID
	User       []byte
	TTLMilli   int64
	SlackMilli int64
}

func (*LeaseGrant) Kind() Kind     { return KindLeaseGrant }
func (o *LeaseGrant) Target() Name { return o.ID.Name() }
func (o *LeaseGrant) size() int    { return headBytes + len(o.User) }

// LeaseRenew restarts a lease. Result: Found if its record exists. Done unless it is sealed, and
// then TTLMilli is its length. With SetSlack, the status is Mismatch unless Binding is that of the lease.
type LeaseRenew struct {
	write
	ID         LeaseID
	Caller     Caller
	TTLMilli   int64 // the new length, or 0 to keep it
	SetSlack   bool  // the renewal is on behalf of a connection
	SlackMilli int64
	// Binding is the LeaseState.Binding that a renewal with SetSlack expects.
	Binding Timestamp `codec:"-" since:"4"`
	// Rebind gives the lease a new binding, which the result has in TS.
	Rebind bool `codec:"-" since:"4"`
	// KeepSlack makes SetSlack only compare the binding. A connection may still be renewing the lease,
	// and relies on its slack.
	KeepSlack bool `codec:"-" since:"5"`
}

func (*LeaseRenew) Kind() Kind     { return KindLeaseRenew }
func (o *LeaseRenew) Target() Name { return o.ID.Name() }
func (o *LeaseRenew) size() int    { return headBytes + len(o.Caller.User) }

// LeaseSeal ends a lease, after which it can be neither renewed nor attached to. Result: Found if its
// record exists, and Done if this operation sealed it. The leader may replace it with a LeaseEnd.
type LeaseSeal struct {
	write
	ID     LeaseID
	Caller Caller
	// Renewed is 0 for a revocation. For an expiry, it must still be the timestamp of the latest grant
	// or renewal.
	Renewed Timestamp
	// Binding, unless it is nil, is the binding that an unsealed lease must have. Otherwise the status is Mismatch.
	Binding *Timestamp `codec:"-" since:"11"`
}

func (*LeaseSeal) Kind() Kind     { return KindLeaseSeal }
func (o *LeaseSeal) Target() Name { return o.ID.Name() }
func (o *LeaseSeal) size() int    { return headBytes + len(o.Caller.User) }

// Cause returns how the seal ends its lease.
func (o *LeaseSeal) Cause() EndCause {
	if o.Renewed == 0 {
		return EndRevoke
	}
	return EndExpiry
}

// LeaseEnd is a LeaseSeal, which is the first of its operations, followed by the ReleaseOps of the lease. It applies
// them all if the seal is Done and they cover the lease's whole list. Otherwise it applies only the seal.
//
// Result: that of the seal. If the lease is deleted too, TS is the timestamp of that, and Count is the number of keys and
// holds that were released.
type LeaseEnd struct{ Multi }

func (*LeaseEnd) Kind() Kind { return KindLeaseEnd }

// NewLeaseEnd returns the LeaseEnd for a seal and the names that its lease is expected to list.
func NewLeaseEnd(seal *LeaseSeal, names []Name) *LeaseEnd {
	return &LeaseEnd{Multi{Ops: append([]Op{seal}, ReleaseOps(seal.ID, names, names, seal.Cause())...)}}
}

// ReleaseOps returns the operations that delete a lease with its list of names, and release some of those names. The
// releases come last, so that their intents block clients for the shortest time.
func ReleaseOps(id LeaseID, listed, released []Name, cause EndCause) []Op {
	ops := []Op{&LeaseDelete{ID: id}}
	for _, n := range listed {
		ops = append(ops, &LeaseDetach{ID: id, Name: n})
	}
	byKey := func(a, b Name) int { return cmp.Or(cmp.Compare(a.Space, b.Space), bytes.Compare(a.Key, b.Key)) }
	for _, n := range slices.SortedFunc(slices.Values(released), byKey) {
		ops = append(ops, &LeaseRelease{ID: id, Name: n, Cause: cause})
	}
	return ops
}

// CountDone returns how many operations of a kind have a result that is Done.
func CountDone(kind Kind, ops []Op, results []Result) (n int64) {
	for i := range results {
		if ops[i].Kind() == kind && results[i].Done {
			n++
		}
	}
	return n
}

// LeaseDelete deletes the record of a lease. The transaction must release all its names. Result:
// Done if the record existed.
type LeaseDelete struct {
	write
	ID LeaseID
}

func (*LeaseDelete) Kind() Kind     { return KindLeaseDelete }
func (o *LeaseDelete) Target() Name { return o.ID.Name() }
func (o *LeaseDelete) size() int    { return headBytes }

// LeaseGet reads a lease. Result: Found if its record exists, and Done unless it is sealed. TS is the
// timestamp of the latest renewal. TTLMilli is the length, which the leader replaces with the remaining
// time. The result for a sealed lease has only an EndCause.
type LeaseGet struct {
	read
	ID     LeaseID
	Caller Caller
}

func (*LeaseGet) Kind() Kind     { return KindLeaseGet }
func (o *LeaseGet) Target() Name { return o.ID.Name() }
func (o *LeaseGet) size() int    { return headBytes + len(o.Caller.User) }

// LeaseAttach lists a name under a lease. Result: Done; or LeaseEnded or LeaseFull.
type LeaseAttach struct {
	write
	Member
	Caller Caller
	Waits  bool // sets LeaseState.Waited
	// Ahead is the number of earlier attachments of the transaction, which count against the limit.
	Ahead uint32
}

func (*LeaseAttach) Kind() Kind     { return KindLeaseAttach }
func (o *LeaseAttach) Target() Name { return o.ID.Name() }
func (o *LeaseAttach) size() int    { return o.Member.size() + len(o.Caller.User) }

// LeaseDetach removes a name from the list of a lease. Result: Done if it was listed.
type LeaseDetach struct {
	write
	Member
}

func (*LeaseDetach) Kind() Kind     { return KindLeaseDetach }
func (o *LeaseDetach) Target() Name { return o.ID.Attachment(o.Name) }

// LeaseNames reads a page of the list of a lease, which may have names that are no longer attached.
// Result: Items, whose keys are arguments for AttachedName, and Done on the last page.
type LeaseNames struct {
	read
	ID    LeaseID
	After []byte // the last key of the previous page
	Limit uint32
}

func (*LeaseNames) Kind() Kind     { return KindLeaseNames }
func (o *LeaseNames) Target() Name { return o.ID.Name() }
func (o *LeaseNames) size() int    { return headBytes + len(o.After) }

// LeaseRelease deletes a key or releases a hold if it is attached to the lease. Result: Done.
type LeaseRelease struct {
	write
	Member
	Cause EndCause `codec:"-" since:"3"` // how the lease ended, for the history of a lock
}

func (*LeaseRelease) Kind() Kind     { return KindLeaseRelease }
func (o *LeaseRelease) Target() Name { return o.record() }

// LeaseAttached reads whether a key or a hold is attached to the lease. Result: Found.
type LeaseAttached struct {
	read
	Member
}

func (*LeaseAttached) Kind() Kind     { return KindLeaseAttached }
func (o *LeaseAttached) Target() Name { return o.record() }

// LeaseUnattached is the condition for a LeaseDetach. It also deletes a stale holder record, which
// nothing else would. Result: Done if the key or hold is not attached to the lease.
type LeaseUnattached struct {
	write
	Member
}

func (*LeaseUnattached) Kind() Kind     { return KindLeaseUnattached }
func (o *LeaseUnattached) Target() Name { return o.record() }

// LockHeld is the condition IFHELD. It changes nothing, but counts as a write so that its partition
// can be the primary of a transaction, where it needs no intent. Result: Done if the token holds the
// lock.
type LockHeld struct {
	write
	Name  []byte
	Token Timestamp
	// Owner, unless it is empty, is the owner of the hold. An intent then blocks the operation only if it may end the hold.
	// The operation protects nothing afterwards, so it must not be part of a Multi.
	Owner []byte `codec:"-" since:"8"`
	// Asserted is set for LOCKASSERT. The result then has the hold's owner as its Value, or else the status NotHeld.
	Asserted bool `codec:"-" since:"8"`
}

// IsAssertion reports whether o is a LockHeld with Asserted.
func IsAssertion(o Op) bool {
	held, ok := o.(*LockHeld)
	return ok && held.Asserted
}

func (*LockHeld) Kind() Kind     { return KindLockHeld }
func (o *LockHeld) Target() Name { return Lock(o.Name) }
func (o *LockHeld) size() int    { return headBytes + len(o.Name) + len(o.Owner) }

// LeaseHeld is the condition HOLDER of LOCK and UNLOCK. Like LockHeld, it changes nothing but counts as a
// write. Result: Done if the lease's record exists and has the binding, even if it is sealed. The status
// is Mismatch if it has another binding.
type LeaseHeld struct {
	write
	ID      LeaseID
	Caller  Caller
	Binding Timestamp
}

func (*LeaseHeld) Kind() Kind     { return KindLeaseHeld }
func (o *LeaseHeld) Target() Name { return o.ID.Name() }
func (o *LeaseHeld) size() int    { return headBytes + len(o.Caller.User) }
