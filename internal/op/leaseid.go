package op

import (
	"strconv"

	"kahuna/internal/base/codec"
)

// LeaseID identifies a lease to which keys and holds can be attached. It is a timestamp from the
// oracle, so it is never reused. Zero means none.
type LeaseID uint64

// LeaseNamesMax is the number of attachments from which a lease refuses new ones.
const LeaseNamesMax = 20_000

// Name returns the name of the lease's record.
func (id LeaseID) Name() Name {
	return Name{Space: SpaceLease, Key: strconv.AppendUint(make([]byte, 0, 16), uint64(id), 10)}
}

// LeaseOf returns the lease to which the Key of a name in SpaceLease or SpaceAttach refers.
func LeaseOf(key []byte) LeaseID {
	id, _ := strconv.ParseUint(string(key), 10, 64)
	return LeaseID(id)
}

// Counter returns the name of the record that counts the lease's attachments.
func (id LeaseID) Counter() Name { return Name{Space: SpaceAttach, Key: id.Name().Key} }

// IsCounter reports whether n is the Counter of a lease.
func IsCounter(n Name) bool { return n.Space == SpaceAttach && len(n.Sub) == 0 }

// Attachment returns the name of the record that lists n, a Key or a Holder, under the lease. The
// attachments of one lock are adjacent.
func (id LeaseID) Attachment(n Name) Name {
	a := id.Counter()
	if a.Sub = []byte{byte(n.Space)}; n.Space == SpaceKey {
		a.Sub = append(a.Sub, n.Key...)
	} else {
		a.Sub = append(codec.AppendBytes(a.Sub, n.Key), n.Sub...)
	}
	return a
}

// AttachedName returns the Key or Holder for the Sub of an Attachment. The name aliases sub.
func AttachedName(sub []byte) Name {
	d := codec.NewDecoder(sub)
	if Space(d.Byte()) == SpaceKey {
		return Key(d.Rest())
	}
	lock := d.Bytes()
	return Holder(lock, d.Rest())
}

// LeaseState is the value of a lease's record.
type LeaseState struct {
	User     []byte
	TTLMilli int64
	// SlackMilli extends each period of a lease that a node renews for a connection. It covers the
	// time between two renewals, so that the lease lasts TTLMilli after the node has failed.
	SlackMilli int64
	// Renewed is the timestamp of the grant or of the latest renewal.
	Renewed Timestamp
	// Started is the reading of the partition's lease clock at that time. It is 0 until the state
	// machine has set it.
	Started int64
	// Sealed is set once the lease has run out or was revoked. It is never cleared.
	Sealed bool
	// Cause says why the lease is sealed.
	Cause EndCause
	// Waited is set once a client has waited for a lock with this lease.
	Waited bool
	// Binding identifies the connection whose node may renew the lease with slack. It is the timestamp
	// at which the lease was bound to that connection, or 0 for the connection that has granted it.
	Binding Timestamp
}

func visitLeaseState(w *codec.Wire, s *LeaseState) {
	w.Bytes(&s.User)
	w.Int(&s.TTLMilli)
	w.Int(&s.SlackMilli)
	codec.Uint(w, &s.Renewed)
	w.Int(&s.Started)
	if visitMarkedBool(w, &s.Sealed, s.Cause != EndUnknown) {
		w.Byte((*byte)(&s.Cause))
	}
	if visitMarkedBool(w, &s.Waited, s.Binding != 0) {
		codec.Uint(w, &s.Binding)
		w.Require(s.Binding != 0)
	}
}

// AppendLease appends the encoding of a lease's state.
func AppendLease(dst []byte, s *LeaseState) []byte { return codec.Append(dst, s) }

// DecodeLease decodes what AppendLease appended. User aliases b.
func DecodeLease(b []byte) (LeaseState, error) { return codec.Decode[LeaseState](b) }

// fieldFollows marks a boolean byte that is followed by an optional field, such as a lease ID.
// Without the field, the encoding is that of cluster version 1.
const fieldFollows = 4

// visitBoolAndLease visits a boolean and an optional lease.
func visitBoolAndLease(w *codec.Wire, b *bool, id *LeaseID) {
	if visitMarkedBool(w, b, *id != 0) {
		codec.Uint(w, id)
		w.Require(*id != 0)
	}
}

// visitMarkedBool visits a boolean and reports whether it has the fieldFollows bit. marked sets the bit
// when encoding.
func visitMarkedBool(w *codec.Wire, b *bool, marked bool) bool {
	var v byte
	if *b {
		v = 1
	}
	if marked {
		v |= fieldFollows
	}
	w.Byte(&v)
	w.Require(v&^(1|fieldFollows) == 0)
	if w.Decoding {
		*b = v&1 != 0
	}
	return v&fieldFollows != 0
}
