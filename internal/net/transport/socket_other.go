//go:build !linux

package transport

import (
	"net"
	"time"
)

// setUnackedTimeout does nothing on this platform. Keep-alive and the write timeout detect dead
// connections, but later.
func setUnackedTimeout(*net.TCPConn, time.Duration) error { return nil }
