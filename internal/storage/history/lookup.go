package history

import (
	"bytes"
	"sync/atomic"

	"github.com/dgraph-io/badger/v4/y"
)

// Covers reports whether a row is the version that was current at the timestamp of a key, which must not be above the row's key.
func Covers(rowKey, rowValue, key []byte) bool {
	return bytes.HasPrefix(rowKey, key[:len(key)-timestampBytes]) && Replaced(rowValue) > timestampOf(key)
}

// Lookup returns a copy of the value of the visible row that Covers a key, or nil. By invariant 5 there is at most one, so
// the order of the runs only saves work: Lookup begins with the index in hint, and stores there the run that had the row.
func (s *Set) Lookup(floors Floors, key []byte, hint *atomic.Int32) ([]byte, error) {
	at, hash, first := timestampOf(key), y.Hash(key[:len(key)-timestampBytes]), int(hint.Load())
	var buf [128]byte
	for i := range s.runs {
		index := (first + i) % len(s.runs)
		r := s.runs[index]
		if r.newest <= at {
			continue
		}
		found, value, err := r.ceiling(buf[:0], key, hash)
		if err != nil {
			return nil, err
		}
		if Covers(found, value, key) && !floors.hidesIn(r.id, key, Replaced(value)) {
			hint.Store(int32(index))
			return bytes.Clone(value), nil
		}
	}
	return nil, nil
}

// ceiling is TableChecker.Ceiling for the run. It may omit a row whose name does not have the y.Hash hash.
func (r *run) ceiling(buf, key []byte, hash uint32) (found, value []byte, err error) {
	i := r.find(key)
	if i == len(r.files) {
		return nil, nil, nil
	}
	if may, err := r.files[i].checker.MayHold(hash); !may {
		return nil, nil, err
	}
	return r.files[i].checker.Ceiling(buf, key)
}
