package server

import (
	"net"
	"time"
)

// keepAlive returns probes that end a connection to a dead machine after twice the idle time.
func keepAlive(idle time.Duration) net.KeepAliveConfig {
	if idle <= 0 {
		return net.KeepAliveConfig{}
	}
	return net.KeepAliveConfig{Enable: true, Idle: idle, Interval: max(idle/3, time.Second), Count: 3}
}

// detectLoss implements ConnInfo.DetectLoss. The client's kernel answers the probes, so an idle client stays connected.
func (c *conn) detectLoss(within time.Duration) {
	tcp, ok := c.raw.(*net.TCPConn)
	if configured := 2 * c.srv.KeepAlive(); configured > 0 {
		within = min(within, configured)
	}
	if !ok || c.lossWithin != 0 && c.lossWithin <= within {
		return
	}
	c.lossWithin = within
	// These fail only for a connection that has ended.
	_ = tcp.SetKeepAliveConfig(keepAlive(within / 2))
	limitUnacknowledged(c.socket, within)
}
