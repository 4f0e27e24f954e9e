package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"kahuna/internal/base/socket"
)

// Limits on the bytes that a connection may send before it is authenticated.
const (
	handshakeBytesMax    = 4 << 10
	handshakeTLSBytesMax = 64 << 10 // room for certificate chains
)

var errHandshakeTooLarge = errors.New("the handshake exceeds its size limit")

// meteredConn fails a connection that sends too much before it is authenticated.
type meteredConn struct {
	net.Conn
	left   atomic.Int64
	opened atomic.Bool // set after authentication, which lifts the limit
}

func (m *meteredConn) Read(p []byte) (int, error) {
	if m.opened.Load() {
		return m.Conn.Read(p)
	}
	left := m.left.Load()
	if left <= 0 {
		return 0, errHandshakeTooLarge
	}
	n, err := m.Conn.Read(p[:min(int64(len(p)), left)])
	m.left.Add(-int64(n))
	return n, err
}

// secured is an authenticated connection. Frames use conn. Callers close raw, because closing a TLS
// connection may block.
type secured struct {
	conn, raw net.Conn
	// direct is the socket under conn, or nil with TLS.
	direct  *socket.Conn
	ident   identity
	purpose byte
	version version // the dialer's; only on an incoming connection
}

// secureDialed performs the handshake on an outgoing connection. It fails when raw is closed or
// after HandshakeTimeout. It does not close raw.
func (n *Network) secureDialed(ctx context.Context, raw net.Conn, addr string, secret []byte, purpose byte) (s secured, err error) {
	conn, metered, err := n.encrypt(ctx, raw, func(c net.Conn, settings *tls.Config) *tls.Conn {
		if settings.ServerName == "" {
			_, settings.ServerName = splitPinned(addr)
		}
		return tls.Client(c, settings)
	})
	if err != nil {
		return s, err
	}
	h := n.handshaker()
	h.secret = secret
	ident, err := h.dialHandshake(conn, purpose)
	if err != nil {
		return s, tlsRefusal(err)
	}
	return n.opened(secured{conn: conn, raw: raw, ident: ident, purpose: purpose}, metered)
}

// tlsRefusal converts the peer's TLS alert into ErrRefused. With TLS 1.3 a dialer learns only after
// its own handshake that its certificate was rejected.
func tlsRefusal(err error) error {
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return ErrRefused{Reason: alert.Err.Error()}
	}
	return err
}

// secureAccepted is like secureDialed for an incoming connection.
func (n *Network) secureAccepted(ctx context.Context, raw net.Conn) (s secured, err error) {
	conn, metered, err := n.encrypt(ctx, raw, tls.Server)
	if err != nil {
		return s, err
	}
	h, err := n.handshaker().acceptHandshake(conn)
	if err != nil {
		return s, err
	}
	return n.opened(secured{conn: conn, raw: raw, ident: h.ident, purpose: h.purpose, version: h.version}, metered)
}

// encrypt meters a connection and, if the cluster uses TLS, performs one side of the TLS handshake.
func (n *Network) encrypt(ctx context.Context, raw net.Conn, side func(net.Conn, *tls.Config) *tls.Conn) (net.Conn, *meteredConn, error) {
	metered, err := n.meter(raw)
	if err != nil || n.mode != modeTLS {
		return metered, metered, err
	}
	settings, err := n.cfg.tlsConfig()
	if err != nil {
		return nil, nil, err
	}
	conn := side(metered, settings)
	return conn, metered, conn.HandshakeContext(ctx)
}

// meter limits the size and the duration of a handshake.
func (n *Network) meter(raw net.Conn) (*meteredConn, error) {
	if n.mode == modeOpen && !isLoopback(raw.RemoteAddr()) {
		return nil, fmt.Errorf("%s is not loopback, and neither peer TLS nor a cluster secret is configured", raw.RemoteAddr())
	}
	m := &meteredConn{Conn: socket.Wrap(raw)}
	m.left.Store(handshakeBytesMax)
	if n.mode == modeTLS {
		m.left.Store(handshakeTLSBytesMax)
	}
	return m, raw.SetDeadline(time.Now().Add(n.cfg.Limits.HandshakeTimeout))
}

// opened lifts the handshake limits.
func (n *Network) opened(s secured, m *meteredConn) (secured, error) {
	m.opened.Store(true)
	if n.mode != modeTLS {
		s.direct, _ = m.Conn.(*socket.Conn)
	}
	return s, s.raw.SetDeadline(time.Time{})
}
