package server

import (
	"cmp"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kahuna/internal/base/testutil/longtest"
)

// tcpOption returns an option of a connection as a time, or 0 if the kernel lacks the option.
func tcpOption(c *conn, name int, unit time.Duration) time.Duration {
	var value int
	c.socket.Control(func(fd uintptr) { value, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, name) })
	return time.Duration(value) * unit
}

// longestSilence returns the time until a reply that was sent at the start of an outage is retransmitted after it.
func longestSilence(outage, pauseMax time.Duration) (longest time.Duration) {
	for rto := 200 * time.Millisecond; rto <= time.Second; rto += 10 * time.Millisecond {
		var silence time.Duration
		for pause := rto; silence < outage; pause = min(2*pause, pauseMax) {
			silence += pause
		}
		longest = max(longest, silence)
	}
	return longest
}

// The timeout outlasts every outage, and stays within the bounds of docs/reference/locks.md.
func TestDetectLoss(t *testing.T) {
	for _, keepAlive := range []time.Duration{-1, time.Second, 7 * time.Second, 5 * time.Minute, time.Hour} {
		_, far := tcpPair(t)
		c := newConn(New(Config{KeepAlive: keepAlive}, &funcHandler{}), 1, far.Conn, PortCluster)
		for ttl := 10 * time.Minute; ttl >= 10*time.Second; ttl -= 500 * time.Millisecond {
			c.detectLoss(ttl)
			c.detectLoss(2 * ttl) // A longer lease changes nothing.
			outage := ttl
			if keepAlive > 0 {
				outage = min(ttl, 2*keepAlive)
			}
			idle := tcpOption(c, unix.TCP_KEEPIDLE, time.Second)
			interval := tcpOption(c, unix.TCP_KEEPINTVL, time.Second)
			check := func(timeout, pauseMax time.Duration) {
				least := max(idle+outage+interval, longestSilence(outage, pauseMax))
				most := outage + 3*max(outage/10, time.Second)
				if pauseMax == backoffMax {
					most += min(outage, 2*time.Minute)
				}
				if timeout <= least || timeout > most {
					t.Fatalf("outage %v, backoff up to %v: the timeout is %v, want over %v and at most %v", outage, pauseMax, timeout, least, most)
				}
			}
			check(tcpOption(c, unix.TCP_USER_TIMEOUT, time.Millisecond), cmp.Or(tcpOption(c, unix.TCP_RTO_MAX_MS, time.Millisecond), backoffMax))
			check(silenceTimeout(outage, false), backoffMax) // as on an older kernel
		}
	}
}

// setReachable makes a socket receive or drop all packets.
func setReachable(c *net.TCPConn, reachable bool) error {
	verdict := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K} // K is the number of bytes to keep.
	if reachable {
		verdict.K = 1 << 20
	}
	socket, err := c.SyscallConn()
	if err != nil {
		return err
	}
	socket.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &verdict})
	})
	return err
}

// The kernel keeps a connection through an outage at any point between two probes, and ends that of a vanished client.
func TestOutage(t *testing.T) {
	longtest.SkipIfShort(t)
	longtest.SkipIfQuick(t)
	t.Parallel()
	const outage = 2 * time.Second
	connect := func() (*net.TCPConn, net.Conn) {
		client, far := tcpPair(t)
		if err := errors.Join(client.SetKeepAlive(false), setReachable(client, true)); err != nil {
			t.Skipf("cannot filter the packets of a socket: %v", err)
		}
		newConn(New(Config{}, &funcHandler{}), 1, far.Conn, PortCluster).detectLoss(outage)
		far.Conn.SetDeadline(time.Now().Add(time.Minute))
		return client, far.Conn
	}
	var vanished, interrupted sync.WaitGroup
	detected := make(chan struct{})
	for _, reply := range []string{"", "+OK\r\n"} {
		for idle := 100 * time.Millisecond; idle < time.Second; idle += 200 * time.Millisecond {
			client, server := connect()
			interrupted.Go(func() {
				time.Sleep(idle)
				began := time.Now()
				setReachable(client, false)
				server.Write([]byte(reply))
				time.Sleep(outage - 200*time.Millisecond)
				setReachable(client, true)
				lasted := time.Since(began) // A busy machine can prolong it.
				<-detected
				if _, err := server.Write([]byte("+OK\r\n")); err != nil && lasted < outage {
					t.Errorf("reply %q: an outage of %v after %v ended the connection: %v", reply, lasted, idle, err)
				}
			})
		}
		client, server := connect()
		vanished.Go(func() {
			time.Sleep(time.Second) // The other connections would time out before this one.
			setReachable(client, false)
			server.Write([]byte(reply))
			if _, err := server.Read(make([]byte, 1)); !errors.Is(err, unix.ETIMEDOUT) {
				t.Errorf("reply %q: reading from a vanished client returned %v, want %v", reply, err, unix.ETIMEDOUT)
			}
		})
	}
	vanished.Wait()
	close(detected)
	interrupted.Wait()
}
