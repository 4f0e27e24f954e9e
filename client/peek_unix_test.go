//go:build unix

package client

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"
)

// A server that stops closes a connection that has just replied. The next write must not be sent there.
func TestClosedConnectionIsNotTrusted(t *testing.T) {
	certified := httptest.NewTLSServer(nil) // for its certificate
	defer certified.Close()
	for _, config := range []*tls.Config{nil, {InsecureSkipVerify: true}} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		if config != nil {
			l = tls.NewListener(l, &tls.Config{Certificates: certified.TLS.Certificates})
		}
		accepted := make(chan net.Conn, 1)
		go func() {
			if server, err := l.Accept(); err == nil {
				request(bufio.NewReader(server))
				io.WriteString(server, "+PONG\r\n")
				accepted <- server
			}
		}()
		c, ctx := New(Options{Addrs: []string{l.Addr().String()}, TLS: config, DialTimeout: time.Minute}), seconds(t, 60)
		defer c.Close()
		if _, err := c.Do(ctx, "PING"); err != nil {
			t.Fatal(err)
		}
		c.conn.replied = time.Now().Add(time.Hour)
		c.conn.net.SetDeadline(past)
		if !c.conn.trusted() {
			t.Error("an open connection needs a PING")
		}
		(<-accepted).Close()
		for c.conn.trusted() && sleep(ctx, time.Millisecond) {
		}
		if err := c.probe(ctx); !Unchanged(err) {
			t.Errorf("the probe of a closed connection returned %v", err)
		}
	}
}

func TestPeekDoesNotWaitOnABlockingSocket(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err == nil {
		raw.Control(func(fd uintptr) { err = syscall.SetNonblock(int(fd), false) })
	}
	if err != nil {
		t.Fatal(err)
	}
	reset := time.AfterFunc(time.Minute, func() { l.Close() })
	defer reset.Stop()
	if readable(c) {
		t.Error("the peek waited until the server reset the connection")
	}
}
