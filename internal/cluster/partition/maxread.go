package partition

import (
	"context"
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
)

// maxReadTimestamp keeps the timestamps of writes above those of the reads that were served. Admission of an entry with the note that it
// is in flight, and the raising of the floor with the look at what is in flight, are each atomic.
//
// Who raises it to a timestamp waits for the entries that were in flight then. After that none at or below it is in flight, and none
// will be: it is settled, and there is nothing left to do for whoever reads at or below it.
type maxReadTimestamp struct {
	complete atomic.Uint64 // a timestamp; never falls
	mu       sync.Mutex
	at       op.Timestamp
	admitted uint64        // entries that were admitted, ever
	done     uint64        // of those, how many have ended; they end in order
	changed  chan struct{} // closed when done grows; nil while nobody waits
}

// admit notes an entry as in flight if its first timestamp is above the floor.
func (f *maxReadTimestamp) admit(first op.Timestamp) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if first <= f.at {
		return false
	}
	f.admitted++
	return true
}

// end notes that the oldest entry in flight has ended.
func (f *maxReadTimestamp) end() {
	f.mu.Lock()
	f.done++
	changed := f.changed
	f.changed = nil
	f.mu.Unlock()
	if changed != nil {
		close(changed)
	}
}

// raise puts the floor at or above a timestamp and waits for the entries that were in flight.
func (f *maxReadTimestamp) raise(ctx context.Context, at op.Timestamp) error {
	if uint64(at) <= f.complete.Load() {
		return nil
	}
	f.mu.Lock()
	f.at = max(f.at, at)
	until := f.admitted
	for f.done < until {
		if f.changed == nil {
			f.changed = make(chan struct{})
		}
		changed := f.changed
		f.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
		f.mu.Lock()
	}
	f.complete.Store(max(f.complete.Load(), uint64(at)))
	f.mu.Unlock()
	return nil
}
