package op

const (
	KindMulti         Kind = 25
	KindPrewrite      Kind = 26
	KindCheck         Kind = 27
	KindDecide        Kind = 28
	KindSettle        Kind = 29
	KindResolve       Kind = 30
	KindForget        Kind = 31
	KindTxnRead       Kind = 36
	KindPrewriteSince Kind = 55
	KindCheckSince    Kind = 56
	KindAdvise        Kind = 57
	KindForgetOld     Kind = 58
	KindPrepare       Kind = 76
	KindCommitMulti   Kind = 77
)

func init() {
	register[Multi](Info{Name: "Multi"})
	register[Prepare](Info{Name: "Prepare"})
	register[CommitMulti](Info{Name: "CommitMulti"})
	register[Prewrite](Info{Name: "Prewrite"})
	register[PrewriteSince](Info{Name: "PrewriteSince"})
	register[Check](Info{Name: "ValidateReads", Flags: Unsampled})
	register[CheckSince](Info{Name: "ValidateReadsSince", Flags: Unsampled})
	register[Decide](Info{Name: "CommitRecord", Flags: WhenDiskFull})
	register[Settle](Info{Name: "PushTxn", Flags: WhenDiskFull})
	register[TxnRead](Info{Name: "TxnRead", Flags: PointRead})
	register[Resolve](Info{Name: "Resolve", Flags: WhenDiskFull | Cleanup})
	register[Forget](Info{Name: "DeleteRecord", Flags: WhenDiskFull | Cleanup})
	register[ForgetOld](Info{Name: "DeleteOldRecords"})
	register[Advise](Info{Name: "PessimisticLock", Flags: Unsampled})
}

// TxnID identifies a transaction by its start timestamp, which is unique in the cluster.
type TxnID = Timestamp

// TxnPrimary returns the primary key of an interactive transaction, one of 256 keys in SpaceTxn. It
// depends only on the start timestamp, so that any node can find the record.
func TxnHome(start TxnID) Name {
	const digits = "0123456789abcdef"
	// Fibonacci hashing spreads adjacent timestamps.
	h := byte(uint64(start) * 0x9E3779B97F4A7C15 >> 56)
	return Name{Space: SpaceTxn, Key: []byte{'t', 'x', 'n', digits[h>>4], digits[h&15]}}
}

// ReadVersion identifies the version of a key that a transaction or WATCH has read. TS is 0 if the
// key had no version. Live is false if the version was deleted or expired.
type Seen struct {
	Name Name
	TS   Timestamp
	Live bool
}

// ScannedRange is a range that a transaction has scanned. Validation fails if a key in it has a
// version newer than the transaction's snapshot.
type ScanSeen struct {
	Space  Space
	From   Position
	To     Position
	Prefix []byte
	Start  []byte
	End    []byte
}

func (w *wire) scanSeen(o *ScanSeen) {
	w.byte((*byte)(&o.Space))
	w.position(&o.From)
	w.position(&o.To)
	w.bytes(&o.Prefix)
	w.bytes(&o.Start)
	w.bytes(&o.End)
}

// Write is a transaction's new version of one key, or a deletion.
type Write struct {
	Name Name
	// Type is the mvcc.Type of the value.
	Type     byte
	Value    []byte
	Deleted  bool
	NoRev    bool
	ExpireAt Timestamp
	KeepRev  bool // only the expiry changed
}

func (w *wire) write(o *Write) {
	w.name(&o.Name)
	w.byte(&o.Type)
	w.bytes(&o.Value)
	w.bool(&o.Deleted)
	w.bool(&o.NoRev)
	w.time(&o.ExpireAt)
	w.bool(&o.KeepRev)
}

// Multi runs Ops atomically in one partition, provided that no watched key has changed. Result:
// Done unless a watch failed, and Sub has one result per operation.
type Multi struct {
	write
	Ops     []Op
	Watches []Seen
}

func (*Multi) Kind() Kind { return KindMulti }
func (o *Multi) Target() Name {
	if len(o.Ops) == 0 && len(o.Watches) > 0 {
		return o.Watches[0].Name
	}
	return firstOf(o.Ops)
}
func (o *Multi) size() int {
	n := headBytes
	for _, sub := range o.Ops {
		n += sub.size()
	}
	return n + seenSize(o.Watches)
}
func (o *Multi) wire(w *wire) {
	w.ops(&o.Ops)
	list(w, &o.Watches, w.seen)
}

// MultiOf returns the Multi that o is or embeds, or nil.
func MultiOf(o Op) *Multi {
	switch o := o.(type) {
	case *Multi:
		return o
	case *Prepare:
		return &o.Multi
	case *CommitMulti:
		return &o.Multi
	}
	return nil
}

// Timestamps returns the number of timestamps that o needs. A Multi needs one per operation.
func Timestamps(o Op) int {
	if m := MultiOf(o); m != nil {
		return max(1, len(m.Ops))
	}
	return 1
}

// Prepare runs the part of a transaction that lies outside the partition of its primary key, when
// all operations are known in advance. It runs Multi on the current state and stores the writes as
// intents. Keys that were only read or watched also get an intent, which blocks other writers until
// the transaction ends.
//
// Result: as for Multi. If Done, ExpireAt is the earliest expiry time of any key read (0 if none),
// and Txn.Names lists the intents.
type Prepare struct {
	Multi
	Txn  TxnID
	Home Name
}

func (*Prepare) Kind() Kind  { return KindPrepare }
func (o *Prepare) size() int { return headBytes + o.Multi.size() + nameSize(o.Home) }
func (o *Prepare) wire(w *wire) {
	o.Multi.wire(w)
	w.time(&o.Txn)
	w.name(&o.Home)
}

// CommitMulti runs the part of such a transaction in the partition of its primary key, after all
// other parts are prepared. It is the commit point: one entry applies Multi and writes a committed
// record that lists the intents in other partitions.
//
// Result: as for Multi. If Done, TS is the commit timestamp. The status is Aborted if a record
// already exists or Deadline has passed. It is Conflict if EarliestExpiry (0 if none), the first
// expiry time among the keys that other parts have read, has passed.
type CommitMulti struct {
	Multi
	Txn      TxnID
	Home     Name
	Deadline Timestamp
	Ends     Timestamp
	Names    []Name
}

func (*CommitMulti) Kind() Kind     { return KindCommitMulti }
func (o *CommitMulti) Target() Name { return o.Home }
func (o *CommitMulti) size() int {
	return headBytes + o.Multi.size() + nameSize(o.Home) + namesSize(o.Names)
}
func (o *CommitMulti) wire(w *wire) {
	o.Multi.wire(w)
	w.time(&o.Txn)
	w.name(&o.Home)
	w.time(&o.Deadline)
	w.time(&o.Ends)
	list(w, &o.Names, w.name)
}

// Prewrite writes a transaction's intents in one partition. In the partition of the primary key, it
// also creates the pending record with the deadline and the participating keys. Result: Done; or
// Conflict or Aborted.
type Prewrite struct {
	write
	Txn      TxnID
	Home     Name
	Writes   []Write
	AtHome   bool
	Deadline Timestamp
	Names    []Name // with AtPrimary, all written keys in all partitions
}

func (*Prewrite) Kind() Kind { return KindPrewrite }
func (o *Prewrite) Target() Name {
	if len(o.Writes) == 0 {
		// An interactive transaction's record may be in a partition where it writes nothing.
		return o.Home
	}
	return o.Writes[0].Name
}
func (o *Prewrite) size() int {
	n := headBytes
	for i := range o.Writes {
		n += writeBytes + nameSize(o.Writes[i].Name) + len(o.Writes[i].Value)
	}
	return n + nameSize(o.Home) + namesSize(o.Names)
}
func (o *Prewrite) wire(w *wire) {
	w.time(&o.Txn)
	w.name(&o.Home)
	list(w, &o.Writes, w.write)
	w.bool(&o.AtHome)
	w.time(&o.Deadline)
	list(w, &o.Names, w.name)
}

// PrewriteSince is the Prewrite of a transaction whose snapshot has advanced since its start. A
// version conflicts if it is newer than Snapshot, rather than newer than Txn.
type PrewriteSince struct {
	Prewrite
	Snapshot Timestamp
}

func (*PrewriteSince) Kind() Kind  { return KindPrewriteSince }
func (o *PrewriteSince) size() int { return headBytes + o.Prewrite.size() }
func (o *PrewriteSince) wire(w *wire) {
	o.Prewrite.wire(w)
	w.time(&o.Snapshot)
}

// ValidateReads checks that what a transaction read but did not write in one partition is unchanged
// at the commit timestamp At. Result: Done; or Conflict.
type Check struct {
	read
	Txn   TxnID
	Reads []Seen
	Scans []ScanSeen
	At    Timestamp
}

func (*Check) Kind() Kind     { return KindCheck }
func (o *Check) Target() Name { return firstSeen(o.Reads) }
func (o *Check) size() int    { return headBytes + scansSize(o.Scans) + seenSize(o.Reads) }
func (o *Check) wire(w *wire) {
	w.time(&o.Txn)
	list(w, &o.Reads, w.seen)
	list(w, &o.Scans, w.scanSeen)
	w.time(&o.At)
}

// ValidateReadsSince is the ValidateReads of a transaction whose snapshot has advanced: its Scans
// were read at Snapshot.
type CheckSince struct {
	Check
	Snapshot Timestamp
}

func (*CheckSince) Kind() Kind  { return KindCheckSince }
func (o *CheckSince) size() int { return headBytes + o.Check.size() }
func (o *CheckSince) wire(w *wire) {
	o.Check.wire(w)
	w.time(&o.Snapshot)
}

// CommitRecord changes a transaction's record from pending to committed at At. It fails if the
// record is no longer pending or its deadline has passed. Result: Done and TS; or Aborted.
type Decide struct {
	write
	Txn  TxnID
	Home Name
	At   Timestamp
}

func (*Decide) Kind() Kind     { return KindDecide }
func (o *Decide) Target() Name { return o.Home }
func (o *Decide) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Decide) wire(w *wire) {
	w.time(&o.Txn)
	w.name(&o.Home)
	w.time(&o.At)
}

// PushTxn returns the status of a transaction from its record. It aborts the transaction first if
// the deadline has passed, if there is no record, or if the coordinator has set Abort. Result: Txn.
type Settle struct {
	write
	Txn   TxnID
	Home  Name
	Abort bool
}

func (*Settle) Kind() Kind     { return KindSettle }
func (o *Settle) Target() Name { return o.Home }
func (o *Settle) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Settle) wire(w *wire) {
	w.time(&o.Txn)
	w.name(&o.Home)
	w.bool(&o.Abort)
}

// TxnRead reads a transaction's record at its primary key. Result: Found, Txn.
type TxnRead struct {
	read
	Txn  TxnID
	Home Name
}

func (*TxnRead) Kind() Kind     { return KindTxnRead }
func (o *TxnRead) Target() Name { return o.Home }
func (o *TxnRead) size() int    { return headBytes + nameSize(o.Target()) }
func (o *TxnRead) wire(w *wire) {
	w.time(&o.Txn)
	w.name(&o.Home)
}

// Resolve turns a transaction's intents on Names into versions at At, or removes them if it was
// aborted. Result: Int is the number of intents resolved. Done is false if they did not all fit
// into one entry; the caller must then send it again.
type Resolve struct {
	write
	Txn       TxnID
	Names     []Name
	Committed bool
	At        Timestamp
}

func (*Resolve) Kind() Kind     { return KindResolve }
func (o *Resolve) Target() Name { return first(o.Names) }
func (o *Resolve) size() int    { return headBytes + namesSize(o.Names) }
func (o *Resolve) wire(w *wire) {
	w.time(&o.Txn)
	list(w, &o.Names, w.name)
	w.bool(&o.Committed)
	w.time(&o.At)
}

// DeleteRecord deletes the record of a transaction whose intents are all resolved. Result: Done.
type Forget struct {
	write
	Txn  TxnID
	Home Name
}

func (*Forget) Kind() Kind     { return KindForget }
func (o *Forget) Target() Name { return o.Home }
func (o *Forget) size() int    { return headBytes + nameSize(o.Target()) }
func (o *Forget) wire(w *wire) {
	w.time(&o.Txn)
	w.name(&o.Home)
}

// DeleteOldRecords deletes up to Limit records under Primary, oldest first, of transactions that
// started before Before and are finished and resolved. Result: Int is the number deleted, and Done
// if no more remain.
type ForgetOld struct {
	write
	Home   Name
	Before Timestamp
	Limit  uint32
}

func (*ForgetOld) Kind() Kind     { return KindForgetOld }
func (o *ForgetOld) Target() Name { return o.Home }
func (o *ForgetOld) size() int    { return headBytes + nameSize(o.Target()) }
func (o *ForgetOld) wire(w *wire) {
	w.name(&o.Home)
	w.time(&o.Before)
	w.uint32(&o.Limit)
}

// PessimisticAction selects what a PessimisticLock does.
type AdviseAct byte

const (
	// PessimisticAcquire locks the keys and ranges, waiting if necessary.
	AdviseTake AdviseAct = 0
	// PessimisticConfirm protects the transaction's locks from being taken away. It returns
	// Conflict if that has already happened.
	AdviseConfirm AdviseAct = 1
	// PessimisticRelease releases all of the transaction's locks.
	AdviseRelease AdviseAct = 2
)

// PessimisticLock acts on a pessimistic transaction's locks in one partition. The locks exist only
// in the leader's memory. They make transactions wait instead of conflict, and safety does not
// depend on them. Names or Scans must have an element, by which the operation is routed.
//
// Result: Done, unless WaitMilli passed without the locks. The status is Conflict if an older
// transaction has taken a lock away; this transaction must then abort.
type Advise struct {
	read
	Act       AdviseAct
	Txn       TxnID
	Names     []Name
	Scans     []ScanSeen
	TTLMilli  int64 // the locks expire after this time
	WaitMilli int64
}

func (*Advise) Kind() Kind     { return KindAdvise }
func (o *Advise) Target() Name { return first(o.Names) }
func (o *Advise) size() int    { return headBytes + namesSize(o.Names) + scansSize(o.Scans) }
func (o *Advise) wire(w *wire) {
	w.byte((*byte)(&o.Act))
	w.time(&o.Txn)
	list(w, &o.Names, w.name)
	list(w, &o.Scans, w.scanSeen)
	w.int(&o.TTLMilli)
	w.int(&o.WaitMilli)
}

func first(ns []Name) Name {
	if len(ns) == 0 {
		return Name{}
	}
	return ns[0]
}

func firstOf(ops []Op) Name {
	if len(ops) == 0 {
		return Name{}
	}
	return ops[0].Target()
}

func firstSeen(seen []Seen) Name {
	if len(seen) == 0 {
		return Name{}
	}
	return seen[0].Name
}
