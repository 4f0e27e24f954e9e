package fsm

import (
	"bytes"

	"kahuna/internal/storage"
)

// recentTxns are the intents that entries have written lately, and the records of transactions: all of them, while they are not too large. Nearly
// every commit asks whether there is a record already, and nearly never is there one, which the store takes longest to say. Only who applies
// entries uses it.
type recentTxns struct {
	kept     map[string][]byte
	bytes    int
	complete bool // all records of the range are in it
	missed   int  // how often the store was asked for a record; below 0 after a load, and when there was too much
}

const (
	recentBytesMax = 4 << 20 // at more, all is forgotten. Intents and most records are removed soon
	missesPerLoad  = 4096    // so that too many records are not read in vain again and again
)

func (r *recentTxns) clear() { *r = recentTxns{kept: map[string][]byte{}} }

// load reads the records of a range, if they were asked for.
func (r *recentTxns) load(b *storage.Batch, s *State) error {
	if r.complete || r.missed <= 0 {
		return nil
	}
	r.clear()
	r.missed = -missesPerLoad
	lo, hi := storage.Bounds(storage.KindRecord, 0, s.From, s.To)
	err := b.Scan(lo, hi, false, false, func(key, value []byte) (bool, error) {
		r.wrote(key, bytes.Clone(value), true)
		return r.bytes < recentBytesMax/2, nil
	})
	r.complete = err == nil && r.bytes < recentBytesMax/2
	return err
}

// read looks a key up. Unless known, the store has to be asked.
func (r *recentTxns) read(key []byte) (value []byte, there, known bool) {
	value, there = r.kept[string(key)]
	if there || storage.Kind(key[0]) != storage.KindRecord {
		return value, there, there
	}
	if !r.complete {
		r.missed++
	}
	return nil, false, r.complete
}

// wrote notes what an entry writes.
func (r *recentTxns) wrote(key, value []byte, there bool) {
	if was, ok := r.kept[string(key)]; ok {
		r.bytes -= len(key) + len(was)
		delete(r.kept, string(key))
	}
	if !there {
		return
	}
	if r.bytes += len(key) + len(value); r.bytes > recentBytesMax {
		r.clear()
		r.missed = -missesPerLoad
		return
	}
	r.kept[string(key)] = value
}
