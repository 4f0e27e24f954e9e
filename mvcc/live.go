package mvcc

import (
	"encoding/binary"

	"kahuna/internal/op"
	"kahuna/internal/storage"
)

// liveWalker is a Reader that can skip deleted names. See storage.DeadSpans.
type liveWalker interface {
	WalkLive(lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Step, error)) error
}

// WalkLive walks a range of storage keys. If r can, it omits the names that were deleted at or below
// a timestamp.
func WalkLive(r Reader, lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (storage.Step, error)) error {
	if w, ok := r.(liveWalker); ok && len(hi) > 0 {
		return w.WalkLive(lo, hi, at, fn)
	}
	return r.Walk(lo, hi, func(key, value []byte) ([]byte, bool, error) {
		step, err := fn(key, value)
		return step.To, !step.Stop, err
	})
}

// walkCurrent is WalkLive over current records, with the callback of Reader.Walk.
func walkCurrent(r Reader, lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (to []byte, more bool, err error)) error {
	return WalkLive(r, lo, hi, at, func(key, value []byte) (storage.Step, error) {
		to, more, err := fn(key, value)
		return stepAfter(value, to, more), err
	})
}

// scanCurrent is WalkLive over current records, with the callback of Reader.Scan.
func scanCurrent(r Reader, lo, hi []byte, at op.Timestamp, fn func(key, value []byte) (more bool, err error)) error {
	return WalkLive(r, lo, hi, at, func(key, value []byte) (storage.Step, error) {
		more, err := fn(key, value)
		return stepAfter(value, nil, more), err
	})
}

// stepAfter returns the step of a walk that has read an encoded current record.
func stepAfter(value, to []byte, more bool) storage.Step {
	_, dead := Tombstone(value)
	return storage.Step{To: to, Stop: !more, Dead: dead, Live: !dead}
}

// Tombstone returns the timestamp of an encoded current record that is a tombstone without an intent.
// Every read at or above that timestamp finds the name absent.
func Tombstone(value []byte) (at op.Timestamp, ok bool) {
	if len(value) <= timestampOffset+8 || value[0] != recordFormat || value[1]&(flagDeleted|flagIntent) != flagDeleted {
		return 0, false
	}
	return op.Timestamp(binary.BigEndian.Uint64(value[timestampOffset:])), true
}

// timestampOffset is the position of the timestamp in an encoded record.
const timestampOffset = 3
