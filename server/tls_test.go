package server

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"math/big"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"kahuna/internal/redis/resp"
)

func testCertificate(t *testing.T) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// Over TLS, briefly blocked commands leave the stream intact, and errors are readable.
func TestTLS(t *testing.T) {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	secure := make(chan bool, 10)
	h := &funcHandler{open: func(s *funcSession) { secure <- s.info.TLS != nil }}
	h.serve = func(s *funcSession, ctx context.Context, cmds []Command, w *resp.Writer) bool {
		rest := slices.Clone(cmds)
		s.resume = func(ctx context.Context, w *resp.Writer) bool {
			keep := basic(s, ctx, rest[:1], w)
			if rest = rest[1:]; len(rest) > 0 {
				go s.info.Suspend(func(error) {})()
			}
			return keep
		}
		go s.info.Suspend(func(error) {})()
		return true
	}
	ln := tls.NewListener(inner, &tls.Config{Certificates: []tls.Certificate{testCertificate(t)}})
	r := start(Config{}, h, ln)
	defer r.stop(t)
	dial := func() *client {
		c, err := tls.Dial("tcp", inner.Addr().String(), &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		return newClient(c)
	}
	c := dial()
	defer c.Close()
	in, out := pipeline(300)
	go c.Write([]byte(in))
	c.expect(t, out)
	if !<-secure {
		t.Error("the session got no TLS state")
	}
	go c.Write([]byte("*x\r\n" + strings.Repeat("z", 100_000)))
	c.expect(t, "-ERR Protocol error: invalid multibulk length\r\n")
	c.expectClosed(t)
	c.Close()

	plain, err := net.Dial("tcp", inner.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	plain.Write([]byte("PING\r\n"))
	for r.Stats().Connections > 0 { // A failed handshake opens no session.
		newClient(plain).r.ReadByte()
	}
	if len(secure) != 0 {
		t.Error("a session without a handshake")
	}
	silent, err := net.Dial("tcp", inner.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close() // Shutdown does not wait for its handshake.
}

func TestLingerEndsTheStreamBelowTLS(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	far, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	secure := tls.Server(far, &tls.Config{Certificates: []tls.Certificate{testCertificate(t)}})
	go func() {
		secure.Handshake()
		(&conn{nc: secure, raw: far}).linger()
	}()
	near.SetDeadline(time.Now().Add(30 * time.Second))
	for _, stream := range []net.Conn{tls.Client(near, &tls.Config{InsecureSkipVerify: true}), near} {
		if _, err := stream.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("the %T returned %v, want EOF", stream, err)
		}
	}
}
