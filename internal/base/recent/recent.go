// Package recent provides a log of bounded length.
package recent

import (
	"slices"
	"sync"
)

// Log keeps the newest entries. It is safe for concurrent use.
type Log[T any] struct {
	mu      sync.Mutex // guards the fields below
	entries []T        // oldest first
	maxLen  int
}

// Update replaces the entries, which are oldest first, with the result of fn, and drops those beyond
// the limit. Calls of fn do not overlap.
func (l *Log[T]) Update(fn func(entries []T) []T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = fn(l.entries)
	// Reslice, because a copy per entry would be expensive when every command is slow.
	over := max(len(l.entries)-l.maxLen, 0)
	clear(l.entries[:over]) // let the garbage collector free their contents
	l.entries = l.entries[over:]
}

// SetMaxLen sets the number of entries that the log keeps.
func (l *Log[T]) SetMaxLen(maxLen int) {
	l.Update(func(entries []T) []T {
		l.maxLen = maxLen
		return entries
	})
}

// MaxLen returns the number of entries that the log keeps.
func (l *Log[T]) MaxLen() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.maxLen
}

// Len returns the number of entries.
func (l *Log[T]) Len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

// Reset drops all entries.
func (l *Log[T]) Reset() { l.Update(func([]T) []T { return nil }) }

// Newest returns up to n entries, newest first. n must not be negative.
func (l *Log[T]) Newest(n int) []T {
	l.mu.Lock()
	defer l.mu.Unlock()
	newest := slices.Clone(l.entries[max(len(l.entries)-n, 0):])
	slices.Reverse(newest)
	return newest
}
