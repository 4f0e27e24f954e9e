package fsm

import (
	"bytes"

	"kahuna/internal/storage"
)

// txnCache are the intents that entries have written lately, and the records of transactions: all of them, while they are not too large. Nearly
// every commit asks whether there is a record already, and nearly never is there one, which the store takes longest to say. Only who applies
// entries uses it.
type txnCache struct {
	kept     map[string][]byte
	bytes    int
	complete bool // all records of the range are in it
	missed   int  // how often the store was asked for a record; below 0 after a load, and when there was too much
}

const (
	txnCacheBytesMax = 4 << 20 // at more, all is forgotten. Intents and most records are removed soon
	missesPerLoad    = 4096    // so that too many records are not read in vain again and again
)

func (r *txnCache) clear() { *r = txnCache{kept: map[string][]byte{}} }

// load reads the records of a range, if they were asked for.
func (r *txnCache) load(b *storage.Batch, s *State) error {
	if r.complete || r.missed <= 0 {
		return nil
	}
	r.clear()
	r.missed = -missesPerLoad
	lo, hi := storage.Bounds(storage.KindRecord, 0, s.From, s.To)
	err := b.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		r.wrote(key, bytes.Clone(value), true)
		return r.bytes < txnCacheBytesMax/2, nil
	})
	r.complete = err == nil && r.bytes < txnCacheBytesMax/2
	return err
}

// read looks a key up. Unless known, the store has to be asked.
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

// wrote notes what an entry writes.
func (r *txnCache) wrote(key, value []byte, exists bool) {
	if was, ok := r.kept[string(key)]; ok {
		r.bytes -= len(key) + len(was)
		delete(r.kept, string(key))
	}
	if !exists {
		return
	}
	if r.bytes += len(key) + len(value); r.bytes > txnCacheBytesMax {
		r.clear()
		r.missed = -missesPerLoad
		return
	}
	r.kept[string(key)] = value
}
