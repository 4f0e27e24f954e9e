package op

const (
	KindLock       Kind = 10
	KindUnlock     Kind = 11
	KindLockExtend Kind = 12
	KindLockBreak  Kind = 13
	KindLockExpire Kind = 14
	KindLockInfo   Kind = 15
	KindLockRenew  Kind = 45
)

func init() {
	register[LockAcquire](Info{Name: "LockAcquire"})
	register[LockRenew](Info{Name: "LockRenew"})
	register[LockRelease](Info{Name: "LockRelease", Flags: WhenDiskFull})
	register[LockExtend](Info{Name: "LockExtend"})
	register[LockBreak](Info{Name: "LockBreak"})
	register[LockExpire](Info{Name: "LockExpire"})
	register[LockInfo](Info{Name: "LockInfo", Flags: PointRead})
}

// LockAcquire asks for a lock. Result: Done and Int (the fencing token), or not Done when somebody else holds it; Mismatch
// when others named another number of permits. Found tells that the owner was a holder before.
type LockAcquire struct {
	write
	Name     []byte
	Owner    []byte
	TTLMilli int64
	Shared   bool
	Permits  uint32 // 0 and 1: one holder
}

func (*LockAcquire) Kind() Kind     { return KindLock }
func (o *LockAcquire) Target() Name { return Lock(o.Name) }
func (o *LockAcquire) size() int    { return headBytes + len(o.Name) + len(o.Owner) }
func (o *LockAcquire) wire(w *wire) {
	w.bytes(&o.Name)
	w.bytes(&o.Owner)
	w.int(&o.TTLMilli)
	w.bool(&o.Shared)
	w.uint32(&o.Permits)
}

// LockRenew asks for a lock that others wait for: it is a LockAcquire for an owner who holds it, and never makes a new holder.
// Result: as of LockAcquire.
type LockRenew struct {
	write
	Name     []byte
	Owner    []byte
	TTLMilli int64
	Shared   bool
	Permits  uint32
}

func (*LockRenew) Kind() Kind     { return KindLockRenew }
func (o *LockRenew) Target() Name { return Lock(o.Name) }
func (o *LockRenew) size() int    { return headBytes + len(o.Name) + len(o.Owner) }
func (o *LockRenew) wire(w *wire) {
	w.bytes(&o.Name)
	w.bytes(&o.Owner)
	w.int(&o.TTLMilli)
	w.bool(&o.Shared)
	w.uint32(&o.Permits)
}

// LockRelease gives a lock back. Result: Done.
type LockRelease struct {
	write
	Name  []byte
	Owner []byte
}

func (*LockRelease) Kind() Kind     { return KindUnlock }
func (o *LockRelease) Target() Name { return Lock(o.Name) }
func (o *LockRelease) size() int    { return headBytes + len(o.Name) + len(o.Owner) }
func (o *LockRelease) wire(w *wire) {
	w.bytes(&o.Name)
	w.bytes(&o.Owner)
}

// LockExtend makes an owner's lease TTLMilli from now. Result: Done and Int (the token).
type LockExtend struct {
	write
	Name     []byte
	Owner    []byte
	TTLMilli int64
}

func (*LockExtend) Kind() Kind     { return KindLockExtend }
func (o *LockExtend) Target() Name { return Lock(o.Name) }
func (o *LockExtend) size() int    { return headBytes + len(o.Name) + len(o.Owner) }
func (o *LockExtend) wire(w *wire) {
	w.bytes(&o.Name)
	w.bytes(&o.Owner)
	w.int(&o.TTLMilli)
}

// LockBreak puts an owner out, or all of them when AnyOwner. Result: Int, how many.
type LockBreak struct {
	write
	Name     []byte
	Owner    []byte
	AnyOwner bool
}

func (*LockBreak) Kind() Kind     { return KindLockBreak }
func (o *LockBreak) Target() Name { return Lock(o.Name) }
func (o *LockBreak) size() int    { return headBytes + len(o.Name) + len(o.Owner) }
func (o *LockBreak) wire(w *wire) {
	w.bytes(&o.Name)
	w.bytes(&o.Owner)
	w.bool(&o.AnyOwner)
}

// LockExpire is said by a leader whose monotonic clock saw a lease run out: the owner's hold ends if its last grant or
// extension is still the one at Granted, else it is a no-op. Result: Done.
type LockExpire struct {
	write
	Name    []byte
	Owner   []byte
	Granted Timestamp
}

func (*LockExpire) Kind() Kind     { return KindLockExpire }
func (o *LockExpire) Target() Name { return Lock(o.Name) }
func (o *LockExpire) size() int    { return headBytes + len(o.Name) + len(o.Owner) }
func (o *LockExpire) wire(w *wire) {
	w.bytes(&o.Name)
	w.bytes(&o.Owner)
	w.time(&o.Granted)
}

// LockInfo reads a lock. Result: Found, Lock, and as Int how many wait for it.
type LockInfo struct {
	read
	Name []byte
}

func (*LockInfo) Kind() Kind     { return KindLockInfo }
func (o *LockInfo) Target() Name { return Lock(o.Name) }
func (o *LockInfo) size() int    { return headBytes + nameSize(o.Target()) }
func (o *LockInfo) wire(w *wire) { w.bytes(&o.Name) }
