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
		value, err := r.lookup(buf[:0], key, hash)
		if err != nil {
			return nil, err
		}
		if value != nil && !floors.hidesIn(r.id, key, Replaced(value)) {
			hint.Store(int32(index))
			return value, nil
		}
	}
	return nil, nil
}

// lookup returns a copy of the value of the run's row that Covers a key, or nil. hash is the y.Hash of the key's name, and buf
// is room for a key.
func (r *run) lookup(buf, key []byte, hash uint32) ([]byte, error) {
	i := r.find(key)
	if i == len(r.files) {
		return nil, nil
	}
	f := r.files[i]
	if may, err := f.checker.MayHold(hash); !may {
		return nil, err
	}
	found, value, err := f.checker.Ceiling(buf, key)
	if err != nil || !sameName(found, key) {
		return nil, err
	}
	if isPack(value) {
		p := packPool.Get().(*pack)
		defer packPool.Put(p)
		if err := p.decode(f, found, value); err != nil {
			return nil, err
		}
		found, value = p.ceiling(key)
	}
	if !Covers(found, value, key) {
		return nil, nil
	}
	return bytes.Clone(value), nil
}
