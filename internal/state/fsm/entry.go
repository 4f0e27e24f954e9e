package fsm

import (
	"encoding/binary"
	"errors"
	"math"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

// decodeVersion reads the first byte of an entry, which is the number of its cluster version.
func decodeVersion(d *codec.Decoder) (v op.ClusterVersion, ok bool) {
	v = op.ClusterVersion(d.Byte() - 1)
	return v, v <= op.Newest
}

// ErrEntry is returned for a log entry that cannot be decoded. The group stops, because skipping
// the entry would make replicas diverge.
var ErrEntry = errors.New("cannot decode a log entry: it is corrupt or was written by a newer version")

// RequestBatch holds operations of one connection, which are applied in order. If one gets a
// retryable rejection, so do all that follow it.
type RequestBatch []op.Op

// Entry is the content of one log entry. Term is the term in which the leader checked its
// timestamps; if the log records a different term, the entry is a no-op. First is the timestamp of
// the first operation, and each operation takes op.Timestamps of them.
type Entry struct {
	Version op.ClusterVersion // see version.go
	Term    uint64
	First   op.Timestamp
	// ServedMilli is how long the leader had been serving in Term (see LeaseClock). Entries of
	// version 1 do not have it.
	ServedMilli int64
	Batches     []RequestBatch
	RequestIDs  []RequestID // in order and without overlap; not every batch has one
}

// AppendHeader appends the start of an entry. With AppendBatch and AppendRequestIDs, it builds an
// entry from request batches that are already encoded.
func AppendHeader(dst []byte, v op.ClusterVersion, term uint64, first op.Timestamp, servedMilli int64, batches int) []byte {
	dst = codec.AppendUint(append(dst, byte(v.Number())), term, uint64(first))
	if v >= op.V2 {
		dst = codec.AppendUint(dst, uint64(servedMilli))
	}
	return codec.AppendUint(dst, uint64(batches))
}

// AppendBatch appends the encoding of a request batch.
func AppendBatch(dst []byte, u RequestBatch) []byte {
	if dst == nil {
		size := binary.MaxVarintLen32
		for _, o := range u {
			size += op.Size(o)
		}
		dst = make([]byte, 0, size)
	}
	dst = binary.AppendUvarint(dst, uint64(len(u)))
	for _, o := range u {
		dst = op.Append(dst, o)
	}
	return dst
}

// EntryID identifies a proposed entry that has timestamps. The first timestamp alone does not: if the
// entry took it on the oracle's fast path and never committed, a later leader may get it again.
type EntryID struct {
	Term  uint64
	First op.Timestamp
}

// IDOf returns the ID of an encoded entry without decoding the rest. First is 0 if the entry has no
// timestamps.
func IDOf(b []byte) EntryID {
	d := codec.NewDecoder(b)
	if _, ok := decodeVersion(d); !ok {
		return EntryID{}
	}
	return EntryID{Term: d.Uint(), First: op.Timestamp(d.Uint())}
}

// AppendRequestIDs appends the request ids that end an entry. It appends no count.
func AppendRequestIDs(dst []byte, requestIDs []RequestID) []byte {
	for i := range requestIDs {
		n := &requestIDs[i]
		dst = codec.AppendUint(dst, uint64(n.First), uint64(n.Batches), uint64(n.Incarnation), uint64(n.Slot), n.Seq)
	}
	return dst
}

// decodeRequestIDs decodes the request ids of an entry with the given number of request batches.
func decodeRequestIDs(b []byte, batches int) (requestIDs []RequestID, err error) {
	next := 0
	for d := codec.NewDecoder(b); d.More(); {
		n := RequestID{First: int(d.UintMax(uint64(batches))), Batches: int(d.UintMax(uint64(batches)))}
		n.Incarnation, n.Slot, n.Seq = op.Timestamp(d.Uint()), byte(d.UintMax(math.MaxUint8)), d.Uint()
		if d.Bad() || n.First < next || n.Batches == 0 || n.First+n.Batches > batches || n.Incarnation == 0 || n.Seq == 0 {
			return nil, ErrEntry
		}
		next = n.First + n.Batches
		requestIDs = append(requestIDs, n)
	}
	return requestIDs, nil
}

// DecodeEntry decodes an entry. The result aliases b.
func DecodeEntry(b []byte) (e Entry, err error) {
	d := codec.NewDecoder(b)
	var ok bool
	e.Version, ok = decodeVersion(d)
	if !ok {
		return e, ErrEntry
	}
	e.Term, e.First = d.Uint(), op.Timestamp(d.Uint())
	if e.Version >= op.V2 {
		e.ServedMilli = int64(d.UintMax(math.MaxInt64))
	}
	e.Batches = make([]RequestBatch, d.Len())
	if d.Bad() {
		return e, ErrEntry
	}
	b = d.Rest()
	for i := range e.Batches {
		e.Batches[i], b, err = DecodeBatch(b)
		if err != nil {
			return e, err
		}
	}
	e.RequestIDs, err = decodeRequestIDs(b, len(e.Batches))
	return e, err
}

// DecodeBatch decodes a request batch and returns the remaining bytes. The result aliases b.
func DecodeBatch(b []byte) (u RequestBatch, rest []byte, err error) {
	d := codec.NewDecoder(b)
	u = make(RequestBatch, d.Len())
	if d.Bad() {
		return nil, nil, ErrEntry
	}
	b = d.Rest()
	for i := range u {
		u[i], b, err = op.Decode(b)
		if err != nil {
			return nil, nil, ErrEntry
		}
	}
	return u, b, nil
}
