package fsm

import (
	"bytes"

	"kahuna/internal/storage"
)

// txnCache holds recently written intents and, while they fit, all transaction records of the
// partition. Almost every commit checks for an existing record and finds none, and a miss is the
// slowest lookup in the store. Only the apply goroutine uses the cache.
type txnCache struct {
	kept     map[string][]byte
	bytes    int
	complete bool // all records of the range are cached
	// missed counts record lookups in the store. A positive count triggers a load. It is set
	// negative after a load or an overflow.
	missed int
	share  func() int // the size that the node allows now; may be nil
}

// capacity returns the size above which the cache is emptied.
func (r *txnCache) capacity() int {
	if r.share == nil {
		return txnCacheBytesMax
	}
	return min(r.share(), txnCacheBytesMax)
}

const (
	txnCacheBytesMax = 4 << 20 // the cache is emptied above this; most of its content is short-lived
	missesPerLoad    = 4096    // keeps records that do not fit from being loaded over and over
)

func (r *txnCache) clear() { *r = txnCache{kept: map[string][]byte{}, share: r.share} }

// load reads the partition's transaction records if lookups have missed the cache.
func (r *txnCache) load(b *storage.Batch, s *State) error {
	if r.complete || r.missed <= 0 {
		return nil
	}
	r.clear()
	r.missed = -missesPerLoad
	lo, hi := storage.Bounds(storage.KindRecord, 0, s.From, s.To)
	half, all := r.capacity()/2, true
	err := b.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		r.kept[string(key)] = bytes.Clone(value)
		r.bytes += len(key) + len(value)
		all = r.bytes < half
		return all, nil
	})
	r.complete = err == nil && all
	return err
}

// read looks up a key. If known is false, the caller must read the store.
func (r *txnCache) read(key []byte) (value []byte, exists, known bool) {
	value, exists = r.kept[string(key)]
	if exists || storage.Kind(key[0]) != storage.KindRecord {
		return value, exists, exists
	}
	if !r.complete {
		r.missed++
	}
	return nil, false, r.complete
}

// wrote records a write of an entry.
func (r *txnCache) wrote(key, value []byte, exists bool) {
	if was, ok := r.kept[string(key)]; ok {
		r.bytes -= len(key) + len(was)
		delete(r.kept, string(key))
	}
	if !exists {
		return
	}
	if r.bytes += len(key) + len(value); r.bytes > r.capacity() {
		r.clear()
		r.missed = -missesPerLoad
		return
	}
	r.kept[string(key)] = value
}
