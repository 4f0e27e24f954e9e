// Package contention finds the keys for which transactions contend, and forms batches of the transactions
// that meet on them. Both are hints for the coordinator: no guarantee depends on them.
package contention

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Memory is how long a key stays contended after the last sign of contention.
	Memory = 2 * time.Second
	// halfLife is the period at which the counts are halved.
	halfLife = 10 * time.Second
	// bytesMax bounds the memory of a Keys before an Add. entryBytes is what a key takes in addition to its name.
	bytesMax   = 4 << 20
	entryBytes = 96
)

// Keys is a set of contended keys, with a decaying count of the contention on each. The zero value is empty.
// It is safe for concurrent use.
type Keys struct {
	// until is the latest end of any key's contention, or nil. Without contention, a lookup reads only this.
	until atomic.Pointer[time.Time]

	mu      sync.Mutex
	entries map[string]*entry
	bytes   int
	halved  time.Time
}

type entry struct {
	until time.Time // the end of the key's contention
	count uint64
}

// KeyCount is a key and how often transactions have recently met on it.
type KeyCount struct {
	Key   string
	Count uint64
}

// Add records that a transaction has met another on some of the keys, and makes them all contended.
func (k *Keys) Add(keys [][]byte) {
	now := time.Now()
	until := now.Add(Memory)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.decay(now)
	for k.bytes > bytesMax { // This drops the least contended keys.
		k.halve(1)
	}
	if k.entries == nil {
		k.entries = map[string]*entry{}
	}
	for _, key := range keys {
		e := k.entries[string(key)]
		if e == nil {
			e = &entry{}
			k.entries[string(key)] = e
			k.bytes += entryBytes + len(key)
		}
		e.until = until
		e.count++
	}
	k.until.Store(&until)
}

// decay halves the counts once for each halfLife that has passed.
func (k *Keys) decay(now time.Time) {
	if periods := now.Sub(k.halved) / halfLife; periods > 0 {
		k.halve(uint64(periods))
		k.halved = now
	}
}

func (k *Keys) halve(times uint64) {
	for key, e := range k.entries {
		e.count >>= times
		if e.count == 0 {
			delete(k.entries, key)
			k.bytes -= entryBytes + len(key)
		}
	}
}

// Any reports whether one of the keys is contended.
func (k *Keys) Any(keys [][]byte) bool { return len(k.Among(keys)) > 0 }

// Active reports whether any key at all is contended.
func (k *Keys) Active() bool {
	until := k.until.Load()
	return until != nil && time.Now().Before(*until)
}

// Among returns those of the keys that are contended.
func (k *Keys) Among(keys [][]byte) (contended [][]byte) {
	if !k.Active() {
		return nil
	}
	now := time.Now()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, key := range keys {
		if e := k.entries[string(key)]; e != nil && now.Before(e.until) {
			contended = append(contended, key)
		}
	}
	return contended
}

// Top returns up to n keys with the highest counts, in descending order. It omits a key that was added only
// once: a conflict adds all keys of its transaction, and does not show which one was contended.
func (k *Keys) Top(n int) (top []KeyCount) {
	k.mu.Lock()
	k.decay(time.Now())
	for key, e := range k.entries {
		if e.count > 1 {
			top = append(top, KeyCount{key, e.count})
		}
	}
	k.mu.Unlock()
	slices.SortFunc(top, func(a, b KeyCount) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Key, b.Key)) })
	return top[:min(n, len(top))]
}
