package server

import (
	"sync/atomic"
	"time"
)

// throttle allows one log line per second, so that clients cannot flood the log.
type throttle struct{ last atomic.Int64 }

func (t *throttle) allow() bool {
	now := time.Now().UnixNano()
	last := t.last.Load()
	return now-last >= int64(time.Second) && t.last.CompareAndSwap(last, now)
}

// warn logs a rate-limited warning about a connection.
func (s *Server) warn(c *conn, what string) {
	if s.logThrottle.allow() {
		s.cfg.Logger.Warn().Int64("connection", c.id).Str("remote", address(c.nc.RemoteAddr())).Msg(what)
	}
}
