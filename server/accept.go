package server

import (
	"context"
	"errors"
	"io"
	"net"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/clock/backoff"
	"kahuna/internal/redis/resp"
)

const (
	acceptPauseMin = 5 * time.Millisecond
	acceptPauseMax = time.Second
	// rejectTime bounds the time spent sending the error to a rejected client.
	rejectTime = time.Second
)

// Serve accepts connections until Shutdown and then returns ErrClosed. It always closes the
// listener. It retries failed accepts, such as those for lack of file descriptors, and returns
// early only if other code closes the listener.
func (s *Server) Serve(ln net.Listener, port PortKind) error {
	defer ln.Close()
	if !s.tasks.Enter() {
		return ErrClosed
	}
	defer s.tasks.Leave()
	defer context.AfterFunc(s.tasks.Context(), func() { ln.Close() })()
	pauses := backoff.New(acceptPauseMin, acceptPauseMax)
	for {
		nc, err := ln.Accept()
		switch {
		case s.draining():
			if err == nil {
				nc.Close()
			}
			return ErrClosed
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil:
			s.count.acceptErrors.Add(1)
			pause := pauses.Next()
			s.sampled.Warn().Err(err).Dur("pause", pause).Msg("cannot accept connections; retrying")
			clock.Pause(s.tasks.Context(), pause)
		default:
			pauses.Reset()
			s.admit(nc, port)
		}
	}
}

// admit starts serving a connection. If the server has MaxClients connections, the new one gets a
// reserved place or is rejected.
func (s *Server) admit(nc net.Conn, port PortKind) {
	sentinel := port == PortSentinel
	if sentinel && s.sentinels.Load() >= s.sentinelShare() {
		s.reject(nc)
		return
	}
	ordinary := s.takePlace() || !sentinel && s.displaceSentinel()
	if !ordinary && (sentinel || s.cfg.ReservedClients == 0) {
		s.reject(nc)
		return
	}
	c := newConn(s, s.lastID.Add(1), nc, port)
	if sentinel {
		s.addSentinel(c)
	}
	if tcp, ok := c.raw.(*net.TCPConn); ok {
		tcp.SetNoDelay(true)
		tcp.SetKeepAliveConfig(keepAlive(s.KeepAlive()))
	}
	if !ordinary {
		s.reserve(c)
	}
	if !s.register(c) {
		s.vacate(c)
		c.end(ErrClosed)
		return
	}
	if ordinary {
		s.count.accepted.Add(1)
	}
	go c.work(c.begin)
}

// takePlace counts a connection, unless the server has MaxClients.
func (s *Server) takePlace() bool {
	if s.open.Add(1) > s.MaxClients() {
		s.open.Add(-1)
		return false
	}
	return true
}

// errMaxClients matches Redis.
const errMaxClients = "ERR max number of clients reached"

func (s *Server) countRejection(nc net.Conn) {
	now := time.Now()
	s.count.rejected.Add(1)
	s.count.lastRejection.Store(&now)
	s.sampled.Warn().Int64("max_clients", s.MaxClients()).Str("remote", address(nc.RemoteAddr())).
		Msg("rejected a connection: too many clients; raise clients-max or close unused connections")
}

// RejectedWithin reports whether the server has rejected a connection because of MaxClients within a time.
func (s *Server) RejectedWithin(d time.Duration) bool {
	last := s.count.lastRejection.Load()
	return last != nil && time.Since(*last) < d
}

// reject sends the "max number of clients" error and closes the connection.
func (s *Server) reject(nc net.Conn) {
	s.countRejection(nc)
	end := func() {
		nc.Close()
		s.rejecting.Add(-1)
	}
	send := func() {
		defer end()
		sendMaxClientsError(nc)
	}
	if s.rejecting.Add(1) > rejectionsMax || !s.tasks.Go(send) {
		end()
	}
}

func sendMaxClientsError(nc net.Conn) {
	var w resp.Writer
	w.Error(errMaxClients)
	nc.SetDeadline(time.Now().Add(rejectTime))
	if _, err := nc.Write(w.Bytes()); err != nil {
		return
	}
	if half, ok := nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		io.Copy(io.Discard, nc)
	}
}
