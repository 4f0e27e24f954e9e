package server

import (
	"sync/atomic"
	"time"
)

// live holds the settings that may change while the server runs.
type live struct {
	maxClients  atomic.Int64
	idleTimeout atomic.Int64 // nanoseconds
	keepAlive   atomic.Int64 // nanoseconds
	outputBytes atomic.Int64
	pushBytes   atomic.Int64
}

func (l *live) init(c *Config) {
	l.maxClients.Store(int64(c.MaxClients))
	l.idleTimeout.Store(int64(c.IdleTimeout))
	l.keepAlive.Store(int64(c.KeepAlive))
	l.outputBytes.Store(int64(c.OutputBufferBytes))
	l.pushBytes.Store(int64(c.PushBufferBytes))
}

// MaxClients returns the limit on concurrent connections.
func (s *Server) MaxClients() int64 { return s.live.maxClients.Load() }

// SetMaxClients changes Config.MaxClients. Lowering it closes no existing connection.
func (s *Server) SetMaxClients(n int64) { s.live.maxClients.Store(n) }

// IdleTimeout returns the time after which an idle connection is closed, or 0 for never.
func (s *Server) IdleTimeout() time.Duration { return time.Duration(s.live.idleTimeout.Load()) }

// SetIdleTimeout changes Config.IdleTimeout, also for connections that are already idle.
func (s *Server) SetIdleTimeout(d time.Duration) {
	s.live.idleTimeout.Store(int64(d))
	for _, c := range s.connections() {
		c.raw.SetReadDeadline(longAgo) // The connection wakes and recomputes its deadline.
	}
}

// KeepAlive returns the idle time before TCP keepalive probes start, or 0 if they are off.
func (s *Server) KeepAlive() time.Duration { return time.Duration(s.live.keepAlive.Load()) }

// SetKeepAlive changes Config.KeepAlive for new connections.
func (s *Server) SetKeepAlive(d time.Duration) { s.live.keepAlive.Store(int64(d)) }

// OutputBufferBytes returns the limit on the unsent replies of one client.
func (s *Server) OutputBufferBytes() int64 { return s.live.outputBytes.Load() }

// SetOutputBufferBytes changes Config.OutputBufferBytes.
func (s *Server) SetOutputBufferBytes(n int64) { s.live.outputBytes.Store(n) }

// PushBufferBytes returns the limit on the unsent pushed data of one client.
func (s *Server) PushBufferBytes() int64 { return s.live.pushBytes.Load() }

// SetPushBufferBytes changes Config.PushBufferBytes.
func (s *Server) SetPushBufferBytes(n int64) { s.live.pushBytes.Store(n) }
