package op

const (
	KindLockQueue   Kind = 190
	KindLockHistory Kind = 191
)

func init() {
	register[LockQueue](Info{Flags: Standalone | Unsampled})
	register[LockHistory](Info{Flags: Standalone | Unsampled})
}

// LockQueue lists the first Limit waiters of a lock, which only the leader knows. Result: Sub has
// one element for each waiter, whose Lock has the requested mode and one hold with the owner, and
// which has WaitedMilli. PendingGrants counts the waiters that Sub omits because their
// grant is proposed but not applied.
type LockQueue struct {
	read
	Name  []byte
	Limit uint32
}

func (*LockQueue) Kind() Kind     { return KindLockQueue }
func (o *LockQueue) Target() Name { return Lock(o.Name) }
func (o *LockQueue) size() int    { return headBytes + nameSize(o.Target()) }

// LockHistory lists the holds of a lock that have ended, latest first. It stops at Limit holds, but
// never separates holds that ended together.
//
// Result: each element of Sub has holds that ended at one timestamp TS and with one EndCause. Its
// Lock has the mode and those holds. If the list may be incomplete, TS is the timestamp at which to
// read the rest.
type LockHistory struct {
	read
	Name  []byte
	Limit uint32
}

func (*LockHistory) Kind() Kind     { return KindLockHistory }
func (o *LockHistory) Target() Name { return Lock(o.Name) }
func (o *LockHistory) size() int    { return headBytes + nameSize(o.Target()) }
