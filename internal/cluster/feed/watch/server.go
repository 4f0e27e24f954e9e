package watch

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/net/longpoll"
	"kahuna/internal/net/rpc"
)

// sessionTTL is how long a session is kept without a request.
const sessionTTL = 30 * time.Second

// server keeps the prefixes that other nodes watch in the local index.
type server struct{ sessions *longpoll.Server[*session] }

// session holds the prefixes of one other node.
type session struct {
	index *prefixIndex
	wake  func()

	entriesMu sync.Mutex             // Taken before the index's lock.
	entries   map[uint64]*indexEntry // Nil after the session has ended.

	changedMu sync.Mutex // Taken under the index's lock.
	changed   map[uint64]struct{}
}

func newServer(index *prefixIndex) *server {
	open := func(wake func()) *session {
		return &session{index: index, wake: wake, entries: map[uint64]*indexEntry{}, changed: map[uint64]struct{}{}}
	}
	return &server{longpoll.NewServer(sessionTTL, open, (*session).close)}
}

func (s *server) handleUpdate(_ context.Context, req updateRequest) (rpc.Empty, error) {
	if req.first {
		// Older builds number their watch sessions from 1 after every restart, so a session with
		// the same number may belong to the node's previous process.
		s.sessions.Drop(req.session.Node)
	}
	session, err := s.sessions.Session(req.session, req.first)
	if err == nil {
		session.State.add(req.prefixes)
	}
	return rpc.Empty{}, err
}

// handlePoll waits until one of the session's prefixes has changed, and returns the IDs of those
// that have.
func (s *server) handlePoll(ctx context.Context, req pollRequest) ([]uint64, error) {
	session, err := s.sessions.Session(req.session, false)
	if err != nil {
		return nil, err
	}
	session.State.remove(req.removed)
	if err := session.Wait(ctx, req.timeout, session.State.hasChanges); err != nil {
		return nil, err
	}
	return session.State.takeChanges(), nil
}

func (s *session) add(prefixes []watchedPrefix) {
	s.entriesMu.Lock()
	defer s.entriesMu.Unlock()
	for _, p := range prefixes {
		if s.entries != nil && s.entries[p.id] == nil {
			s.entries[p.id] = s.index.add(p.space, p.prefix, func() { s.markChanged(p.id) })
		}
	}
}

func (s *session) remove(ids []uint64) {
	s.entriesMu.Lock()
	defer s.entriesMu.Unlock()
	for _, id := range ids {
		if e := s.entries[id]; e != nil {
			s.index.remove(e)
			delete(s.entries, id)
		}
	}
}

func (s *session) close() {
	s.entriesMu.Lock()
	defer s.entriesMu.Unlock()
	for _, e := range s.entries {
		s.index.remove(e)
	}
	s.entries = nil
}

func (s *session) markChanged(id uint64) {
	s.changedMu.Lock()
	s.changed[id] = struct{}{}
	s.changedMu.Unlock()
	s.wake()
}

func (s *session) hasChanges() bool {
	s.changedMu.Lock()
	defer s.changedMu.Unlock()
	return len(s.changed) > 0
}

func (s *session) takeChanges() []uint64 {
	s.changedMu.Lock()
	defer s.changedMu.Unlock()
	ids := slices.Collect(maps.Keys(s.changed))
	clear(s.changed)
	return ids
}
