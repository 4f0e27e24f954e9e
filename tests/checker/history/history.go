// Package history records the operations of clients and their results.
package history

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"kahuna/internal/op"
)

// Never is the Return time of an operation with an unknown outcome. It may take effect at any time
// after its Call.
const Never = time.Duration(math.MaxInt64)

// Event is one operation of one client. Rejected operations are not part of a history.
type Event struct {
	ID           int
	Client       int
	Node         string
	Op           op.Op
	At           op.Timestamp  // timestamp of a historical read, or 0
	Call, Return time.Duration // since the start of the run
	Result       op.Result     // valid only if Known
}

// Known reports whether the client learned the outcome.
func (e *Event) Known() bool { return e.Return != Never }

// Before reports whether e returned before f was called.
func (e *Event) Before(f *Event) bool { return e.Return < f.Call }

// Log collects events. It is safe for concurrent use.
type Log struct {
	mu     sync.Mutex
	events []*Event
}

// Add assigns e an ID and takes ownership of it.
func (l *Log) Add(e *Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.ID = len(l.events)
	l.events = append(l.events, e)
}

// Events returns all events in call order.
func (l *Log) Events() []*Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	return ByCall(l.events)
}

// ByCall returns a copy of events sorted by call time.
func ByCall(events []*Event) []*Event {
	sorted := slices.Clone(events)
	slices.SortStableFunc(sorted, func(a, b *Event) int { return cmp.Compare(a.Call, b.Call) })
	return sorted
}

// ByReturn returns a copy of events sorted by return time.
func ByReturn(events []*Event) []*Event {
	sorted := slices.Clone(events)
	slices.SortStableFunc(sorted, func(a, b *Event) int { return cmp.Compare(a.Return, b.Return) })
	return sorted
}

// ByName groups events by key.
func ByName(events []*Event) map[string][]*Event {
	named := map[string][]*Event{}
	for _, e := range events {
		key := string(e.Op.Target().Key)
		named[key] = append(named[key], e)
	}
	return named
}
