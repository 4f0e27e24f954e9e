package transport

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// unsentBytesMax limits the data that the kernel holds but has not sent.
const unsentBytesMax = 256 << 10

// setSendLimits sets two options. Without TCP_USER_TIMEOUT, TCP backs off exponentially during a
// network partition, and the connection stays silent for seconds after the partition heals. Without
// TCP_NOTSENT_LOWAT, a write to a slow link blocks until a third of a send buffer of megabytes has
// drained, which looks like a stall.
func setSendLimits(c *net.TCPConn, d time.Duration) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytesMax) // Sandboxes may lack it.
	})
	if err != nil {
		return err
	}
	return failed
}
