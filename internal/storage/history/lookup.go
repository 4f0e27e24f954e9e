package history

import (
	"bytes"
	"sync"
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
		recent := recentPacks.Get().(*packCache)
		defer recentPacks.Put(recent)
		p, err := recent.get(f, found, value, hash)
		if err != nil {
			return nil, err
		}
		found, value = p.ceiling(key)
	}
	if !Covers(found, value, key) {
		return nil, nil
	}
	return bytes.Clone(value), nil
}

// packCache holds the packs that were decoded last. Every read of a collection's past needs those of its head and inner pages.
type packCache [32]struct {
	pack
	// file and entry identify the pack. entry is its address in the mapping, which another file may have later.
	file  *file
	entry *byte
}

var recentPacks = sync.Pool{New: func() any { return new(packCache) }}

// get returns the decoded entry of a file. hash is that of its name.
func (c *packCache) get(f *file, key, value []byte, hash uint32) (*pack, error) {
	slot := &c[hash%uint32(len(c))]
	if slot.file != f || slot.entry != &value[0] {
		slot.file = nil
		if err := slot.decode(f, key, value); err != nil {
			return nil, err
		}
		slot.file, slot.entry = f, &value[0]
	}
	return &slot.pack, nil
}
