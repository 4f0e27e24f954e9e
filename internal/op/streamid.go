package op

import (
	"cmp"
	"math"
	"strconv"
	"strings"
)

// StreamID identifies an entry of a stream.
type StreamID struct{ Milli, Seq uint64 }

// MaxStreamID is the highest ID. The zero value is the lowest, and no entry has it.
var MaxStreamID = StreamID{math.MaxUint64, math.MaxUint64}

// Compare returns -1, 0 or 1 if id is below, equal to or above other.
func (id StreamID) Compare(other StreamID) int {
	return cmp.Or(cmp.Compare(id.Milli, other.Milli), cmp.Compare(id.Seq, other.Seq))
}

// Less reports whether id is below other.
func (id StreamID) Less(other StreamID) bool { return id.Compare(other) < 0 }

// IsZero reports whether id is 0-0.
func (id StreamID) IsZero() bool { return id == StreamID{} }

// Next returns the lowest ID above id, which must not be MaxStreamID.
func (id StreamID) Next() StreamID {
	if id.Seq == math.MaxUint64 {
		return StreamID{id.Milli + 1, 0}
	}
	return StreamID{id.Milli, id.Seq + 1}
}

// Prev returns the highest ID below id, which must not be zero.
func (id StreamID) Prev() StreamID {
	if id.Seq == 0 {
		return StreamID{id.Milli - 1, math.MaxUint64}
	}
	return StreamID{id.Milli, id.Seq - 1}
}

func (id StreamID) String() string {
	return strconv.FormatUint(id.Milli, 10) + "-" + strconv.FormatUint(id.Seq, 10)
}

// streamIDBytes is an upper bound for an encoded ID.
const streamIDBytes = 20

// ParseStreamID is the inverse of String.
func ParseStreamID(text string) (id StreamID, ok bool) {
	milli, seq, _ := strings.Cut(text, "-")
	var milliErr, seqErr error
	id.Milli, milliErr = strconv.ParseUint(milli, 10, 64)
	id.Seq, seqErr = strconv.ParseUint(seq, 10, 64)
	return id, milliErr == nil && seqErr == nil
}
