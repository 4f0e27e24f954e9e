package server

import (
	"crypto/tls"
	"io"
	"net"
	"runtime"
	"testing"

	"kahuna/internal/base/cpugate"
)

// tcpPair returns the two ends of a loopback connection.
func tcpPair(t *testing.T) (client *net.TCPConn, server *handshakeConn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { near.Close() })
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { far.Close() })
	return near.(*net.TCPConn), &handshakeConn{Conn: far}
}

func awaitHangUp(c *handshakeConn) {
	for !c.hungUp() {
		runtime.Gosched()
	}
}

// impatientConn gives up instead of reading.
type impatientConn struct{ net.Conn }

func (impatientConn) Read([]byte) (int, error) { return 0, io.EOF }

func TestNoHandshakeForAClientThatHasLeft(t *testing.T) {
	near, far := tcpPair(t)
	if tls.Client(impatientConn{near}, &tls.Config{InsecureSkipVerify: true}).Handshake() == nil {
		t.Fatal("the handshake needed no server")
	}
	near.Close()
	awaitHangUp(far)
	config := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		t.Error("the server has processed the client's hello")
		return nil, nil
	}}
	if shakeHands(t.Context(), tls.Server(far, config), cpugate.New(1)) == nil {
		t.Error("the handshake succeeded")
	}
}

// lateConn reads the client's second flight only after the client has closed its sending half.
type lateConn struct{ *handshakeConn }

func (c lateConn) Read(p []byte) (int, error) {
	if c.answered {
		awaitHangUp(c.handshakeConn)
	}
	return c.handshakeConn.Read(p)
}

func TestHalfClosedClientCompletesItsHandshake(t *testing.T) {
	near, far := tcpPair(t)
	far.ctx, far.gate = t.Context(), cpugate.New(1)
	go func() {
		tls.Client(near, &tls.Config{InsecureSkipVerify: true}).Write([]byte("PING"))
		near.CloseWrite()
	}()
	got := make([]byte, 4)
	_, err := io.ReadFull(tls.Server(lateConn{far}, &tls.Config{Certificates: []tls.Certificate{testCertificate(t)}}), got)
	if err != nil || string(got) != "PING" {
		t.Errorf("read %q, %v", got, err)
	}
}
