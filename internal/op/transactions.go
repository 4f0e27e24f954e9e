package op

import "kahuna/internal/base/codec"

const (
	KindMulti              Kind = 25
	KindPrewrite           Kind = 26
	KindValidateReads      Kind = 27
	KindCommitRecord       Kind = 28
	KindPushTxn            Kind = 29
	KindResolve            Kind = 30
	KindDeleteRecord       Kind = 31
	KindTxnRead            Kind = 36
	KindPrewriteSince      Kind = 55
	KindValidateReadsSince Kind = 56
	KindDeleteOldRecords   Kind = 58
	KindPrepare            Kind = 76
	KindCommitMulti        Kind = 77
	KindFindIntents        Kind = 78
	KindExtendTxn          Kind = 147
)

func init() {
	register[Multi](Info{})
	register[Prepare](Info{})
	register[CommitMulti](Info{})
	register[Prewrite](Info{})
	register[PrewriteSince](Info{})
	register[ValidateReads](Info{Flags: Unsampled})
	register[ValidateReadsSince](Info{Flags: Unsampled})
	register[CommitRecord](Info{Flags: WhenDiskFull})
	register[PushTxn](Info{Flags: WhenDiskFull})
	register[ExtendTxn](Info{Flags: Urgent | WhenDiskFull | Unsampled, MinVersion: V11})
	register[TxnRead](Info{Flags: PointRead})
	register[FindIntents](Info{Flags: Unsampled})
	register[Resolve](Info{Flags: WhenDiskFull | Cleanup})
	register[DeleteRecord](Info{Flags: WhenDiskFull | Cleanup})
	register[DeleteOldRecords](Info{Flags: Deletes})
}

// TxnID identifies a transaction by its start timestamp, which is unique in the cluster.
type TxnID = Timestamp

// TxnNamesMax is the most keys, locks and sequences that a transaction writes.
const TxnNamesMax = 100_000

// TxnPrimary returns the primary key of an interactive transaction, one of 256 keys in SpaceTxn. It
// depends only on the start timestamp, so that any node can find the record.
func TxnPrimary(start TxnID) Name {
	const digits = "0123456789abcdef"
	// Fibonacci hashing spreads adjacent timestamps.
	h := byte(uint64(start) * 0x9E3779B97F4A7C15 >> 56)
	return Name{Space: SpaceTxn, Key: []byte{'t', 'x', 'n', digits[h>>4], digits[h&15]}}
}

// ReadVersion identifies the version of a key that a transaction or WATCH has read. TS is 0 if the
// key had no version. Live is false if the version was deleted or expired.
type ReadVersion struct {
	Name Name
	TS   Timestamp
	Live bool
}

// ScannedRange is a range that a transaction has scanned. Validation fails if a key in it has a
// version newer than the transaction's snapshot.
type ScannedRange struct {
	Space  Space
	From   Position
	To     Position
	Prefix []byte
	Start  []byte
	End    []byte
}

// Write is a transaction's new version of one key, or a deletion.
type Write struct {
	Name Name
	// Type is the Type of the value.
	Type     Type
	Value    []byte
	Deleted  bool
	NoRev    bool
	ExpireAt Timestamp
	KeepRev  bool // only the expiry changed
	Lease    LeaseID
	Events   Events // empty before cluster version 3
}

func (o *Write) size() int { return writeBytes + nameSize(o.Name) + len(o.Value) + len(o.Events) }

func visitWrite(w *codec.Wire, o *Write) {
	visitName(w, &o.Name)
	w.Byte((*byte)(&o.Type))
	w.Bytes(&o.Value)
	w.Bool(&o.Deleted)
	visitBoolAndEvents(w, &o.NoRev, &o.Events)
	codec.Uint(w, &o.ExpireAt)
	visitBoolAndLease(w, &o.KeepRev, &o.Lease)
}

// Multi runs Ops atomically in one partition, provided that no watched key has changed. Result:
// Done unless a watch or a Precondition failed, and Sub has one result per operation. After a failed Precondition,
// Sub has only the result of that operation, at its index.
type Multi struct {
	write
	Ops     []Op
	Watches []ReadVersion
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

func visitMulti(w *codec.Wire, o *Multi) {
	visitNested(w, &o.Ops, visitOp)
	w.Value(&o.Watches)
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
	case *LeaseEnd:
		return &o.Multi
	}
	return nil
}

// WritesOf returns the versions that an operation carries. ok is false if it is of another kind.
func WritesOf(o Op) (writes []Write, ok bool) {
	switch o := o.(type) {
	case *Prewrite:
		return o.Writes, true
	case *PrewriteSince:
		return o.Writes, true
	case *Effects:
		return o.Writes, true
	case *BufferedWrite:
		return []Write{o.Write}, true
	}
	return nil, false
}

// Timestamps returns the number of timestamps that o needs. A Multi needs one per operation, and a Part
// adds those of the commit.
func Timestamps(o Op) int {
	switch o := o.(type) {
	case *Effects:
		return max(1, len(o.Steps))
	case *Multi:
		return max(1, len(o.Ops))
	case *CommitMulti, *LeaseEnd:
		return Timestamps(MultiOf(o))
	case *Prepare:
		return Timestamps(&o.Multi) + o.Part.timestamps()
	case *Prewrite:
		return 1 + o.Part.timestamps()
	case *PrewriteSince:
		return Timestamps(&o.Prewrite)
	}
	return 1
}

// Prepare runs one partition's part of a transaction whose operations are known in advance. It runs
// Multi on the current state and stores the writes as intents. Keys that were only read or watched
// also get an intent, which blocks other writers until the transaction ends.
//
// Result: as for Multi. If Done, ExpireAt is the earliest expiry time of any key read (0 if none),
// and Txn.Names lists the intents.
type Prepare struct {
	Multi
	Txn     TxnID
	Primary Name
	Part    *Part `codec:"-" since:"3"`
}

func (*Prepare) Kind() Kind  { return KindPrepare }
func (o *Prepare) size() int { return headBytes + o.Multi.size() + nameSize(o.Primary) + o.Part.size() }

// CommitMulti runs the part of such a transaction in the partition of its primary key, after all
// other parts are prepared. It is the commit point: one entry applies Multi and writes a committed
// record that lists the intents in other partitions. An interactive transaction that consists of
// BufferedWrite operations has no other parts.
//
// Result: as for Multi. If Done, TS is the commit timestamp. The status is Aborted if a record
// already exists or Deadline has passed. It is Conflict if EarliestExpiry (0 if none), the first
// expiry time among the keys that other parts have read, has passed.
type CommitMulti struct {
	Multi
	Txn            TxnID
	Primary        Name
	Deadline       Timestamp
	EarliestExpiry Timestamp
	Names          []Name
}

func (*CommitMulti) Kind() Kind     { return KindCommitMulti }
func (o *CommitMulti) Target() Name { return o.Primary }
func (o *CommitMulti) size() int {
	return headBytes + o.Multi.size() + nameSize(o.Primary) + namesSize(o.Names)
}

// Prewrite writes a transaction's intents in one partition. In the partition of the primary key, it
// also creates the pending record with the deadline and the participating keys. Result: Done; or
// Conflict or Aborted.
type Prewrite struct {
	write
	Txn       TxnID
	Primary   Name
	Writes    []Write
	AtPrimary bool
	Deadline  Timestamp
	Names     []Name // with AtPrimary, all written keys in all partitions, or UnlistedIntents
	// Pipelined means that each Value holds the result of EncodePipelinedWrites.
	Pipelined bool  `codec:"-" since:"3"`
	Part      *Part `codec:"-" since:"3"` // excludes AtPrimary
	// Reads are validated as by ValidateReads. They must be among the written keys.
	Reads []ReadVersion `codec:"-" since:"3"`
	// ReadIntents is the number of Writes, at the end, that are a ReadIntent. It needs a Part.
	ReadIntents uint32 `codec:"-" since:"4"`
}

// ReadIntent returns the element of Prewrite.Writes for a name that the transaction has only read. Its intent
// writes nothing, and blocks other writers until the transaction ends.
func ReadIntent(n Name) Write { return Write{Name: n, Deleted: true} }

func (*Prewrite) Kind() Kind { return KindPrewrite }
func (o *Prewrite) Target() Name {
	if len(o.Writes) == 0 {
		// An interactive transaction's record may be in a partition where it writes nothing.
		return o.Primary
	}
	return o.Writes[0].Name
}
func (o *Prewrite) size() int {
	n := headBytes
	for i := range o.Writes {
		n += o.Writes[i].size()
	}
	return n + nameSize(o.Primary) + namesSize(o.Names) + o.Part.size() + seenSize(o.Reads)
}

// PrewriteSince is the Prewrite of a transaction whose snapshot has advanced since its start. A
// version conflicts if it is newer than Snapshot, rather than newer than Txn.
type PrewriteSince struct {
	Prewrite
	Snapshot Timestamp
}

func (*PrewriteSince) Kind() Kind  { return KindPrewriteSince }
func (o *PrewriteSince) size() int { return headBytes + o.Prewrite.size() }

// ValidateReads checks that what a transaction read but did not write in one partition is unchanged
// at the commit timestamp At. Result: Done; or Conflict.
type ValidateReads struct {
	read
	Txn   TxnID
	Reads []ReadVersion
	Scans []ScannedRange
	At    Timestamp
}

func (*ValidateReads) Kind() Kind     { return KindValidateReads }
func (o *ValidateReads) Target() Name { return firstSeen(o.Reads) }
func (o *ValidateReads) size() int    { return headBytes + scansSize(o.Scans) + seenSize(o.Reads) }

// ValidateReadsSince is the ValidateReads of a transaction whose snapshot has advanced: its Scans
// were read at Snapshot.
type ValidateReadsSince struct {
	ValidateReads
	Snapshot Timestamp
}

func (*ValidateReadsSince) Kind() Kind  { return KindValidateReadsSince }
func (o *ValidateReadsSince) size() int { return headBytes + o.ValidateReads.size() }

// CommitRecord changes a transaction's record from pending to committed at At. It fails if the
// record is no longer pending or its deadline has passed. Result: Done and TS; or Aborted.
type CommitRecord struct {
	write
	Txn     TxnID
	Primary Name
	At      Timestamp
}

func (*CommitRecord) Kind() Kind     { return KindCommitRecord }
func (o *CommitRecord) Target() Name { return o.Primary }
func (o *CommitRecord) size() int    { return headBytes + nameSize(o.Target()) }

// PushTxn returns the status of a transaction from its record. It aborts the transaction first if
// there is no record, if a pending one has passed its deadline, or if the coordinator has set Abort.
// Result: Txn.
type PushTxn struct {
	write
	Txn     TxnID
	Primary Name
	Abort   bool
}

func (*PushTxn) Kind() Kind     { return KindPushTxn }
func (o *PushTxn) Target() Name { return o.Primary }
func (o *PushTxn) size() int    { return headBytes + nameSize(o.Target()) }

// ExtendTxn moves the deadline of a pending record to Milli after the timestamp of the operation, but not beyond Limit.
// It never shortens a deadline and changes no other record. Result: Done if the record is pending.
type ExtendTxn struct {
	write
	Txn     TxnID
	Primary Name
	Milli   int64
	Limit   Timestamp
}

func (*ExtendTxn) Kind() Kind     { return KindExtendTxn }
func (o *ExtendTxn) Target() Name { return o.Primary }
func (o *ExtendTxn) size() int    { return headBytes + nameSize(o.Target()) }

// TxnRead reads a transaction's record at its primary key. Result: Found, Txn.
type TxnRead struct {
	read
	Txn     TxnID
	Primary Name
}

func (*TxnRead) Kind() Kind     { return KindTxnRead }
func (o *TxnRead) Target() Name { return o.Primary }
func (o *TxnRead) size() int    { return headBytes + nameSize(o.Target()) }

// UnlistedIntents returns what the record of a transaction holds instead of its names if these are
// too many. FindIntents finds the intents of such a transaction.
func UnlistedIntents() []Name { return []Name{{Space: SpaceTxn, Key: []byte("*")}} }

// Unlisted reports whether the names of a record are UnlistedIntents. No intent is in SpaceTxn.
func Unlisted(names []Name) bool { return len(names) == 1 && names[0].Space == SpaceTxn }

// FindIntents lists some of a transaction's intents in the range [From, To) of one partition.
// Result: Txn.Names, which is empty only if the range has none.
type FindIntents struct {
	read
	Txn  TxnID
	From Position
	To   Position
}

func (*FindIntents) Kind() Kind                  { return KindFindIntents }
func (*FindIntents) Target() Name                { return Name{} }
func (o *FindIntents) span() (from, to Position) { return o.From, o.To }
func (o *FindIntents) size() int                 { return headBytes + spanSize(o.From, o.To) }

// Resolve turns a transaction's intents on Names into versions at At, or removes them if it was
// aborted. Result: Count is the number of intents resolved. Done is false if they did not all fit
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

// DeleteRecord deletes the record of a transaction whose intents are all resolved. Result: Done.
type DeleteRecord struct {
	write
	Txn     TxnID
	Primary Name
}

func (*DeleteRecord) Kind() Kind     { return KindDeleteRecord }
func (o *DeleteRecord) Target() Name { return o.Primary }
func (o *DeleteRecord) size() int    { return headBytes + nameSize(o.Target()) }

// DeleteOldRecords deletes up to Limit records under Primary, oldest first, of transactions that
// started before Before and are finished and resolved. Result: Count is the number deleted, and Done
// if no more remain.
type DeleteOldRecords struct {
	write
	Primary Name
	Before  Timestamp
	Limit   uint32
}

func (*DeleteOldRecords) Kind() Kind     { return KindDeleteOldRecords }
func (o *DeleteOldRecords) Target() Name { return o.Primary }
func (o *DeleteOldRecords) size() int    { return headBytes + nameSize(o.Target()) }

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

func firstSeen(seen []ReadVersion) Name {
	if len(seen) == 0 {
		return Name{}
	}
	return seen[0].Name
}
