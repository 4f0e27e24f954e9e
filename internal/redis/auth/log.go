package auth

import (
	"slices"
	"time"

	"kahuna/internal/base/recent"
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
	Reason  string // command, key, channel, auth or tls-cert
	Context string // toplevel, multi or lua
	Object  string // the command, or the key or channel that was denied
	User    string
	Client  string // the client's line of CLIENT LIST
	First   time.Time
	Last    time.Time
}

// Log is the ACL log of this node. It is safe for concurrent use.
type Log struct {
	recent.Log[Denial]
	next int64 // the next ID; used only within Update
}

// Add records d. A repetition within groupingWindow increments the count of the earlier entry.
func (l *Log) Add(d Denial) {
	l.Update(func(entries []Denial) []Denial {
		for i, old := range slices.Backward(entries) {
			if old.Reason == d.Reason && old.Context == d.Context && old.Object == d.Object && old.User == d.User &&
				d.First.Sub(old.Last) < groupingWindow {
				d.ID, d.Count, d.First = old.ID, old.Count+1, old.First
				return append(slices.Delete(entries, i, i+1), d)
			}
		}
		d.ID, d.Count = l.next, 1
		l.next++
		return append(entries, d)
	})
}
