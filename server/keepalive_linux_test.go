package server

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestDetectLoss(t *testing.T) {
	_, far := tcpPair(t)
	c := newConn(New(Config{KeepAlive: 30 * time.Second}, &funcHandler{}), 1, far.Conn, PortCluster)
	for _, step := range []struct{ within, want int }{{3600, 60}, {12, 12}, {30, 12}} {
		c.detectLoss(time.Duration(step.within) * time.Second)
		c.socket.Control(func(fd uintptr) {
			option := func(name int) int {
				value, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, name)
				if err != nil {
					t.Error(err)
				}
				return value
			}
			probed := option(unix.TCP_KEEPIDLE) + option(unix.TCP_KEEPCNT)*option(unix.TCP_KEEPINTVL)
			if unacked := option(unix.TCP_USER_TIMEOUT); probed != step.want || unacked != 1000*step.want {
				t.Errorf("within %d s: the probes take %d s, and data may wait for %d ms; want %d s", step.within, probed, unacked, step.want)
			}
		})
	}
}
