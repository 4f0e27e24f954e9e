package server

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"syscall"

	"kahuna/internal/base/cpugate"
)

// NewTLSListener is like tls.NewListener. A Server runs the handshakes of its connections at Config.Gate.
func NewTLSListener(inner net.Listener, config *tls.Config) net.Listener {
	return tls.NewListener(handshakeListener{inner}, config)
}

type handshakeListener struct{ net.Listener }

func (l handshakeListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &handshakeConn{Conn: nc}, nil
}

// handshakeConn lies under a TLS connection. During the handshake it holds a turn at the gate from each
// read until the next read or write. That covers the key exchange, the signature and the check of the
// client's certificate, and no wait for the client.
type handshakeConn struct {
	net.Conn
	// These are set only during the handshake.
	ctx  context.Context
	gate *cpugate.Gate
	turn cpugate.Turn
	// answered is set by the first write. From then on, a client may send its commands and close its sending half.
	answered   bool
	firstTurns int
}

// firstTurnsMax is how many turns an answered handshake takes ahead of the new ones. A crowd of clients would otherwise
// all get their first step, and time out before their second.
const firstTurnsMax = 8

// NetConn returns the underlying connection.
func (c *handshakeConn) NetConn() net.Conn { return c.Conn }

func (c *handshakeConn) Read(p []byte) (int, error) {
	if c.gate == nil {
		return c.Conn.Read(p)
	}
	c.turn.Leave()
	n, err := c.Conn.Read(p)
	if err != nil {
		return n, err
	}
	if c.answered && c.firstTurns < firstTurnsMax {
		c.firstTurns++
		c.turn, err = c.gate.EnterFirst(c.ctx)
	} else {
		c.turn, err = c.gate.Enter(c.ctx, 0)
	}
	if err != nil {
		return 0, err
	}
	if !c.answered && c.hungUp() { // A crowd that gives up and retries would otherwise keep itself out.
		return 0, io.EOF
	}
	return n, nil
}

func (c *handshakeConn) hungUp() bool {
	sc, ok := c.Conn.(syscall.Conn)
	if !ok {
		return false
	}
	socket, err := sc.SyscallConn()
	return err == nil && hungUp(socket)
}

func (c *handshakeConn) Write(p []byte) (int, error) {
	if c.gate != nil {
		c.answered = true
		c.turn.Leave()
	}
	return c.Conn.Write(p)
}

// shakeHands completes the handshake of a TLS connection.
func shakeHands(ctx context.Context, secure *tls.Conn, gate *cpugate.Gate) error {
	if c, ok := secure.NetConn().(*handshakeConn); ok {
		c.ctx, c.gate = cpugate.WithUser(ctx, cpugate.Handshakes), gate
		defer func() {
			c.turn.Leave()
			c.ctx, c.gate = nil, nil
		}()
	}
	return secure.HandshakeContext(ctx)
}

// innermost returns the connection under the layers of TLS.
func innermost(nc net.Conn) net.Conn {
	for {
		layered, ok := nc.(interface{ NetConn() net.Conn })
		if !ok {
			return nc
		}
		nc = layered.NetConn()
	}
}
