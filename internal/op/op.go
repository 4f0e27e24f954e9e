// Package op defines the operations that a partition executes, their results, and the encoding of
// both. It depends on neither storage nor the network.
//
// An Op is either appended to a partition's log (a write) or evaluated on a snapshot of the
// partition (a read). One implementation runs it in three places: directly in a log entry, inside a
// Multi (EXEC on one partition), and on a transaction's working set.
//
// Each family of operations has one file, which holds everything about them: the kind numbers, a
// register call per kind with its properties, and the types. Other packages look properties up with Is
// and Kind.Info instead of listing kinds.
//
// The declaration of a type is its encoding (codec.Wire.Value). New builds read old logs, so a field of a
// released type is never removed or moved, and a new field is optional (options.go).
// testdata/fields.golden pins the declarations, and testdata/ops.golden the bytes.
//
// An Op owns its slices once it is submitted: the caller must not modify them afterwards.
//
// In this package and those that use it, "key" covers keys, locks and sequences unless the context
// says otherwise. A Name is a key together with its name space.
package op

import (
	"fmt"
	"reflect"
	"slices"

	"kahuna/internal/base/codec"
)

// Op is one operation.
type Op interface {
	Kind() Kind
	// Target returns the key by which the operation is routed. Its Key is empty for operations on a
	// range (see Span), on a whole partition or on the meta group.
	Target() Name
	// ReadOnly reports whether the operation changes nothing and so needs no log entry.
	ReadOnly() bool

	size() int
}

// Every operation embeds read or write.
type (
	read  struct{}
	write struct{}
)

func (read) ReadOnly() bool  { return true }
func (write) ReadOnly() bool { return false }

// Kind identifies the type of an operation. The numbers are stored in logs and must never be
// reused. 34 and 35 are retired, and 255 is kindExtended.
type Kind byte

// Flags are the properties of an operation that decide how it is routed, batched and admitted.
type Flags uint32

const (
	// Meta operations run in the meta group.
	Meta Flags = 1 << iota
	// Admin operations act on a partition itself rather than on keys in it.
	Admin
	// WhenFrozen operations are the only ones that a frozen partition applies.
	WhenFrozen
	// WhenDiskFull operations are accepted when other writes are refused for lack of disk space.
	// They finish transactions or update metadata, which GC needs to free space.
	WhenDiskFull
	// Deletes operations remove data and add none. See AddsNoData.
	Deletes
	// InPlace operations modify part of a possibly large value, and their result does not depend on
	// how many versions are written. The router may coalesce adjacent ones on a key into a Multi.
	InPlace
	// Cleanup operations tidy up after a finished transaction. No client waits for them.
	Cleanup
	// PointRead operations are short reads of one key. They may share a forwarded message with the
	// reads of other clients.
	PointRead
	// ReplicaRead operations may be served by a follower at its closed timestamp.
	ReplicaRead
	// Standalone operations read a range or version metadata, so a command that uses one cannot be
	// placed inside a Multi.
	Standalone
	// FanOut operations cover a range that may span partitions. The router splits them and merges
	// the results.
	FanOut
	// Unsampled operations are left out of the key samples that choose a load-based split point.
	Unsampled
	// Paged operations access a collection, and possibly more of its pages than a log entry or a
	// reply between nodes can hold. They then run in a transaction instead.
	Paged
	// Precondition operations must be Done, or else their Multi changes nothing.
	Precondition
	// Substring operations read or change a part of a possibly large string.
	Substring
	// Urgent operations renew or release a lock or a lease. A batch of them does not queue behind
	// other writes, and is accepted on a full disk. See IsUrgent.
	Urgent
)

// Info holds the properties of one kind of operation.
type Info struct {
	// Name is that of the type. It identifies the kind in messages and golden files.
	Name  string
	Flags Flags
	// MinVersion is the cluster version that introduced the kind, or zero if the kind exists at Oldest.
	MinVersion ClusterVersion
	// Event is the keyspace notification for a key that the operation writes, and Class is its
	// letter in notify-keyspace-events. If Event is empty, the type of the value selects the event.
	Event string
	Class byte

	new     func() Op
	visit   func(*codec.Wire, Op)
	options []option
}

// table is indexed by Kind. The row of an unassigned number is zero.
var table [256]Info

// register adds the row for operation type T to the table.
func register[T any, P interface {
	*T
	Op
}](row Info) {
	row.Name = reflect.TypeFor[T]().Name()
	row.options = optionsOf(reflect.TypeFor[T]())
	visit := codec.VisitorOf[T]()
	row.visit = func(w *codec.Wire, o Op) { visit(w, o.(P)) }
	row.new = func() Op { return P(new(T)) }
	k := row.new().Kind()
	if table[k].new != nil {
		panic(fmt.Sprintf("op: %s and %s both have kind %d", table[k].Name, row.Name, k))
	}
	table[k] = row
}

// Info returns the properties of the kind.
func (k Kind) Info() Info { return table[k] }

// ReadOnly reports whether the operations of a registered kind change nothing.
func (k Kind) ReadOnly() bool { return table[k].new().ReadOnly() }

// Is reports whether o has any of the flags. A read of an old revision walks the key's history, so
// it is Standalone and nothing else.
func Is(o Op, flags Flags) bool {
	if readsOldRevision(o) {
		return flags&Standalone != 0
	}
	return table[o.Kind()].Flags&flags != 0
}

// All reports whether Is holds for every operation.
func All(ops []Op, flags Flags) bool {
	for _, o := range ops {
		if !Is(o, flags) {
			return false
		}
	}
	return true
}

// FirstWrite returns the index of the first operation that is not read-only, or -1.
func FirstWrite(ops []Op) int {
	return slices.IndexFunc(ops, func(o Op) bool { return !o.ReadOnly() })
}

func readsOldRevision(o Op) bool {
	switch o := o.(type) {
	case *Get:
		return o.AtRev > 0
	case *GetRaw:
		return o.AtRev > 0
	}
	return false
}

// Span returns the range [from, to) of an operation on a range. ok is false for other operations.
func Span(o Op) (from, to Position, ok bool) {
	if r, ok := o.(interface{ span() (from, to Position) }); ok {
		from, to = r.span()
		return from, to, true
	}
	return from, to, false
}

// Size returns an upper bound for the number of bytes that o takes in a log entry.
func Size(o Op) int { return o.size() }
