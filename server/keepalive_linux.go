package server

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitUnacknowledged ends a connection whose data or probes stay unacknowledged for a time. It overrides the count of probes.
func limitUnacknowledged(socket syscall.RawConn, d time.Duration) {
	_ = socket.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	})
}

// limitBackoff limits the time between retransmissions, and reports whether it could. That needs Linux 6.15.
func limitBackoff(socket syscall.RawConn, d time.Duration) (limited bool) {
	_ = socket.Control(func(fd uintptr) {
		err := unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, int(d.Milliseconds()))
		limited = err == nil
	})
	return limited
}
