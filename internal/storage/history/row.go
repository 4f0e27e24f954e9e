package history

import (
	"bytes"
	"encoding/binary"

	"kahuna/internal/op"
)

// A row has a history key of package storage, and a header before its value:
//
//	key    [kind 1][space 1][slot 2][esc(key)][esc(sub)][^timestamp 8]
//	value  [rowFormat 1][replaced 8][version]
//
// This package calls everything before the timestamp the name. No name is a prefix of another.
// Badger's tables expect the same layout, so their Bloom filters hold names.
const (
	rowFormat = 'r'
	// HeaderBytes is the size of the header of a row's value.
	HeaderBytes = 1 + timestampBytes

	timestampBytes = 8
	positionOffset = 2 // of the slot in a key
	escapedOffset  = 4 // of the escaped key
)

// terminator ends an escaped string, and does not occur inside one.
var terminator = []byte{0, 1}

// AppendHeader appends the header of a version that was replaced at a timestamp.
func AppendHeader(dst []byte, replaced op.Timestamp) []byte {
	return binary.BigEndian.AppendUint64(append(dst, rowFormat), uint64(replaced))
}

// HasHeader reports whether a value begins with the header of a row.
func HasHeader(value []byte) bool { return len(value) >= HeaderBytes && value[0] == rowFormat }

// IsRow reports whether a history key and its value form a row.
func IsRow(key, value []byte) bool {
	if !HasHeader(value) {
		return false
	}
	n := nameBytes(key)
	return n > 0 && n+timestampBytes == len(key)
}

// Replaced returns the timestamp in the header of a row's value.
func Replaced(value []byte) op.Timestamp { return op.Timestamp(binary.BigEndian.Uint64(value[1:])) }

// nameBytes returns the length of the name with which a key or bound begins, or 0 if it has no
// complete name.
func nameBytes(key []byte) int {
	n := min(escapedOffset, len(key))
	for range 2 {
		i := bytes.Index(key[n:], terminator)
		if i < 0 {
			return 0
		}
		n += i + len(terminator)
	}
	return n
}

// sameName reports whether two keys of rows belong to one name.
func sameName(a, b []byte) bool {
	return len(a) == len(b) && bytes.HasPrefix(a, b[:len(b)-timestampBytes])
}

// timestampOf returns the timestamp of a row's key.
func timestampOf(key []byte) op.Timestamp {
	return op.Timestamp(^binary.BigEndian.Uint64(key[len(key)-timestampBytes:]))
}

// tableKey converts a bound to a key that a table can seek. A table compares the last 8 bytes of
// keys separately. The result has the same position among rows as the bound, except that it may equal
// a row just below the bound.
func tableKey(bound []byte) []byte {
	n := nameBytes(bound)
	if n == 0 {
		n = len(bound)
	}
	key := make([]byte, n+timestampBytes)
	copy(key, bound)
	return key
}

// afterName returns the first bound after all rows of a name.
func afterName(name []byte) []byte {
	bound := bytes.Clone(name)
	bound[len(bound)-1]++ // A name ends with the terminator.
	return bound
}
