package transport

import (
	"net"
	"time"
)

// setTimeouts makes the kernel detect a dead peer: by keep-alive probes on an idle connection, and
// after unacked if data is unacknowledged. It ignores connections other than TCP.
func setTimeouts(c net.Conn, unacked time.Duration) error {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	err := tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: time.Second, Count: 3})
	if err != nil {
		return err
	}
	return setSendLimits(tcp, unacked)
}
