package partition

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/invariants"
	"kahuna/internal/op"
)

// maxReadTimestamp keeps the timestamps of writes above those of the reads already served.
//
// An entry registers before it requests its timestamps. A read that raised the max read timestamp
// earlier is below them, and a later one waits until the entry has ended or has turned out to be
// above it. A read overtakes an entry, which may then have to request timestamps again, only if the
// oracle does not respond.
//
// After raise, no entry at or below the timestamp is in flight or can be admitted, so later reads at
// or below it need not wait.
type maxReadTimestamp struct {
	complete atomic.Uint64 // the highest timestamp for which raise has finished
	requests atomic.Uint64 // counts the requests of entries for timestamps
	inDoubt  atomic.Uint64 // counts the entries that Raft has lost track of
	mu       sync.Mutex
	at       op.Timestamp
	last     op.Timestamp      // the last timestamp of the latest admitted entry
	inFlight []registeredEntry // in log order
	changed  notify.Broadcast  // notified when inFlight changes
}

// entryTicket identifies a registered entry. It is not 0.
type entryTicket uint64

// registeredEntry is an entry in flight. Its timestamps, and those of all later ones, are above lowerBound.
type registeredEntry struct {
	ticket     entryTicket
	lowerBound op.Timestamp
	admitted   bool
	writes     writeSet
	request    uint64 // the number of its latest request for timestamps, or voidRequest
	voided     int    // how many of its requests were voided
}

// overtakeAfter is how long a read waits for an entry's timestamps.
const overtakeAfter = 250 * time.Millisecond

// register registers the next entry of the log as in flight.
func (f *maxReadTimestamp) register(writes writeSet) entryTicket {
	f.mu.Lock()
	defer f.mu.Unlock()
	request := f.requests.Add(1)
	f.inFlight = append(f.inFlight, registeredEntry{ticket: entryTicket(request), lowerBound: max(f.at, f.last), writes: writes, request: request})
	return entryTicket(request)
}

// admit reports whether an entry may use n timestamps from first on. They must be above those of the
// earlier entries, which must all have been admitted or have ended. A refused entry must request
// timestamps again.
func (f *maxReadTimestamp) admit(ticket entryTicket, first op.Timestamp, n int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	e := &f.inFlight[f.index(ticket)]
	if first <= max(e.lowerBound, f.last) || e.request == voidRequest {
		e.request = f.requests.Add(1)
		return false
	}
	if invariants.Enabled {
		f.assertAdmissible(ticket, first)
	}
	e.lowerBound, e.admitted = first-1, true
	f.last = first + op.Timestamp(n) - 1
	f.changed.Notify()
	return true
}

// end records that an entry is no longer in flight. It ignores the ticket 0.
func (f *maxReadTimestamp) end(ticket entryTicket) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i := f.index(ticket); i >= 0 {
		f.inFlight = slices.Delete(f.inFlight, i, i+1)
		f.changed.Notify()
	}
}

func (f *maxReadTimestamp) index(ticket entryTicket) int {
	return slices.IndexFunc(f.inFlight, func(e registeredEntry) bool { return e.ticket == ticket })
}

// awaitChange releases f.mu until inFlight changes, the timeout passes or ctx ends.
func (f *maxReadTimestamp) awaitChange(ctx context.Context, timeout <-chan time.Time) (timedOut bool, err error) {
	changed := f.changed.Next()
	f.mu.Unlock()
	defer f.mu.Lock()
	select {
	case <-changed:
		return false, nil
	case <-timeout:
		return true, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// overtake makes the entries that have no timestamps yet accept only those above at. It requires f.mu.
func (f *maxReadTimestamp) overtake(at op.Timestamp) {
	for i := range f.inFlight {
		if e := &f.inFlight[i]; !e.admitted {
			e.lowerBound = max(e.lowerBound, at)
		}
	}
	f.changed.Notify()
}

// raise raises the max read timestamp to at least at, and waits for the entries in flight that may
// have a timestamp at or below it.
func (f *maxReadTimestamp) raise(ctx context.Context, at op.Timestamp) error {
	if uint64(at) <= f.complete.Load() {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at = max(f.at, at)
	var overtake <-chan time.Time
	for len(f.inFlight) > 0 && f.inFlight[0].lowerBound < at {
		if overtake == nil && !f.inFlight[0].admitted {
			overtake = time.After(overtakeAfter)
		}
		timedOut, err := f.awaitChange(ctx, overtake)
		if err != nil {
			return err
		}
		if timedOut {
			f.overtake(at)
		}
	}
	if invariants.Enabled {
		f.assertComplete(at)
	}
	f.complete.Store(max(f.complete.Load(), uint64(at)))
	return nil
}
