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
func (c *conn) detectLoss(outage time.Duration) {
	tcp, ok := c.raw.(*net.TCPConn)
	if configured := 2 * c.srv.KeepAlive(); configured > 0 {
		outage = min(outage, configured)
	}
	if !ok || c.outageMax != 0 && c.outageMax <= outage {
		return
	}
	c.outageMax = outage
	interval := probeInterval(outage)
	limited := limitBackoff(c.socket, interval)
	timeout := silenceTimeout(outage, limited)
	// These fail only for a connection that has ended.
	_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: interval, Interval: interval, Count: int(timeout / interval)})
	limitUnacknowledged(c.socket, timeout)
}

// probeInterval returns the time between the probes of a connection that must survive an outage. TCP takes whole seconds.
func probeInterval(outage time.Duration) time.Duration {
	return max(outage/10, time.Second).Truncate(time.Second)
}

// backoffMax is Linux's default for the longest time between two retransmissions.
const backoffMax = 2 * time.Minute

// silenceTimeout returns how long the kernel must wait for a response, so that a connection survives an outage.
//
// The silence is longer than the outage. It begins with the last response, up to one probe interval before the
// outage, and ends with the next probe, up to one interval after it. A third interval covers the round trip and
// the kernel's coarse timers.
//
// While a reply is unacknowledged, its retransmissions replace the probes. Unless their backoff is limited to the
// probe interval, each pause is as long as all earlier ones together, so the silence can last twice the outage.
func silenceTimeout(outage time.Duration, backoffLimited bool) time.Duration {
	timeout := outage + 3*probeInterval(outage)
	if !backoffLimited {
		timeout += min(outage, backoffMax)
	}
	return timeout
}
