package server

import "slices"

// Clients of the Sentinel port need no login, so they must leave places for the clients that do. They get no reserved
// place, and they keep one in the last quarter of MaxClients only until another client needs it.

// sentinelShare is the number of places before the last quarter, and the most that Sentinel clients can take.
func (s *Server) sentinelShare() int64 {
	most := s.MaxClients()
	return most - most/4
}

// addSentinel records a connection that has taken a place.
func (s *Server) addSentinel(c *conn) {
	s.sentinels.Add(1)
	if s.open.Load() > s.sentinelShare() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.displaceable = append(s.displaceable, c)
	}
}

// removeSentinel is the reverse of addSentinel. It reports whether the connection still has its place.
func (s *Server) removeSentinel(c *conn) bool {
	s.sentinels.Add(-1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.displaceable = slices.DeleteFunc(s.displaceable, func(other *conn) bool { return other == c })
	return !c.displaced
}

// displaceSentinel closes the oldest displaceable connection, and reports whether the caller now has its place.
func (s *Server) displaceSentinel() bool {
	s.mu.Lock()
	if len(s.displaceable) == 0 {
		s.mu.Unlock()
		return false
	}
	c := s.displaceable[0]
	s.displaceable, c.displaced = slices.Delete(s.displaceable, 0, 1), true
	s.mu.Unlock()
	c.end(ErrKilled)
	return true
}
