package op

// Status says how an operation ended. The numbers are sent between nodes and must not change.
//
// OK and the values from WrongType on are final: the operation was applied at its position in the
// log. Moved, Blocked, Again and Barred are retryable rejections: the operation changed nothing and must be
// sent again. A transport failure, whose outcome is unknown, is a Go error and not a Status.
type Status byte

const (
	OK Status = 0

	Moved   Status = 1 // the partition does not own the key
	Blocked Status = 2 // another transaction's intent (Result.Intent) must be resolved first
	// retry: for example, the term changed or an earlier operation of the batch was rejected
	Again Status = 3
	// Barred means that a barrier has refused a LockAcquire. Result.TS is the time of the refusal.
	Barred Status = 4

	WrongType      Status = 16
	NotInteger     Status = 17
	NotFloat       Status = 18
	Overflow       Status = 19
	NotFinite      Status = 20
	TooLarge       Status = 21
	Exists         Status = 22
	NotFound       Status = 23
	Exhausted      Status = 24
	IdemMismatch   Status = 25
	WrongDirection Status = 26
	OutOfBounds    Status = 27
	Mismatch       Status = 28 // the lock is held with a different number of permits
	Collected      Status = 29 // the requested version is no longer kept
	Conflict       Status = 30 // the transaction conflicts with another one
	Aborted        Status = 31 // the transaction was aborted
	BadSettings    Status = 32
	Unsupported    Status = 33 // the operation cannot run here, such as History inside a Multi
)

// The statuses of lease operations.
const (
	LeaseEnded  Status = 50 // the lease has ended; with Found, its names are still being released
	LeaseDenied Status = 51 // the lease belongs to another user
	LeaseFull   Status = 52 // the lease has LeaseNamesMax attachments
	NotHeld     Status = 53 // the token of an assertion does not hold its lock
)

// Unknown means that the request id is too old for the deduplication table. The operation did not
// run now, and the partition no longer knows whether it ran before.
const Unknown Status = 34

// Statuses of Paged operations. They have changed nothing.
const (
	CollectionFull Status = 70 // the collection would exceed its size limit
	ReadLimit      Status = 71 // the operation reads more of a collection than one reply may hold
	// Oversized is a retryable rejection: the operation exceeds a log entry or a response between
	// nodes, and must run in a transaction.
	Oversized Status = 72
)

// Retryable reports whether the operation was rejected without effect and must be sent again.
func (s Status) Retryable() bool { return s >= Moved && s <= Barred || s == Oversized }

// Superseded reports whether a read of the current value at a fresh timestamp found a NOREV version
// that has been replaced in the meantime. The caller must retry at a later timestamp.
func Superseded(o Op, r *Result) bool {
	return r.Status == Collected && !readsOldRevision(o)
}

// Result is the result of an operation. Each operation documents which fields it sets.
type Result struct {
	Status Status
	Done   bool
	Found  bool
	Int    int64
	// second and third belong to the views in result_views.go.
	second, third int64

	Rev      uint64
	TS       Timestamp
	ExpireAt Timestamp
	// ReadAt is the time at which a GetRaw or Version of the current state found its key live. It is 0
	// if the read needed no timestamp, and before cluster version 3.
	ReadAt Timestamp `since:"3"`
	Value  []byte
	Items  []Item
	Next   *Position // where a paged operation resumes; nil when it is complete
	Sub    []Result
	Lock   *LockState
	Seq    *SeqState
	Intent *Intent
	Txn    *TxnState
}

// Item is one key of a scan, or one version of a history.
type Item struct {
	Key      []byte
	Value    []byte
	Rev      uint64
	TS       Timestamp
	ExpireAt Timestamp
	Deleted  bool
	Lost     bool // the value was not kept (NOREV)
	Type     Type // the Type of the value, but 0 for a string
	// Meta is nil unless Changes.Meta asks for it.
	Meta *ChangeMeta `since:"4"`
	// Lease is 0 unless Scan.Leases asks for it.
	Lease LeaseID `since:"10"`
}

// DataBytes returns the size of the item's key and values.
func (i *Item) DataBytes() int {
	n := len(i.Key) + len(i.Value)
	if i.Meta != nil {
		n += len(i.Meta.Previous.Value)
	}
	return n
}

// Hold is one holder of a lock.
type Hold struct {
	Owner    []byte
	Token    Timestamp // the fencing token: the timestamp of the grant
	Granted  Timestamp // timestamp of the latest grant or extension
	TTLMilli int64     // 0 if only Lease ends the hold
	Lease    LeaseID
}

// LockState is the state of a held lock.
type LockState struct {
	Shared  bool
	Permits uint32
	Holds   []Hold
}

// SeqState is the state of a sequence.
type SeqState struct {
	SeqSettings
	Last    int64 // the last allocated value; valid only if Started
	Started bool  // a value has been allocated or set
	Created Timestamp
}

// Intent points from a key that a transaction has written to the transaction's record.
type Intent struct {
	Txn        TxnID
	Primary    Name
	Name       Name      // the key that has the intent
	Prewritten Timestamp // timestamp of the prewrite entry; the commit timestamp is larger
}

// TxnStatus is the status in a transaction's record.
type TxnStatus byte

const (
	TxnPending   TxnStatus = 1
	TxnCommitted TxnStatus = 2
	TxnAborted   TxnStatus = 3
	// TxnStaging is the status of a parallel commit whose outcome follows from the records of its parts.
	TxnStaging TxnStatus = 4
	// TxnPrepared marks the record of a part other than the primary's. It never changes.
	TxnPrepared TxnStatus = 5
)

// Final reports whether the status is committed or aborted.
func (s TxnStatus) Final() bool { return s == TxnCommitted || s == TxnAborted }

// TxnState is a transaction's record.
type TxnState struct {
	Status   TxnStatus
	At       Timestamp // the commit timestamp, or the one that a part proposes
	Deadline Timestamp
	Names    []Name // the names with intents; only the part's own while staging or prepared
	// Anchors is empty unless the commit is parallel. It begins with the primary key, and the record
	// there lists the anchors of the other parts too.
	Anchors []Name `since:"3"`
	// Expiry is the earliest expiry time of what a part has read, or 0.
	Expiry Timestamp `since:"3"`
}

// Outcome is the final Result of an operation, never a retryable rejection, or the error that
// prevented one.
type Outcome struct {
	Result
	Err error
}

// Succeeded reports whether the operation has a result with the status OK.
func (o *Outcome) Succeeded() bool { return o.Err == nil && o.Status == OK }

// DataBytes estimates the memory of the keys and values in r.
func (r *Result) DataBytes() int {
	const itemBytes = 32 // in addition to an item's key and value
	n := len(r.Value)
	for i := range r.Items {
		n += r.Items[i].DataBytes() + itemBytes
	}
	for i := range r.Sub {
		n += r.Sub[i].DataBytes()
	}
	return n
}
