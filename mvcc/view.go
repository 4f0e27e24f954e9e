package mvcc

import "kahuna/internal/op"

// Record is one version of a name.
type Record struct {
	TS       op.Timestamp // commit timestamp
	Rev      uint64       // counts the name's writes, starting at 1
	Type     op.Type
	Deleted  bool
	NoRev    bool // the value is not retained in the history
	Editable bool // see View; it is not stored
	// OmittedBytes is the size of a value that the read has left out, or 0. It is not stored.
	OmittedBytes uint32
	ExpireAt     op.Timestamp // absent from this time on; 0 means never
	Lease        op.LeaseID   // the lease whose end deletes the key; only strings have one
	Value        []byte
}

// ValueBytes returns the size of the value, even if the read has left it out.
func (r *Record) ValueBytes() int { return len(r.Value) + int(r.OmittedBytes) }

// View is the state that one operation reads and writes. Packages locks, sequencer and keys use
// only this interface, so they behave the same in a log entry, in a Multi and on a transaction's
// working set.
//
// Any error ends the operation and discards all its writes. An *IntentError is a retryable
// rejection; other errors are fatal. The caller must not modify a Value that Get returns, which is
// valid until the operation ends.
//
// The exception is an Editable record, whose Value the caller may modify if it then calls Put. The
// caller of Put sets Editable if nothing else refers to the Value. Get may report it until the version is
// complete, so that many small changes of a large string in one transaction copy it once.
type View interface {
	// Now returns the operation's timestamp, which is above that of every visible version. A
	// version whose ExpireAt is at or below it is absent.
	Now() op.Timestamp
	// Version returns the cluster version whose rules the operation must follow.
	Version() op.ClusterVersion
	// Get returns the live version of a name. For an absent name it returns false and a Record that
	// has only Rev, the revision from which counting continues.
	Get(n op.Name) (Record, bool, error)
	// Put writes a new version. The caller sets Value, Type, ExpireAt, Lease and NoRev; Put sets
	// the other fields.
	Put(n op.Name, r Record) (Record, error)
	// PutExpiry changes the expiry of the live version and keeps its revision.
	PutExpiry(n op.Name, at op.Timestamp) error
	// Delete writes a tombstone and returns its revision.
	Delete(n op.Name) (rev uint64, err error)
}

// Peeker is a View that can read a name without adding it to a transaction's read set.
type Peeker interface {
	Peek(op.Name) (Record, bool, error)
}

// Annotator is a View whose tombstones can have a value, which says how the name was deleted. Only
// Successor, Current and the lists of versions return that value. The tombstone of a key does not keep it.
type Annotator interface {
	// Pending returns the version that the operation or its transaction has written to a name, which
	// may be a tombstone. It returns the zero Record if there is none.
	Pending(op.Name) Record
	// DeleteWithValue is Delete with a value for the tombstone.
	DeleteWithValue(n op.Name, value []byte) error
}

// Stater is a View that can read a record without assembling a large value, which it then omits.
type Stater interface {
	Stat(op.Name) (Record, bool, error)
}

// IntentError is returned when an operation meets another transaction's intent, which must be
// resolved first.
type IntentError struct{ Intent op.Intent }

func (e *IntentError) Error() string { return "another transaction's intent is in the way" }
