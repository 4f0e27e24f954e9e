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

// TxnID names a transaction: its start timestamp, unique in the cluster.
type TxnID = Timestamp

// TxnHome is the home name of the interactive transaction that began at start: one of 256 names of SpaceTxn. Its start alone decides
// which, so that any node can ask for its record.
func TxnHome(start TxnID) Name {
	const digits = "0123456789abcdef"
	h := byte(uint64(start) * 0x9E3779B97F4A7C15 >> 56) // Fibonacci hashing: neighbours lie far apart
	return Name{Space: SpaceTxn, Key: []byte{'t', 'x', 'n', digits[h>>4], digits[h&15]}}
}

// Seen is a version of a name as somebody saw it: its timestamp, 0 for none at all, and whether it was live.
type Seen struct {
	Name Name
	TS   Timestamp
	Live bool
}

// ScanSeen is a range that a transaction scanned; no name in it may have a version newer than the transaction's start.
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

// Write is what a transaction leaves at a name. A Deleted one leaves a deletion.
type Write struct {
	Name     Name
	Type     byte // of the value, as mvcc numbers them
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

// Multi runs all of Ops in one partition at one timestamp, if every Watch still holds. Result: Done (false: a watch
// failed), Sub, one result for each op.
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

// MultiOf is the Multi that an operation is or runs; nil: none.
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

// Timestamps is how many timestamps an operation takes: a Multi one for each of its operations.
func Timestamps(o Op) int {
	if m := MultiOf(o); m != nil {
		return max(1, len(m.Ops))
	}
	return 1
}

// Prepare is the part of a transaction in one partition that is not its home, when all its operations are known beforehand: it runs
// Multi on what is current and lays what that writes as intents. Names that were only read or watched get an intent too, which keeps
// others from writing there until the transaction has ended. Result: as of Multi, and if Done ExpireAt, the earliest expiry of
// anything seen (0: none), and Txn with the Names of the intents.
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

// CommitMulti is the part of such a transaction in its home partition, sent when all others are prepared. It runs Multi and is the commit
// point: what is written there appears in the same entry as the record that says committed at the entry's time, which names the intents
// elsewhere. Result: as of Multi, and if Done TS, when it was committed; Aborted: there is a record already, or Deadline has
// passed; Conflict: something that another part has seen is past its expiry, Ends (0: none).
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

// Prewrite lays a transaction's intents at the names of one partition. At the home partition it also lays the record:
// pending, with the deadline and the names that take part. Result: Done; Conflict, Aborted.
type Prewrite struct {
	write
	Txn      TxnID
	Home     Name
	Writes   []Write
	AtHome   bool
	Deadline Timestamp
	Names    []Name // AtHome: all names written, on all partitions
}

func (*Prewrite) Kind() Kind { return KindPrewrite }
func (o *Prewrite) Target() Name {
	if len(o.Writes) == 0 {
		return o.Home // an interactive transaction's record may be at a partition where it writes nothing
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

// PrewriteSince is a Prewrite of a transaction whose snapshot has moved on since its start: what is newer than Snapshot, not
// what is newer than Txn, is a Conflict.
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

// Check verifies what a transaction read in one partition and did not write, at its commit timestamp. Result: Done;
// Conflict.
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

// CheckSince is such a transaction's Check: its Scans were made at Snapshot.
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

// Decide turns the record at home from pending to committed At. It loses when the record is not pending any more, or the
// deadline has passed. Result: Done and TS; Aborted.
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

// Settle asks the record at home what became of a transaction, and ends it as aborted when its deadline has passed, when
// there is no record, or when Abort is set (its coordinator gives up). Result: Txn.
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

// TxnRead reads a transaction's record at home. Result: Found, Txn.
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

// Resolve turns a transaction's intents at Names to versions at At, or removes them when it was aborted. Result: Int, how
// many there were; Done (false: there were too many for one entry, it is to be sent again).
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

// Forget removes the record of a transaction all of whose intents are resolved. Result: Done.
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

// ForgetOld removes records at Home of transactions that are over, resolved, and began before Before: the oldest first, at most Limit.
// Result: Int, how many; Done: there are no more.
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

// AdviseAct is what an Advise does.
type AdviseAct byte

const (
	AdviseTake    AdviseAct = 0 // locks the names and ranges, waiting for others
	AdviseConfirm AdviseAct = 1 // nobody may take what the transaction has from now on; Conflict when somebody has
	AdviseRelease AdviseAct = 2 // all that the transaction has
)

// Advise is about a pessimistic transaction's locks in one partition. They are in the memory of its leader, and advice only: they
// make transactions wait instead of conflict, and no safety rests on them. Names or Scans has at least one element, which is what it is
// routed by. Result: Done (false: it has waited for WaitMilli in vain); Conflict: an older transaction has taken a lock away, and this
// one is to be given up.
type Advise struct {
	read
	Act       AdviseAct
	Txn       TxnID
	Names     []Name
	Scans     []ScanSeen
	TTLMilli  int64 // after which the locks are free whatever happens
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
