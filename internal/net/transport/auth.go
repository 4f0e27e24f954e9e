package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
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
	left int64 // bytes that may still be read
}

func (m *meteredConn) Read(p []byte) (int, error) {
	if m.left <= 0 {
		return 0, errHandshakeTooLarge
	}
	n, err := m.Conn.Read(p[:min(int64(len(p)), m.left)])
	m.left -= int64(n)
	return n, err
}

// secured is an authenticated connection. Frames use conn. Callers close raw, because closing a TLS
// connection may block.
type secured struct {
	conn, raw net.Conn
	// direct is the socket under conn, or nil with TLS.
	direct  *socket.Conn
	ident   identity
	purpose byte    // only on an incoming connection
	version version // the dialer's; only on an incoming connection
	// weakness, if not nil, is why the connection must end at strictVersion.
	weakness error
}

// tlsSide is tls.Client or tls.Server.
type tlsSide func(net.Conn, *tls.Config) *tls.Conn

// startTLS performs a TLS handshake, and makes conn the TLS connection.
func (s *secured) startTLS(side tlsSide, settings *tls.Config) error {
	conn := side(s.conn, settings)
	s.conn, s.direct = conn, nil
	return conn.Handshake()
}

// secureDialed performs the handshake on an outgoing connection.
func (n *Network) secureDialed(ctx context.Context, raw net.Conn, addr string, h handshaker, purpose byte) (secured, error) {
	client := func(c net.Conn, settings *tls.Config) *tls.Conn {
		if settings.ServerName == "" {
			_, settings.ServerName = splitPinned(addr)
		}
		return tls.Client(c, settings)
	}
	h.claims = n.cfg.IsMember(addr)
	return n.secure(ctx, raw, client, func(s *secured) error {
		s.ident.addr = addr
		return tlsRefusal(h.dialHandshake(s, purpose))
	})
}

// tlsRefusal converts the peer's TLS alert into ErrRefused. With TLS 1.3 a dialer learns only after
// its own handshake that its certificate was rejected.
func tlsRefusal(err error) error {
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" {
		return ErrRefused{Reason: alert.Err.Error()}
	}
	return err
}

// secure performs one side of the TLS handshake, if the cluster uses TLS, and then calls handshake. It
// limits the size and the duration of both, and closes raw if ctx ends meanwhile.
func (n *Network) secure(ctx context.Context, raw net.Conn, side tlsSide, handshake func(*secured) error) (secured, error) {
	if n.mode == modeOpen && !isLoopback(raw.RemoteAddr()) {
		return secured{}, fmt.Errorf("%s is not loopback, and neither peer TLS nor a cluster secret is configured", raw.RemoteAddr())
	}
	if err := raw.SetDeadline(time.Now().Add(n.cfg.Limits.HandshakeTimeout)); err != nil {
		return secured{}, err
	}
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
	metered := &meteredConn{Conn: socket.Wrap(raw), left: handshakeBytesMax}
	s := secured{conn: metered, raw: raw}
	s.direct, _ = metered.Conn.(*socket.Conn)
	if n.mode == modeTLS {
		settings, err := n.cfg.tlsConfig()
		if err != nil {
			return secured{}, err
		}
		metered.left = handshakeTLSBytesMax
		if err := s.startTLS(side, settings); err != nil {
			return secured{}, err
		}
	}
	if err := handshake(&s); err != nil {
		return secured{}, err
	}
	metered.left = math.MaxInt64
	return s, raw.SetDeadline(time.Time{})
}
