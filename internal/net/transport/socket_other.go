//go:build !linux

package transport

import (
	"net"
	"time"
)

// setSendLimits does nothing on this platform. Keep-alive and the write timeout detect dead
// connections, but later.
func setSendLimits(*net.TCPConn, time.Duration) error { return nil }
