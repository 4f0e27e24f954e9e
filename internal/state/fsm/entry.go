package fsm

import (
	"encoding/binary"
	"errors"
	"math"

	"kahuna/internal/base/codec"
	"kahuna/internal/op"
)

const entryFormat = 1

// ErrEntry says that a log entry can't be read. The group stops: to skip it would be to diverge.
var ErrEntry = errors.New("cannot decode a log entry: it is corrupt or was written by a newer version")

// Unit is a run of operations that belong together: those of one connection. They are judged in order; when one bounces, so
// do the ones after it.
type Unit []op.Op

// Entry is what one log entry holds. Term is the one in which its timestamps were checked: in a log of another term it is a
// no-op. First is the timestamp of the first operation; each takes op.Timestamps of them.
type Entry struct {
	Term    uint64
	First   op.Timestamp
	Units   []Unit
	Numbers []Number // of some of the units, in their order; they don't overlap
}

// AppendEntry appends the binary form of an entry.
func AppendEntry(dst []byte, e *Entry) []byte {
	dst = AppendHeader(dst, e.Term, e.First, len(e.Units))
	for _, u := range e.Units {
		dst = AppendUnit(dst, u)
	}
	return AppendNumbers(dst, e.Numbers)
}

// AppendHeader, AppendUnit and AppendNumbers append the parts of an entry, for those who have the units encoded already.
func AppendHeader(dst []byte, term uint64, first op.Timestamp, batches int) []byte {
	return codec.AppendUint(append(dst, entryFormat), term, uint64(first), uint64(batches))
}

// AppendUnit appends the binary form of a unit.
func AppendUnit(dst []byte, u Unit) []byte {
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

// FirstOf is the first timestamp of an entry, without reading the rest of it; 0 when it has none.
func FirstOf(b []byte) op.Timestamp {
	d := codec.NewDecoder(b)
	if d.Byte() != entryFormat {
		return 0
	}
	d.Uint() // the term
	return op.Timestamp(d.Uint())
}

// AppendNumbers appends the numbers of units; of none there is nothing.
func AppendNumbers(dst []byte, requestIDs []Number) []byte {
	for i := range requestIDs {
		n := &requestIDs[i]
		dst = codec.AppendUint(dst, uint64(n.At), uint64(n.Units), uint64(n.Incarnation), uint64(n.Slot), n.Seq)
	}
	return dst
}

// decodeRequestIDs reads the numbers of an entry of so many units.
func decodeRequestIDs(b []byte, batches int) (requestIDs []Number, err error) {
	next := 0
	for d := codec.NewDecoder(b); d.More(); {
		n := Number{At: int(d.UintMax(uint64(batches))), Units: int(d.UintMax(uint64(batches)))}
		n.Incarnation, n.Slot, n.Seq = op.Timestamp(d.Uint()), byte(d.UintMax(math.MaxUint8)), d.Uint()
		if d.Bad() || n.At < next || n.Units == 0 || n.At+n.Units > batches || n.Incarnation == 0 || n.Seq == 0 {
			return nil, ErrEntry
		}
		next = n.At + n.Units
		requestIDs = append(requestIDs, n)
	}
	return requestIDs, nil
}

// DecodeEntry reads an entry. What it returns points into b.
func DecodeEntry(b []byte) (e Entry, err error) {
	d := codec.NewDecoder(b)
	if d.Byte() != entryFormat {
		return e, ErrEntry
	}
	e.Term, e.First, e.Units = d.Uint(), op.Timestamp(d.Uint()), make([]Unit, d.Len())
	if d.Bad() {
		return e, ErrEntry
	}
	b = d.Rest()
	for i := range e.Units {
		if e.Units[i], b, err = DecodeUnit(b); err != nil {
			return e, err
		}
	}
	e.Numbers, err = decodeRequestIDs(b, len(e.Units))
	return e, err
}

// DecodeUnit reads a unit and returns what is behind it. What it returns points into b.
func DecodeUnit(b []byte) (u Unit, rest []byte, err error) {
	d := codec.NewDecoder(b)
	if u = make(Unit, d.Len()); d.Bad() {
		return nil, nil, ErrEntry
	}
	b = d.Rest()
	for i := range u {
		if u[i], b, err = op.Decode(b); err != nil {
			return nil, nil, ErrEntry
		}
	}
	return u, b, nil
}
