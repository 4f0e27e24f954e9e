package auth

import (
	"slices"
	"sync"
	"time"
)

const (
	defaultLogLen  = 128    // as in Redis
	MaxLogLen      = 10_000 // upper bound of the setting acllog-max-len
	groupingWindow = time.Minute
)

// Denial is an entry of ACL LOG: a refused command or login, and how often it occurred.
type Denial struct {
	ID      int64
	Count   int64
	Reason  string // command, key, channel or auth
	Context string // toplevel, multi or lua
	Object  string // the command, or the key or channel that was denied
	User    string
	Client  string // the client's line of CLIENT LIST
	First   time.Time
	Last    time.Time
}

// Log is the ACL log of this node. It is safe for concurrent use.
type Log struct {
	mu      sync.Mutex // guards the fields below
	entries []Denial
	next    int64
	maxLen  int
}

// SetMaxLen sets the number of entries that the log keeps.
func (l *Log) SetMaxLen(maxLen int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.maxLen = maxLen
	l.trim()
}

// MaxLen returns the number of entries that the log keeps.
func (l *Log) MaxLen() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.maxLen
}

// trim drops the oldest entries beyond the limit. l.mu must be held.
func (l *Log) trim() {
	if over := len(l.entries) - l.maxLen; over > 0 {
		l.entries = slices.Delete(l.entries, 0, over)
	}
}

// Add records d. A repetition within groupingWindow increments the count of the earlier entry.
func (l *Log) Add(d Denial) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d.ID, d.Count = l.next, 1
	for i := len(l.entries) - 1; i >= 0; i-- {
		old := l.entries[i]
		if old.Reason == d.Reason && old.Context == d.Context && old.Object == d.Object && old.User == d.User &&
			d.First.Sub(old.Last) < groupingWindow {
			d.ID, d.Count, d.First = old.ID, old.Count+1, old.First
			l.entries = append(l.entries[:i], l.entries[i+1:]...)
			break
		}
	}
	if d.Count == 1 {
		l.next++
	}
	l.entries = append(l.entries, d)
	l.trim()
}

// Reset drops all entries.
func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// Newest returns up to n entries, newest first.
func (l *Log) Newest(n int) []Denial {
	l.mu.Lock()
	defer l.mu.Unlock()
	var newest []Denial
	for i := len(l.entries) - 1; i >= 0 && len(newest) < n; i-- {
		newest = append(newest, l.entries[i])
	}
	return newest
}
