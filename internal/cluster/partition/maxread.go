package partition

import (
	"context"
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
)

// maxReadTimestamp keeps the timestamps of writes above those of the reads already served. admit
// checks a write and registers it as in flight atomically. raise raises the timestamp and notes the
// entries in flight atomically.
//
// raise then waits for those entries. Afterwards no entry at or below the timestamp is in flight or
// can be admitted, so later reads at or below it need not wait.
type maxReadTimestamp struct {
	complete atomic.Uint64 // the highest timestamp for which raise has finished
	mu       sync.Mutex
	at       op.Timestamp
	admitted uint64        // number of entries admitted so far
	done     uint64        // number of those that have ended, which they do in order
	changed  chan struct{} // closed when done increases; nil if there are no waiters
}

// admit registers an entry as in flight if its first timestamp is above the max read timestamp.
func (f *maxReadTimestamp) admit(first op.Timestamp) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if first <= f.at {
		return false
	}
	f.admitted++
	return true
}

// end records that the oldest entry in flight has ended.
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

// raise raises the max read timestamp to at least at, and waits for the entries in flight.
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
