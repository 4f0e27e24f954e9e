package server

import (
	"errors"
	"net"
	"time"

	"kahuna/internal/base/clock"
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
	if !s.begin(func() { s.listeners[ln] = struct{}{} }) {
		ln.Close()
		return ErrClosed
	}
	defer s.running.Done()
	defer s.unlisten(ln)
	pause := acceptPauseMin
	for {
		nc, err := ln.Accept()
		switch {
		case s.draining.Load():
			if err == nil {
				nc.Close()
			}
			return ErrClosed
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil:
			s.count.acceptErrors.Add(1)
			s.sampled.Warn().Err(err).Dur("pause", pause).Msg("cannot accept connections; retrying")
			clock.Pause(s.drain, pause)
			pause = min(2*pause, acceptPauseMax)
		default:
			pause = acceptPauseMin
			s.admit(nc, port)
		}
	}
}

func (s *Server) unlisten(ln net.Listener) {
	ln.Close()
	s.mu.Lock()
	delete(s.listeners, ln)
	s.mu.Unlock()
}

// admit starts serving a connection, or rejects it if the server has MaxClients connections.
func (s *Server) admit(nc net.Conn, port PortKind) {
	if s.open.Add(1) > s.MaxClients() {
		s.open.Add(-1)
		s.reject(nc)
		return
	}
	s.tune(nc)
	c := newConn(s, s.lastID.Add(1), nc, port)
	if !s.begin(func() { s.conns[c.id] = c }) {
		s.open.Add(-1)
		c.end(ErrClosed)
		return
	}
	s.count.accepted.Add(1)
	go c.work(c.begin)
}

// tune sets the TCP options. It does nothing for other kinds of connection.
func (s *Server) tune(nc net.Conn) {
	if layered, ok := nc.(interface{ NetConn() net.Conn }); ok {
		nc = layered.NetConn()
	}
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	tcp.SetNoDelay(true)
	tcp.SetKeepAliveConfig(keepAlive(s.KeepAlive()))
}

// reject sends the "max number of clients" error and closes the connection.
func (s *Server) reject(nc net.Conn) {
	s.count.rejected.Add(1)
	s.sampled.Warn().Int64("max_clients", s.MaxClients()).Str("remote", address(nc.RemoteAddr())).
		Msg("rejected a connection: too many clients; raise clients-max or close unused connections")
	select {
	case s.rejecting <- struct{}{}:
	default:
		nc.Close()
		return
	}
	if !s.begin(func() {}) {
		nc.Close()
		<-s.rejecting
		return
	}
	go func() {
		defer s.running.Done()
		defer func() { <-s.rejecting }()
		s.sendMaxClientsError(nc)
	}()
}

func (s *Server) sendMaxClientsError(nc net.Conn) {
	defer nc.Close()
	var w resp.Writer
	w.Error("ERR max number of clients reached")
	nc.SetDeadline(time.Now().Add(rejectTime))
	if _, err := nc.Write(w.Bytes()); err != nil {
		return
	}
	if half, ok := nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		var sink [512]byte
		for {
			if _, err := nc.Read(sink[:]); err != nil {
				return
			}
		}
	}
}
