package watch

import (
	"sync"
	"time"

	"kahuna/internal/op"
)

const (
	// pageBytesMax and pagesBytesMax limit the page of one notification, and all pages of one poll.
	pageBytesMax  = 256 << 10
	pagesBytesMax = 1 << 20
	// pageInterval is the least time between two notifications of a query for the second to get a page.
	// Watchers cannot return between denser changes, so they would have to read anyway.
	pageInterval = time.Millisecond
)

// session collects the notifications for the topics of one node, which may be this one.
type session struct {
	index  *prefixIndex
	router Router
	wake   func()

	entriesMu sync.Mutex               // Taken before the index's lock.
	entries   map[uint64]*sessionEntry // Nil after the session has ended.

	changedMu sync.Mutex // Taken under the index's lock.
	changed   map[uint64]notification
}

// sessionEntry is one topic of a session.
type sessionEntry struct {
	indexed *indexEntry
	query   query
	// since is where the next page begins, and notified is when the last notification was taken.
	since    op.Timestamp
	notified time.Time
}

func newSession(index *prefixIndex, router Router, wake func()) *session {
	return &session{index: index, router: router, wake: wake, entries: map[uint64]*sessionEntry{}, changed: map[uint64]notification{}}
}

func (s *session) addQuery(q watchedQuery) {
	s.entriesMu.Lock()
	defer s.entriesMu.Unlock()
	if s.entries != nil && s.entries[q.id] == nil {
		indexed := s.index.add(q.query.space, q.query.prefix, func(at op.Timestamp) { s.markChanged(q.id, at) })
		s.entries[q.id] = &sessionEntry{indexed: indexed, query: q.query, since: q.since}
	}
}

func (s *session) remove(ids ...uint64) {
	s.entriesMu.Lock()
	defer s.entriesMu.Unlock()
	for _, id := range ids {
		if e := s.entries[id]; e != nil {
			s.index.remove(e.indexed)
			delete(s.entries, id)
		}
	}
}

func (s *session) close() {
	s.entriesMu.Lock()
	defer s.entriesMu.Unlock()
	for _, e := range s.entries {
		s.index.remove(e.indexed)
	}
	s.entries = nil
}

// markChanged records a change at a timestamp, or changes at unknown timestamps if at is 0.
func (s *session) markChanged(id uint64, at op.Timestamp) {
	s.changedMu.Lock()
	n := s.changed[id]
	s.changed[id] = notification{id: id, at: max(n.at, at), missed: n.missed || at == 0}
	s.changedMu.Unlock()
	s.wake()
}

func (s *session) hasChanges() bool {
	s.changedMu.Lock()
	defer s.changedMu.Unlock()
	return len(s.changed) > 0
}

// take returns what has changed since the last call, with the pages that local replicas can supply.
func (s *session) take() (r pollResponse) {
	s.changedMu.Lock()
	changed := s.changed
	s.changed = map[uint64]notification{}
	s.changedMu.Unlock()

	s.entriesMu.Lock()
	defer s.entriesMu.Unlock()
	room := pagesBytesMax
	for id, n := range changed {
		if e := s.entries[id]; e != nil {
			room -= s.addPage(&n, e, min(room, pageBytesMax))
			r.notifications = append(r.notifications, n)
		}
	}
	return r
}

// addPage gives a notification a page of at most maxBytes, if there is one, and returns its size.
func (s *session) addPage(n *notification, e *sessionEntry, maxBytes int) (size int) {
	since, previous := e.since, e.notified
	e.since, e.notified = max(since, n.at), time.Now()
	if n.missed || n.at <= since || maxBytes <= 0 || e.notified.Sub(previous) < pageInterval {
		return 0
	}
	o := e.query.changes(since)
	if o.MaxBytes == 0 || o.MaxBytes > pageBytesMax {
		o.MaxBytes = pageBytesMax
	}
	page, ok := s.router.AppliedChanges(o)
	if !ok || page.DataBytes() > maxBytes {
		return 0
	}
	n.since, n.page, e.since = since, &page, page.TS
	return page.DataBytes()
}
