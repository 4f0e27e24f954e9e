package server

import (
	"errors"
	"slices"
	"time"
)

// reservedLoginTime is how long a connection in a reserved place has to log in or to run an
// administrative command.
const reservedLoginTime = time.Second

// errReserved ends a connection in a reserved place that has timed out or was displaced.
var errReserved = errors.New("server: too many clients")

// reservedState is the state of a Reserved. It only ever rises.
type reservedState byte

const (
	reservedNew           reservedState = iota // it ends after reservedLoginTime
	reservedLoggedIn                           // it may stay until a newcomer needs its place
	reservedAdministering                      // it is displaced only if all others are administering too
	reservedDisplaced                          // it is closing, and counts in Server.rejecting
	reservedPromoted                           // it has become an ordinary connection
)

// Reserved is the place of a connection above Config.MaxClients. Its session must serve only an
// administrator, and only administrative commands. Only the connection's goroutine may call its methods.
type Reserved struct {
	c       *conn
	state   reservedState // guarded by Server.mu
	since   time.Time     // the end of the TLS handshake
	counted bool          // in Stats.ConnectionsTotal
}

// reserve gives a place to a connection. If none is free, it displaces the oldest connection that is
// not administering, or else the oldest.
func (s *Server) reserve(c *conn) {
	c.reserved = &Reserved{c: c}
	var displaced *Reserved
	s.mu.Lock()
	if len(s.reserved) >= s.cfg.ReservedClients {
		i := max(0, slices.IndexFunc(s.reserved, func(r *Reserved) bool { return r.state < reservedAdministering }))
		displaced = s.reserved[i]
		displaced.state = reservedDisplaced
		s.reserved = slices.Delete(s.reserved, i, i+1)
	}
	s.reserved = append(s.reserved, c.reserved)
	s.mu.Unlock()
	switch {
	case displaced == nil:
	case s.rejecting.Add(1) > rejectionsMax:
		s.countRejection(displaced.c.nc)
		displaced.c.end(errReserved)
	default:
		displaced.c.raw.SetReadDeadline(longAgo) // The connection wakes and sends the error.
	}
}

// vacate frees the place of a connection that has ended, reserved or not.
func (s *Server) vacate(c *conn) {
	if c.port == PortSentinel && !s.removeSentinel(c) {
		return
	}
	r := c.reserved
	if r == nil {
		s.open.Add(-1)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.state == reservedDisplaced {
		s.rejecting.Add(-1)
	}
	r.unlist()
}

// unlist requires Server.mu.
func (r *Reserved) unlist() {
	s := r.c.srv
	s.reserved = slices.DeleteFunc(s.reserved, func(other *Reserved) bool { return other == r })
}

// Promote makes the connection an ordinary one if the server has room for it now, and reports whether it is one.
func (r *Reserved) Promote() bool {
	s := r.c.srv
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.state < reservedDisplaced && s.takePlace() {
		r.state, r.c.reserved = reservedPromoted, nil
		r.unlist()
		r.count()
	}
	return r.state == reservedPromoted
}

// LoggedIn records that an administrator has logged in.
func (r *Reserved) LoggedIn() { r.raise(reservedLoggedIn) }

// Administers records that an administrator has sent an administrative command.
func (r *Reserved) Administers() { r.raise(reservedAdministering) }

// Reject records that the session refuses the client, and returns the error to send before it closes.
func (r *Reserved) Reject() string {
	r.c.srv.countRejection(r.c.nc)
	return errMaxClients
}

func (r *Reserved) raise(to reservedState) {
	r.c.srv.mu.Lock()
	defer r.c.srv.mu.Unlock()
	r.state = max(r.state, to)
	r.count()
}

func (r *Reserved) count() {
	if !r.counted {
		r.counted = true
		r.c.srv.count.accepted.Add(1)
	}
}

// closeAt returns when the connection loses its place, or zero for never. r may be nil.
func (r *Reserved) closeAt() time.Time {
	if r == nil {
		return time.Time{}
	}
	r.c.srv.mu.Lock()
	defer r.c.srv.mu.Unlock()
	switch r.state {
	case reservedNew:
		return r.since.Add(reservedLoginTime)
	case reservedDisplaced:
		return longAgo
	}
	return time.Time{}
}

// lost reports whether the connection must end because it has no place any more. r may be nil.
func (r *Reserved) lost() bool {
	at := r.closeAt()
	return !at.IsZero() && !time.Now().Before(at) && !r.Promote()
}
