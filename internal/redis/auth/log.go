package auth

import (
	"slices"
	"sync"
	"time"
)

const (
	defaultLogLen  = 128    // lines of ACL LOG, as in Redis
	MaxLogLen      = 10_000 // for the setting acllog-max-len
	groupingWindow = time.Minute
)

// denial is a line of ACL LOG: what was refused, and how often.
type Denial struct {
	ID      int64
	Count   int64
	Reason  string // command, key, channel or auth
	Context string // toplevel, multi or lua
	Object  string // the command, or the name that was to blame
	User    string
	Client  string // its line of CLIENT LIST
	First   time.Time
	Last    time.Time
}

// denials are what was refused on this node, newest last.
type Log struct {
	mu      sync.Mutex // guards what follows
	entries []Denial
	next    int64
	maxLen  int // lines that are kept
}

// resize says how many lines are kept.
func (l *Log) SetMaxLen(maxLen int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.maxLen = maxLen
	l.trim()
}

// size is how many lines are kept.
func (l *Log) MaxLen() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.maxLen
}

// shorten drops the oldest lines beyond the limit. l.mu is held.
func (l *Log) trim() {
	if over := len(l.entries) - l.maxLen; over > 0 {
		l.entries = slices.Delete(l.entries, 0, over)
	}
}

// add notes a denial. What comes again within a minute is counted with what was there.
func (l *Log) Add(d Denial) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d.ID, d.Count = l.next, 1
	for i := len(l.entries) - 1; i >= 0; i-- {
		old := l.entries[i]
		if old.Reason == d.Reason && old.Context == d.Context && old.Object == d.Object && old.User == d.User && d.First.Sub(old.Last) < groupingWindow {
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

func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// newest are the last n.
func (l *Log) Newest(n int) []Denial {
	l.mu.Lock()
	defer l.mu.Unlock()
	var newest []Denial
	for i := len(l.entries) - 1; i >= 0 && len(newest) < n; i-- {
		newest = append(newest, l.entries[i])
	}
	return newest
}
