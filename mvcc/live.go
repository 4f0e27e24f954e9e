package mvcc

import (
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// currentFunc receives a name and its encoded current record. If it returns a storage key, the walk skips to it.
type currentFunc = func(n op.Name, value []byte) (to []byte, more bool, err error)

// walkCurrent is Reader.WalkLive over current records.
func walkCurrent(r Reader, lo, hi []byte, at op.Timestamp, fn currentFunc) error {
	return r.WalkLive(lo, hi, at, func(key, value []byte) (storage.Visit, error) {
		n, err := storage.ParseCurrent(key)
		if err != nil {
			return storage.Visit{}, err
		}
		to, more, err := fn(n, value)
		return visitOf(value, to, more), err
	})
}

// scanCurrent calls fn for the current records in [lo, hi). It may omit the tombstones at or below a timestamp. It calls stop
// before each name and ends if stop returns true.
func scanCurrent(r Reader, lo, hi []byte, at op.Timestamp, stop func(next op.Name) bool, fn func(op.Name, stored) (more bool, err error)) error {
	return r.WalkLive(lo, hi, at, func(key, value []byte) (storage.Visit, error) {
		n, s, err := decodeCurrent(key, value)
		if err != nil || stop(n) {
			return storage.Visit{Stop: true}, err
		}
		more, err := fn(n, s)
		return visitOf(value, nil, more), err
	})
}

// visitOf returns the Visit of a walk that has read an encoded current record.
func visitOf(value, to []byte, more bool) storage.Visit {
	_, dead := Tombstone(value)
	return storage.Visit{To: to, Stop: !more, Dead: dead, Live: !dead}
}

// Tombstone returns the timestamp of an encoded current record that is a tombstone without an intent.
// Every read at or above that timestamp finds the name absent.
func Tombstone(value []byte) (at op.Timestamp, ok bool) {
	if len(value) <= timestampOffset+8 || value[0] != recordFormat || value[1]&(flagDeleted|flagIntent) != flagDeleted {
		return 0, false
	}
	return op.Timestamp(binary.BigEndian.Uint64(value[timestampOffset:])), true
}

// IsLive reports whether CountCurrent counts an encoded current record.
func IsLive(value []byte) bool {
	s, err := decode(value)
	return err == nil && s.TS > 0 && !s.Deleted
}

// timestampOffset is the position of the timestamp in an encoded record.
const timestampOffset = 3
